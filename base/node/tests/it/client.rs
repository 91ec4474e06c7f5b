//! Tests of the client: each command takes effect once, with any leader and with lost messages.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::channel::oneshot;
use futures::executor::block_on;
use futures::future::join_all;
use synod_core::client::{ClientAnswer, ClientError, ClientRequest, ClientResponse};
use synod_core::machine::mix;
use synod_core::session::{SessionCommand, SessionResponse};
use synod_core::{Client, ClientConfig, Decode, Encode, LogIndex, NodeId, ReadLevel, Refusal};
use synod_node::client::{
    AskError, ClientCallError, ClientHandle, ClientTransport, Local, connect,
};
use synod_node::clock::AsyncIoClock;
use synod_node::{Config, ProposeError};

use crate::cluster::SOON;
use crate::driver_support::{One, RUNTIMES, Rt, Running, Setup, one, spawn, text, voters};

/// Starts three nodes whose ledgers are wrapped in sessions.
fn service(rt: Rt) -> Vec<One> {
    let setup = || Setup {
        has_sessions: true,
        ..Setup::default()
    };
    voters(rt, &setup).into()
}

fn local(nodes: &[One]) -> Local {
    Local(nodes.iter().map(|node| node.handle.clone()).collect())
}

fn client(rt: Rt, transport: impl ClientTransport + 'static) -> (Running<()>, ClientHandle) {
    let mut config = ClientConfig::new(vec![NodeId(1), NodeId(2), NodeId(3)], 7);
    config.attempt_timeout = Duration::from_millis(500);
    client_of(config, rt, Box::new(transport))
}

fn client_of(
    config: ClientConfig,
    rt: Rt,
    transport: Box<dyn ClientTransport>,
) -> (Running<()>, ClientHandle) {
    let machine = Client::new(config).unwrap();
    let (driver, handle) = connect(machine, transport, AsyncIoClock::new());
    (spawn(rt, driver.run()), handle)
}

/// A transport that loses some requests and some answers.
struct Flaky(Local, AtomicU64);

#[async_trait::async_trait]
impl ClientTransport for Flaky {
    async fn ask(&self, to: NodeId, request: ClientRequest) -> Result<ClientResponse, AskError> {
        let luck = mix(7, self.1.fetch_add(1, Ordering::Relaxed)) % 4;
        if luck == 0 {
            return Err(AskError::Undelivered);
        }
        let answer = self.0.ask(to, request).await?;
        if luck == 1 {
            return Err(AskError::Broken);
        }
        Ok(answer)
    }
}

#[test]
fn a_client_finds_its_way_to_the_leader() {
    for rt in RUNTIMES {
        let nodes = service(rt);
        let (running, client) = client(rt, local(&nodes));
        let done = block_on(client.submit("hello".into(), SOON)).unwrap();
        assert_eq!(text(&done.response), "1");
        let levels = [ReadLevel::Linearizable, ReadLevel::Session(done.token())];
        for level in levels {
            let read = block_on(client.read(Bytes::new(), level, SOON)).unwrap();
            assert_eq!(text(&read.response), "hello");
            assert!(read.token() >= done.token());
        }
        block_on(client.close());
        running.join();
        let late = block_on(client.submit("late".into(), SOON));
        assert_eq!(late, Err(ClientCallError::Closed));
    }
}

#[test]
fn each_command_happens_once_whatever_is_lost() {
    let nodes = service(Rt::Tokio);
    let (_running, client) = client(Rt::Tokio, Flaky(local(&nodes), AtomicU64::new(0)));
    let commands = (0..200).map(|k| client.submit(Bytes::from(format!("c{k}")), SOON));
    for outcome in block_on(join_all(commands)) {
        outcome.unwrap();
    }
    let read = client.read(Bytes::new(), ReadLevel::Linearizable, SOON);
    let read = block_on(read).unwrap();
    let mut lines: Vec<_> = text(&read.response).split(' ').collect();
    lines.sort_unstable();
    let mut expected: Vec<_> = (0..200).map(|k| format!("c{k}")).collect();
    expected.sort_unstable();
    assert_eq!(lines, expected);
}

#[test]
fn a_client_that_starts_again_with_its_seed_has_its_commands_applied() {
    let nodes = service(Rt::Tokio);
    for life in ["first", "second", "third"] {
        let (running, client) = client(Rt::Tokio, local(&nodes));
        block_on(client.submit(life.into(), SOON)).unwrap();
        // The process ends without `close`.
        drop(running);
    }
    let (_running, client) = client(Rt::Tokio, local(&nodes));
    let read = client.read(Bytes::new(), ReadLevel::Linearizable, SOON);
    assert_eq!(block_on(read).unwrap().response, "first second third");
}

