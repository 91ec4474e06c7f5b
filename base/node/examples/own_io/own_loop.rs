//! A synchronous loop around a bare Raft, with UDP, a disk, reads, sessions and snapshots. It adds
//! each number of its standard input to a replicated sum. `raft/docs/own-loop.md` explains it.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a program")]

mod sum;

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, mpsc};
use std::time::{Duration, UNIX_EPOCH};
use std::{io, thread};

use synod_core::client::{ClientAnswer, ClientCall, ClientOutput, ClientRequest, ClientResponse};
use synod_core::io::Delivery;
use synod_core::machine::{Output, Ticket};
use synod_core::replicated_log::{
    Committed, LogEvent, LogLimits, LogLoad, LogLoaded, SnapshotMeta,
};
use synod_core::{
    Client, ClientConfig, Clock as _, ClusterId, Decode, Encode, Instant, LogIndex, Machine,
    NodeId, ReadLevel, ReplicatedLog, SessionLimits, Sessions, StateMachine,
};
use synod_node::wal::{Engine, OsDirectory, WalConfig};
use synod_node::{Bytes, clock::ThreadClock, datagram::Links, stream::InsecurePlaintext};
use synod_raft::{Config, Raft};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const DATAGRAM_BYTES: usize = 1200;

/// The entries between two snapshots. They are few, so that a short run has snapshots.
const SNAPSHOT_EVERY: u64 = 10;

enum Input {
    Datagram(SocketAddr, Vec<u8>),
    Line(String),
    End,
}

fn main() -> Result {
    let (me, members) = sum::arguments()?;
    let socket = UdpSocket::bind(&members[&me])?;
    let inputs = read_inputs(socket.try_clone()?);
    let mut node = Node::open(me, members.keys().copied())?;
    for (peer, address) in members {
        node.links.set_peer(peer, address);
    }

    let mut has_ended = false;
    while !has_ended || node.client.outstanding() > 0 {
        let wake = node.flush(&socket);
        let first = inputs.recv_timeout(wake.since(now())).ok();
        // The inputs of one turn share a write.
        for input in first.into_iter().chain(inputs.try_iter().take(256)) {
            match input {
                Input::Datagram(from, bytes) => node.links.deliver(now(), from, &bytes),
                Input::Line(line) => node.request(&line)?,
                Input::End => has_ended = true,
            }
        }
        node.turn()?;
    }
    Ok(())
}

fn now() -> Instant {
    ThreadClock::new().now()
}

/// Joins the socket and the standard input, because the standard library cannot wait for both.
fn read_inputs(socket: UdpSocket) -> mpsc::Receiver<Input> {
    let (lines, inputs) = mpsc::sync_channel(1024);
    let (datagrams, mut buffer) = (lines.clone(), [0; DATAGRAM_BYTES]);
    thread::spawn(move || {
        loop {
            if let Ok((len, from)) = socket.recv_from(&mut buffer) {
                // The peer resends what finds no room.
                _ = datagrams.try_send(Input::Datagram(from, buffer[..len].to_vec()));
            }
        }
    });
    thread::spawn(move || {
        let all = io::stdin().lines().map_while(io::Result::ok);
        for input in all.map(Input::Line).chain([Input::End]) {
            _ = lines.send(input);
        }
    });
    inputs
}

struct Node {
    me: NodeId,
    raft: Raft,
    links: Links,
    disk: Engine,
    state: Sessions<sum::Sum>,
    /// Whether the state waits for another `Restore`, and must skip entries and reads until then.
    is_outdated: bool,
    /// The last entry of the latest snapshot.
    snapshot: LogIndex,
    /// Numbers the commands, and repeats a request until it has an answer.
    client: Client,
    waiting: HashMap<Ticket, ClientRequest>,
}

impl Node {
    fn open(me: NodeId, voters: impl Iterator<Item = NodeId>) -> Result<Self> {
        let directory = Arc::new(OsDirectory::new(format!("data/{me}"))?);
        let (disk, _) = Engine::open(directory, WalConfig::default())?;
        // By default, 10,000 entries stay beside a snapshot, and a short run would send none.
        let limits = LogLimits {
            retained_entries: 0,
            ..LogLimits::default()
        };
        let config = Config::builder(me).voters(voters).limits(limits).build()?;
        let mut raft = Raft::new(config, disk.restored()?, now())?;
        raft.limit_messages(Links::MAX_MESSAGE_BYTES);
        if disk.is_cut() {
            raft.abstain();
        }

        let seed = RandomState::new().hash_one(me);
        Ok(Self {
            me,
            raft,
            links: Links::new(me, ClusterId(7), DATAGRAM_BYTES, InsecurePlaintext),
            disk,
            state: Sessions::new(sum::Sum(0), SessionLimits::default()),
            is_outdated: false,
            snapshot: LogIndex::START,
            client: Client::new(ClientConfig::new(vec![me], seed))?,
            waiting: HashMap::new(),
        })
    }

    /// Submits a number. Any other line reads the sum.
    fn request(&mut self, line: &str) -> Result {
        let (client, deadline) = (&mut self.client, now() + Duration::from_secs(60));
        match line.parse::<u64>() {
            Ok(number) => client.submit(now(), number.to_bytes(), deadline)?,
            Err(_) => client.read(now(), Bytes::new(), ReadLevel::Linearizable, deadline)?,
        };
        Ok(())
    }

