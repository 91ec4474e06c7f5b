//! ZooKeeper: its wire format, and a node with clients that send anything.

use core::net::{Ipv4Addr, SocketAddr};
use core::time::Duration;
use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use synod_core::frame::{HEADER, write_frame};
use synod_core::{Chunks, GroupId, Instant, LogIndex, NodeId};
use synod_zookeeper::wire::{
    Acl, ConnectRequest, ConnectResponse, Create, CreateFlags, Id, Opcode, Permissions, Read,
    Reply, Request, WatchMode, WatchType, Watches, Write, Xid, take_frame,
};
use synod_zookeeper::{Config, ConnectionId, Output, Server, State, Tree};

const ME: NodeId = NodeId(1);

/// The number of clients. The two low bits of a step's first byte choose one.
const CLIENTS: usize = 4;

// The kinds of steps, which the other bits choose.
const CONNECT: u8 = 0;
const RESUME: u8 = 1;
const SEND_FRAME: u8 = 2;
const SEND_BYTES: u8 = 3;
const COMMIT: u8 = 4;
const LOSE_ENTRY: u8 = 5;
const WAIT: u8 = 6;
const FILL_DISK: u8 = 7;
const RESTORE: u8 = 8;
const DAMAGE_ENTRY: u8 = 9;
const DAMAGE_SNAPSHOT: u8 = 10;

/// Checks that a message reads back from its own encoding. The decoder is lenient, so that need not
/// be `data`. For a reply, the xid serves as the opcode.
pub fn decode(data: &[u8]) {
    restore_tree(data);
    let data = Bytes::copy_from_slice(data);
    if let Ok((xid, request)) = Request::decode(data.clone()) {
        let again = Request::decode(body(|out| request.encode(xid, out)));
        assert_eq!(again, Ok((xid, request)));
    }
    let reply = |body| Reply::decode(body, |xid| Some(Opcode(xid.0)));
    if let Ok(first) = reply(data.clone()) {
        assert_eq!(reply(body(|out| first.encode(out))), Ok(first));
    }
    if let Ok(first) = ConnectRequest::decode(data.clone()) {
        assert_eq!(
            ConnectRequest::decode(body(|out| first.encode(out))),
            Ok(first)
        );
    }
    if let Ok(first) = ConnectResponse::decode(data) {
        assert_eq!(
            ConnectResponse::decode(body(|out| first.encode(out))),
            Ok(first)
        );
    }
}

/// Puts `data` in a frame, whose checksum would otherwise keep the fuzzer from the tree's decoder.
fn restore_tree(data: &[u8]) {
    let mut frame = BytesMut::new();
    write_frame(GroupId(0), &mut frame, |out| out.extend_from_slice(data));
    if let Ok(tree) = Tree::restore(&mut Chunks::from(frame.freeze())) {
        Tree::restore(&mut tree.snapshot()).expect("its own snapshot");
    }
}

/// Returns the body of the one frame that `encode` writes.
fn body(encode: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut out = BytesMut::new();
    encode(&mut out);
    let body = take_frame(&mut out, usize::MAX).expect("a valid length");
    assert!(out.is_empty(), "one frame");
    body.expect("a whole frame")
}

/// Runs a script. Each step is a byte for its kind and client, a length, and that many bytes.
pub fn step_anything(mut script: &[u8]) {
    let mut node = Node::new();
    while let [step, length, rest @ ..] = script {
        let argument;
        (argument, script) = rest.split_at(rest.len().min(usize::from(*length)));
        let client = usize::from(*step) % CLIENTS;
        if node.step(step >> 2, client, argument).is_none() {
            return;
        }
        node.drain();
    }
    node.assert_replica_agrees();
}

/// The leader of a log, and a replica without clients.
struct Node {
    server: Server,
    replica: Server,
    clients: [Client; CLIENTS],
    proposed: VecDeque<Bytes>,
    applied: u64,
    now: Instant,
    unix_ms: i64,
    /// Whether an entry was damaged. The node may then propose entries that it cannot apply.
    is_damaged: bool,
}

#[derive(Default)]
struct Client {
    connection: Option<ConnectionId>,
    input: BytesMut,
    /// The first frame from the server.
    session: Option<ConnectResponse>,
}

impl Node {
    fn new() -> Self {
        // The limits are small enough for a short script to reach them.
        let config = Config::builder()
            .max_frame_bytes(200)
            .max_watches(4)
            .connection_buffer_bytes(1024)
            .session_timeouts(Duration::from_secs(1), Duration::from_secs(2))
            .sweep_interval(Duration::from_millis(500))
            .ttl_nodes(true)
            .build()
            .expect("valid settings");
        let mut node = Self {
            server: Server::new(config.clone(), ME, 7),
            replica: Server::new(config, NodeId(2), 8),
            clients: Default::default(),
            proposed: VecDeque::new(),
            applied: 0,
            now: Instant::START,
            unix_ms: 1_000_000,
            is_damaged: false,
        };
        node.server.leader_changed(Some(ME), node.now);
        node.drain();
        node.commit().expect("its registration");
        node
    }

