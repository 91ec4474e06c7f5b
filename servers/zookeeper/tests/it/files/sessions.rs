//! Imported sessions on a server.

use std::time::Duration;

use bytes::BytesMut;
use synod_core::{Instant, LogIndex, NodeId};
use synod_testkit::formats::unhex;
use synod_zookeeper::wire::{ConnectRequest, ConnectResponse, SessionId, take_frame};
use synod_zookeeper::{Config, Output, Server, SessionInfo};

use super::*;

/// A session of ZooKeeper 3.9.5, and the password that it has given to the client.
const REAL: (i64, &str) = (0x0100_004c_a9eb_0000, "1780bf50586567424d0234906171d49a");

/// A server that is alone, and has led for a minute when it gets the imported state.
struct Single {
    server: Server,
    now: Instant,
    applied: u64,
}

impl Single {
    fn new(zxid: i64, sessions: &[i64]) -> Self {
        let files = snapshot(sessions, &[], &[("/held", Node::owned_by(sessions[0]))]);
        let (state, _) = import(zxid, &files, &[]).unwrap();
        let mut server = Server::new(Config::builder().build().unwrap(), NodeId(1), 1);
        server.leader_changed(Some(NodeId(1)), Instant::START);
        let now = Instant::START + Duration::from_secs(60);
        server.restore(State::from_snapshot(state.snapshot()).unwrap(), now);
        let mut single = Self {
            server,
            now,
            applied: 0,
        };
        single.settle();
        single
    }

    fn settle(&mut self) {
        while let Some(output) = self.server.poll(self.now, 0) {
            if let Output::Propose(entry) = output {
                self.applied += 1;
                self.server
                    .apply(LogIndex(self.applied), &entry, self.now)
                    .unwrap();
            }
        }
    }

    fn run(&mut self, seconds: u32) {
        for _ in 0..10 * seconds {
            self.now = self.now + Duration::from_millis(100);
            self.server.tick(self.now);
            self.settle();
        }
    }

    /// Returns the session that the server confirms, which is 0 if it has expired.
    fn connect(&mut self, session: i64, password: impl Into<Bytes>) -> i64 {
        let peer = (Ipv4Addr::LOCALHOST, 1).into();
        let id = self.server.accept(peer, [7; 16], self.now).unwrap();
        let request = ConnectRequest {
            last_zxid_seen: self.server.state().zxid(),
            timeout_ms: 20_000,
            session: SessionId(session),
            password: password.into(),
            ..ConnectRequest::default()
        };
        let mut input = BytesMut::new();
        request.encode(&mut input);
        self.server.receive(id, &mut input, self.now);
        self.settle();
        let mut output = self.server.transmit(id, self.now).unwrap().into();
        let frame = take_frame(&mut output, usize::MAX).unwrap().unwrap();
        ConnectResponse::decode(frame).unwrap().session.0
    }

    fn is_held(&self) -> bool {
        self.server.state().tree().stat("/held").is_some()
    }
}

#[test]
fn a_client_resumes_with_the_password_of_zookeeper_and_keeps_its_node() {
    let mut single = Single::new(0x5_0000_0009, &[REAL.0, SESSION]);
    assert_eq!(single.connect(REAL.0, vec![0; 16]), 0);
    assert_eq!(single.connect(REAL.0, unhex(REAL.1)), REAL.0);
    single.run(12);
    assert!(single.is_held());
    let state = single.server.state();
    assert!(
        state
            .sessions()
            .map(|it| (it.id.0, it.node))
            .eq([(REAL.0, NodeId(1))])
    );
    assert_eq!(state.zxid(), Zxid(0x5_0000_000a));
}

#[test]
fn a_session_whose_client_stays_away_lives_for_one_time_out_after_the_import() {
    let mut single = Single::new(9, &[SESSION]);
    single.run(6);
    assert!(single.is_held());
    assert!(
        single
            .server
            .state()
            .sessions()
            .map(|it| it.node)
            .eq([SessionInfo::IMPORTED])
    );
    single.run(3);
    assert!(!single.is_held());
}

#[test]
fn a_new_session_never_gets_the_id_of_an_imported_one() {
    // Without the imported sessions, the zxid 7 would give the first of these ids.
    let mut single = Single::new(6, &[SESSION, SESSION + 1]);
    assert_eq!(single.connect(0, vec![0; 16]), SESSION + 2);
}