    /// Gives Raft what has arrived, fires the timers that are due, and carries out all outputs.
    fn turn(&mut self) -> Result {
        for delivery in self.links.recv() {
            match delivery {
                Delivery::Link(peer, link) => self.raft.link(now(), peer, link),
                Delivery::Message(envelope) => self.raft.step(now(), envelope),
            }
        }
        while let Some((peer, link)) = self.links.receiving() {
            self.raft.receiving(now(), peer, link);
        }
        if let Some(refusal) = self.links.take_refusal() {
            eprintln!("{refusal}");
        }
        self.raft.tick(now());
        self.client.tick(now());

        loop {
            while let Some(output) = self.client.poll() {
                match output {
                    ClientOutput::Send { request, .. } => self.serve(request)?,
                    ClientOutput::Done { response, .. } => {
                        println!("{}", u64::decode_all(response)?);
                    }
                    ClientOutput::Failed { error, .. } => return Err(error.into()),
                }
            }
            match self.raft.poll() {
                Some(Output::Send(envelope)) => self.links.send(&envelope),
                Some(Output::Persist(id, records)) => {
                    self.disk.write(records)?;
                    self.raft.persisted(now(), id);
                    self.disk.collect()?;
                }
                Some(Output::Load(id, load)) => {
                    let loaded = self.disk.reader().load(&load)?;
                    self.raft.loaded(now(), id, loaded);
                }
                Some(Output::Event(event)) => self.handle(event)?,
                None => return Ok(()),
            }
        }
    }

    /// Sends the datagrams that are due, and returns the time of the next turn.
    fn flush(&mut self, socket: &UdpSocket) -> Instant {
        if let Some(key) = self.raft.cluster()
            && !self.raft.admits_other_clusters()
        {
            self.links.enter_cluster(key);
        }
        let send = |to: &str, datagram: Bytes| _ = socket.send_to(&datagram, to);
        let resend = self.links.flush(now(), send);
        let timers = [self.raft.deadline(), self.client.deadline()];
        let timers = timers.into_iter().flatten().map(|wake| wake.at);
        timers.fold(resend, Instant::min)
    }

    /// Passes a request to Raft. It could also have come from a client in another process.
    fn serve(&mut self, request: ClientRequest) -> Result {
        let ticket = if let ClientCall::Read { level, .. } = request.call {
            self.raft.read(now(), level)
        } else {
            let unix_ms = u64::try_from(UNIX_EPOCH.elapsed()?.as_millis())?;
            let command = request.call.clone().into_command(unix_ms);
            let command = command.ok_or("only a read is not a command")?;
            self.raft.propose(now(), command.to_bytes())
        };
        match ticket {
            Ok(ticket) => _ = self.waiting.insert(ticket, request),
            Err(rejected) => self.respond(&request, rejected.refusal.into()),
        }
        Ok(())
    }

    fn handle(&mut self, event: LogEvent<<Raft as ReplicatedLog>::Detail>) -> Result {
        match event {
            // The client repeats the requests that this leaves without an answer.
            LogEvent::Committed(_) | LogEvent::Read { .. } if self.is_outdated => {
                self.waiting.clear();
            }
            LogEvent::Committed(committed) => self.apply(&committed)?,
            LogEvent::Read { ticket, index } => {
                let call = self.waiting.get(&ticket).map(|request| &request.call);
                if let Some(ClientCall::Read { query, .. }) = call {
                    let response = self.state.query(query);
                    self.resolve(ticket, ClientAnswer::Read { index, response });
                }
            }
            LogEvent::Displaced(ticket) => self.resolve(ticket, ClientAnswer::Busy),
            LogEvent::Refused(ticket, refusal) => self.resolve(ticket, refusal.into()),
            LogEvent::Unknown(ticket) => self.resolve(ticket, ClientAnswer::Unknown),
            LogEvent::Restore(snapshot) => self.restore(&snapshot)?,
            LogEvent::Stopped(why) => return Err(why.into()),
            LogEvent::Role(_) | LogEvent::Detail(_) => {}
        }
        Ok(())
    }

    fn apply(&mut self, committed: &Committed) -> Result {
        for (index, command, ticket) in committed.commands() {
            let response = self.state.apply(index, command);
            if let Some(ticket) = ticket {
                self.resolve(ticket, ClientAnswer::Applied { index, response });
            }
        }
        let applied = committed.last();
        self.state.end_batch(applied)?;
        self.raft.applied(now(), applied);

        // A peer that receives the current snapshot would have to begin again with a new one.
        if applied >= self.snapshot.plus(SNAPSHOT_EVERY) && !self.raft.is_sending_snapshot() {
            let state = self.state.snapshot()?.collect_bytes()?;
            let write = |records| self.disk.write(records);
            if self.raft.take_snapshot(now(), applied, state, write)? {
                self.snapshot = applied;
            }
        }
        Ok(())
    }

    fn restore(&mut self, snapshot: &SnapshotMeta) -> Result {
        let mut contents = Vec::new();
        while (contents.len() as u64) < snapshot.size {
            let load = LogLoad::Snapshot {
                id: snapshot.id,
                offset: contents.len() as u64,
                max_bytes: 1 << 20,
            };
            let Some(LogLoaded::Snapshot { chunk, .. }) = self.disk.reader().load(&load)? else {
                // A newer snapshot from the leader has replaced this one.
                self.is_outdated = true;
                return Ok(());
            };
            contents.extend_from_slice(&chunk);
        }
        self.state.restore(Bytes::from(contents).into())?;
        self.is_outdated = false;
        self.snapshot = snapshot.index();
        self.raft.applied(now(), snapshot.index());
        Ok(())
    }

    fn resolve(&mut self, ticket: Ticket, answer: ClientAnswer) {
        if let Some(request) = self.waiting.remove(&ticket) {
            self.respond(&request, answer);
        }
    }

    fn respond(&mut self, request: &ClientRequest, answer: ClientAnswer) {
        let response = ClientResponse {
            id: request.id,
            attempt: request.attempt,
            // The client asks only this node, which forwards to the leader.
            leader: None,
            answer,
        };
        self.client.answer(now(), self.me, response);
    }
}