#[test]
fn a_command_that_sessions_would_not_apply_is_rejected() {
    let nodes = service(Rt::Tokio);
    nodes[0].reach(|s| s.leader.is_some());
    let handle = &nodes[0].handle;
    let rejected = |outcome| match outcome {
        Err(ProposeError::Rejected(rejected)) => (rejected.command, rejected.refusal),
        other => panic!("{other:?}"),
    };
    let raw = || Bytes::from("raw");
    let expected = (Some(raw()), Refusal::NotASessionCommand);
    assert_eq!(rejected(block_on(handle.propose(raw()))), expected);
    let plain = SessionCommand::Plain("plain".into()).to_bytes();
    let mut both = block_on(handle.propose_many([plain.clone(), raw()]));
    assert_eq!(rejected(both.remove(1)), expected);
    assert_eq!(rejected(both.remove(0)).0, Some(plain.clone()));

    let applied = block_on(handle.propose(plain)).unwrap();
    let response = SessionResponse::decode_all(applied.response).unwrap();
    assert_eq!(response, SessionResponse::Plain("1".into()));
    assert_eq!(nodes[0].ledger.lines(), ["plain"]);
}

#[test]
fn a_client_of_a_state_machine_without_sessions_is_refused() {
    let node = one(Rt::Tokio, Config::default());
    let transport = Local(vec![node.handle.clone()]);
    let config = ClientConfig::new(vec![NodeId(1)], 7);
    let (_running, client) = client_of(config, Rt::Tokio, Box::new(transport));
    for _ in 0..3 {
        match block_on(client.submit("x".into(), SOON)) {
            Err(ClientCallError::Failed(ClientError::Refused(why))) => {
                assert!(why.contains("not wrapped in `Sessions`"), "{why}");
            }
            other => panic!("{other:?}"),
        }
    }
    // The node knows from the first attempt that there are no sessions, so it refuses the others
    // itself.
    assert_eq!(node.ledger.commands(), 1);
}

#[test]
fn commands_survive_the_leader() {
    let mut nodes = service(Rt::Tokio);
    let (_running, client) = client(Rt::Tokio, local(&nodes));
    block_on(client.submit("before".into(), SOON)).unwrap();
    let leader = nodes[0].handle.leader().unwrap();
    let leads = nodes.iter().position(|node| node.handle.node() == leader);
    let dead = nodes.swap_remove(leads.unwrap());
    let during = client.submit("during".into(), SOON);
    drop(dead.running);
    block_on(during).unwrap();
    block_on(client.submit("after".into(), SOON)).unwrap();
    let read = client.read(Bytes::new(), ReadLevel::Linearizable, SOON);
    assert_eq!(block_on(read).unwrap().response, "before during after");
}

#[test]
fn a_deadline_is_kept_and_says_what_is_known() {
    /// A transport to a node that never answers.
    struct Silent;

    #[async_trait::async_trait]
    impl ClientTransport for Silent {
        async fn ask(&self, _: NodeId, _: ClientRequest) -> Result<ClientResponse, AskError> {
            futures::future::pending().await
        }
    }

    let (running, client) = client(Rt::Smol, Silent);
    let within = Duration::from_millis(50);
    let read = client.read(Bytes::new(), ReadLevel::Stale, within);
    let submit = client.submit("x".into(), within);
    let timed_out = Err(ClientCallError::Failed(ClientError::TimedOut));
    assert_eq!(block_on(read), timed_out);
    // No session was opened, so the command cannot have been sent.
    assert_eq!(block_on(submit), timed_out);
    // The last handle is dropped, so the client ends although its transport still hangs.
    drop(client);
    running.join();
}

#[test]
fn the_oldest_attempts_are_dropped_and_the_others_still_get_answers() {
    type Asked = (ClientRequest, oneshot::Sender<ClientResponse>);
    struct Manual(std::sync::mpsc::Sender<Asked>);

    #[async_trait::async_trait]
    impl ClientTransport for Manual {
        async fn ask(&self, _: NodeId, request: ClientRequest) -> Result<ClientResponse, AskError> {
            let (answer, answered) = oneshot::channel();
            self.0.send((request, answer)).unwrap();
            answered.await.map_err(|_| AskError::Broken)
        }
    }

    let mut config = ClientConfig::new(vec![NodeId(1)], 7);
    config.in_flight = 258;
    config.attempt_timeout = SOON;
    let (sender, asked) = std::sync::mpsc::channel();
    let (_running, client) = client_of(config, Rt::Tokio, Box::new(Manual(sender)));
    let ask = |_| {
        let read = client.read(Bytes::new(), ReadLevel::Stale, SOON);
        (read, asked.recv_timeout(SOON).unwrap())
    };
    let open: Vec<_> = (0..258).map(ask).collect();
    for (position, (read, (request, answer))) in open.into_iter().enumerate() {
        let response = ClientResponse {
            id: request.id,
            attempt: request.attempt,
            leader: None,
            answer: ClientAnswer::Read {
                index: LogIndex(1),
                response: Bytes::new(),
            },
        };
        assert_eq!(answer.send(response).is_ok(), position >= 2);
        assert!(position < 2 || block_on(read).is_ok());
    }
}

#[test]
fn dropping_the_future_tells_everybody() {
    let nodes = Arc::new(service(Rt::Tokio));
    let (running, client) = client(Rt::Tokio, local(&nodes));
    block_on(client.submit("x".into(), SOON)).unwrap();
    for node in nodes.iter() {
        node.storage.hold();
    }
    let submit = client.submit("y".into(), SOON);
    std::thread::sleep(Duration::from_millis(50));
    drop(running);
    let unknown = Err(ClientCallError::Failed(ClientError::Unknown));
    assert_eq!(block_on(submit), unknown);
}