    /// Returns `None` if the node has refused a damaged entry, and so must stop.
    fn step(&mut self, kind: u8, client: usize, argument: &[u8]) -> Option<()> {
        let number = argument.first().copied().unwrap_or(0);
        match kind {
            CONNECT => self.connect(client, &ConnectResponse::default()),
            RESUME => {
                let session = self.clients[usize::from(number) % CLIENTS].session.clone();
                self.connect(client, &session.unwrap_or_default());
            }
            SEND_FRAME => {
                self.send(client, &(argument.len() as u32).to_be_bytes());
                self.send(client, argument);
            }
            SEND_BYTES => self.send(client, argument),
            LOSE_ENTRY => {
                self.proposed.pop_front();
                self.server.proposal_failed(self.now);
            }
            WAIT => {
                for _ in 0..number % 16 {
                    self.now = self.now + Duration::from_millis(100);
                    self.unix_ms += 100;
                    self.server.tick(self.now);
                    self.drain();
                    // An even client stands for a log that makes progress meanwhile.
                    if client.is_multiple_of(2) {
                        self.commit()?;
                    }
                }
            }
            FILL_DISK => self.server.set_disk_full(number % 2 == 1),
            RESTORE => {
                let restored = State::from_snapshot(self.server.state().snapshot());
                assert!(restored.is_ok() || self.is_damaged, "its own snapshot");
                self.server.restore(restored.ok()?, self.now);
            }
            DAMAGE_ENTRY => {
                if let Some(entry) = self.proposed.front_mut() {
                    *entry = damaged(entry, argument);
                    self.is_damaged = true;
                }
            }
            DAMAGE_SNAPSHOT => {
                let snapshot = damaged(&snapshot_of(&self.server), argument);
                drop(State::from_snapshot(Chunks::from(snapshot)));
            }
            _ => self.commit()?,
        }
        Some(())
    }

    fn connect(&mut self, client: usize, session: &ConnectResponse) {
        if let Some(old) = self.clients[client].connection {
            self.server.disconnected(old);
        }
        let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
        self.clients[client] = Client {
            connection: self.server.accept(peer, [7; 16], self.now).ok(),
            ..Client::default()
        };
        let request = ConnectRequest {
            session: session.session,
            password: session.password.clone(),
            ..ConnectRequest::default()
        };
        request.encode(&mut self.clients[client].input);
        self.serve(client);
    }

    fn send(&mut self, client: usize, bytes: &[u8]) {
        self.clients[client].input.extend_from_slice(bytes);
        self.serve(client);
    }

    /// Gives the server the input of a client, and takes its output. The last client never reads.
    fn serve(&mut self, number: usize) {
        let client = &mut self.clients[number];
        let Some(id) = client.connection else {
            return;
        };
        self.server.receive(id, &mut client.input, self.now);
        while number < CLIENTS - 1
            && let Some(output) = self.server.transmit(id, self.now)
        {
            let mut output = BytesMut::from(output);
            while let Ok(Some(frame)) = take_frame(&mut output, usize::MAX) {
                let response = || ConnectResponse::decode(frame).expect("the first frame");
                client.session.get_or_insert_with(response);
            }
            assert!(output.is_empty(), "the server sends whole frames");
        }
    }

    fn drain(&mut self) {
        for _ in 0..10_000 {
            match self.server.poll(self.now, self.unix_ms) {
                Some(Output::Propose(entry)) => self.proposed.push_back(entry),
                Some(Output::Wake(id)) => {
                    let mut clients = self.clients.iter();
                    if let Some(client) = clients.position(|it| it.connection == Some(id)) {
                        self.serve(client);
                    }
                }
                Some(Output::Close(..) | Output::Expired { .. }) => {}
                None => return,
            }
        }
        panic!("the node's output does not end");
    }

    /// Applies all that has been proposed so far.
    fn commit(&mut self) -> Option<()> {
        for entry in core::mem::take(&mut self.proposed) {
            self.applied += 1;
            for server in [&mut self.server, &mut self.replica] {
                let outcome = server.apply(LogIndex(self.applied), &entry, self.now);
                assert!(outcome.is_ok() || self.is_damaged, "{outcome:?}");
                outcome.ok()?;
            }
        }
        Some(())
    }

    fn assert_replica_agrees(&self) {
        assert_eq!(snapshot_of(&self.server), snapshot_of(&self.replica));
    }
}

fn snapshot_of(server: &Server) -> Bytes {
    let chunks = server.state().snapshot();
    chunks.collect_bytes().expect("a snapshot in memory")
}

/// Overwrites a part of `bytes`. `damage` is the position in two bytes, and the new content.
fn damaged(bytes: &[u8], damage: &[u8]) -> Bytes {
    let mut bytes = bytes.to_vec();
    if let Some((position, content)) = damage.split_first_chunk() {
        let start = usize::from(u16::from_le_bytes(*position)) % bytes.len();
        let targets = bytes[start..].iter_mut();
        targets.zip(content).for_each(|(old, new)| *old = *new);
    }
    bytes.into()
}

/// Returns groups of requests that concern each other.
fn stories() -> Vec<Vec<Request>> {
    let path = || String::from("/a");
    let create = |path: &str, flags| Create {
        path: path.into(),
        data: Some("v".into()),
        acl: vec![Acl::anyone(Permissions::ALL)],
        flags,
    };
    let parent = Write::CreateContainer(create("/a", CreateFlags::CONTAINER));
    let child = Write::Create2(create("/a/", CreateFlags::EPHEMERAL_SEQUENTIAL));
    let with_ttl = Write::CreateTtl {
        create: create("/b", CreateFlags::TTL),
        ttl_ms: 100,
    };
    let set = Write::SetData {
        path: path(),
        data: None,
        version: 0,
    };
    let check = Write::Check {
        path: path(),
        version: 0,
    };
    let delete = Write::Delete {
        path: path(),
        version: -1,
    };
    let acl = [("auth", ""), ("ip", "127.0.0.0/8")].map(|(scheme, id)| Acl {
        permissions: Permissions::READ,
        id: Id::new(scheme, id),
    });
    let get = Read::GetData {
        path: path(),
        watch: true,
    };
    let list = Read::GetChildren {
        path: path(),
        watch: true,
    };
    let watches = Watches {
        data: vec![path()],
        exist: vec!["/b".into()],
        ..Watches::default()
    };
    let begin = Request::Write(parent.clone());
    vec![
        vec![
            Request::AddWatch {
                path: "/".into(),
                mode: WatchMode::Recursive,
            },
            Request::Multi(vec![parent, check, child]),
            Request::GetEphemerals { prefix: path() },
            Request::Close,
        ],
        vec![
            begin.clone(),
            Request::Read(get.clone()),
            Request::Read(list.clone()),
            Request::Write(set),
            Request::RemoveWatches {
                path: path(),
                kind: WatchType::Any,
            },
            Request::Write(delete),
        ],
        vec![
            Request::Auth {
                kind: 0,
                scheme: "digest".into(),
                credentials: "u:p".into(),
            },
            begin,
            Request::Write(Write::SetAcl {
                path: path(),
                acl: acl.into(),
                version: -1,
            }),
            Request::Read(Read::GetAcl { path: path() }),
            Request::WhoAmI,
        ],
        vec![
            Request::SetWatches2 {
                watches,
                persistent: vec![path()],
                recursive: Vec::new(),
            },
            Request::Write(with_ttl),
            Request::MultiRead(vec![get, list]),
            Request::Sync { path: path() },
            Request::Ping,
        ],
    ]
}

/// Returns the bodies of requests, and the snapshot of a tree.
pub fn decode_seeds() -> Vec<Vec<u8>> {
    let requests = stories().into_iter().flatten();
    let encode = |request: Request| body(|out| request.encode(Xid(request.opcode().0), out));
    let tree = Tree::new().snapshot().collect_bytes();
    let tree = tree.expect("a snapshot in memory").slice(HEADER..);
    requests.map(encode).chain([tree]).map(Vec::from).collect()
}

/// Returns a script for each story, with each kind of step in its middle.
pub fn step_seeds() -> Vec<Vec<u8>> {
    let step = |kind: u8, argument: &[u8]| [&[kind << 2, argument.len() as u8], argument].concat();
    let commit = step(COMMIT, &[]);
    let faults = [
        COMMIT,
        RESUME,
        LOSE_ENTRY,
        FILL_DISK,
        RESTORE,
        DAMAGE_ENTRY,
        DAMAGE_SNAPSHOT,
    ];
    let stories = stories();
    let script = |(fault, story): (u8, &Vec<Request>)| {
        let mut steps = vec![step(CONNECT, &[]), commit.clone()];
        for request in story {
            steps.push(step(SEND_FRAME, &body(|out| request.encode(Xid(1), out))));
            steps.push(commit.clone());
        }
        steps.insert(5, step(fault, &[41, 0, 1]));
        steps.push(step(WAIT, &[63]));
        steps.concat()
    };
    let plain = stories.iter().map(|story| (COMMIT, story));
    let faulty = faults.into_iter().zip(stories.iter().cycle()).skip(1);
    plain.chain(faulty).map(script).collect()
}
