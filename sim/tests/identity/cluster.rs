//! A cluster of any replicated log. Its network and disks take no time.

use std::collections::{BTreeMap, VecDeque};

use synod_core::machine::{Batch, Envelope, Link, LinkId, Output, WriteId};
use synod_core::replicated_log::{LogEvent, LogRecord, MemoryLog, Restored};
use synod_core::replication::IdentitySource;
use synod_core::{Change, Encode, Instant, NodeId, ReplicatedLog, Role};
use synod_paxos::log::MultiPaxos;
use synod_raft::Raft;
use synod_zab::Zab;

pub(crate) const fn n(id: u64) -> NodeId {
    NodeId(id)
}

/// A log that the cluster can start. The seed replaces the operating system's random numbers, and
/// is different for each start.
pub(crate) trait Log: ReplicatedLog<Message: Encode> + Sized {
    fn open(
        id: NodeId,
        voters: &[u64],
        seed: u64,
        on: Restored,
        now: Instant,
    ) -> Result<Self, String>;
}

macro_rules! log {
    ($log:ident, $config:path) => {
        impl Log for $log {
            fn open(
                id: NodeId,
                voters: &[u64],
                seed: u64,
                on: Restored,
                now: Instant,
            ) -> Result<Self, String> {
                use $config as Config;
                let config = Config::builder(id)
                    .seed(seed)
                    .identities(IdentitySource::Seed);
                let config = config.voters(voters.iter().copied().map(n)).build();
                let config = config.map_err(|error| error.to_string())?;
                Self::new(config, on, now).map_err(|error| error.to_string())
            }
        }
    };
}

log!(Raft, synod_raft::Config);
log!(MultiPaxos, synod_paxos::log::Config);
log!(Zab, synod_zab::Config);

pub(crate) struct Server<L> {
    log: L,
    image: MemoryLog,
    writes: VecDeque<(WriteId, Batch<LogRecord>)>,
    told: Vec<String>,
    stopped: Option<String>,
    up: bool,
}

impl<L: Log> Server<L> {
    fn end_write(&mut self, now: Instant) {
        let (write, records) = self.writes.pop_front().unwrap();
        for record in records {
            self.image.apply(record).unwrap();
        }
        self.log.persisted(now, write);
    }
}

pub(crate) struct Cluster<L: Log> {
    pub(crate) now: Instant,
    /// The node whose disk completes no write by itself.
    pub(crate) hung: Option<u64>,
    voters: Vec<u64>,
    seed: u64,
    links: u64,
    servers: BTreeMap<NodeId, Server<L>>,
    network: VecDeque<Envelope<L::Message>>,
}

impl<L: Log> Cluster<L> {
    /// Starts the voters 1 to `size`. If `size` is 0, the cluster has three voters and none of them
    /// starts.
    pub(crate) fn new(size: u64, seed: u64) -> Self {
        Self::partly_started(size, size, seed)
    }

    /// Creates a cluster of which only the first `running` nodes have ever started.
    pub(crate) fn partly_started(running: u64, size: u64, seed: u64) -> Self {
        let mut cluster = Self {
            now: Instant::from_millis(1),
            hung: None,
            voters: (1..=if size == 0 { 3 } else { size }).collect(),
            seed: seed * 1_000_000,
            links: 0,
            servers: BTreeMap::new(),
            network: VecDeque::new(),
        };
        for id in 1..=running {
            cluster.start(id, MemoryLog::new());
        }
        cluster
    }

    /// Starts a node from `image` and connects it.
    pub(crate) fn start(&mut self, id: u64, image: MemoryLog) {
        self.seed += 1;
        let is_founder = self.voters.contains(&id);
        let log = L::open(
            n(id),
            if is_founder { &self.voters } else { &[] },
            self.seed,
            image.restored(usize::MAX),
            self.now,
        );
        let (told, stopped) = self
            .servers
            .remove(&n(id))
            .map_or_else(Default::default, |old| (old.told, old.stopped));
        let server = Server {
            log: log.unwrap(),
            image,
            writes: VecDeque::new(),
            told,
            stopped,
            up: true,
        };
        self.adopt(id, server);
    }

    /// Starts a node with an empty disk, and adds it as a learner.
    pub(crate) fn add_learner(&mut self, leader: u64, id: u64) {
        self.start(id, MemoryLog::new());
        let now = self.now;
        let log = &mut self.server(n(leader)).log;
        log.reconfigure(now, Change::AddLearner(n(id))).unwrap();
        self.run(1_000);
    }

    pub(crate) fn restart(&mut self, id: u64) {
        let image = self.image(id);
        self.start(id, image);
    }

    /// Replaces the node with this id by another server, and connects it.
    pub(crate) fn adopt(&mut self, id: u64, server: Server<L>) {
        self.servers.insert(n(id), server);
        let peers: Vec<NodeId> = self.servers.keys().copied().collect();
        for peer in peers {
            if peer != n(id) && self.servers[&peer].up {
                self.links += 1;
                let link = Link::Up(LinkId(self.links));
                for (at, to) in [(n(id), peer), (peer, n(id))] {
                    let now = self.now;
                    self.server(at).log.link(now, to, link);
                }
            }
        }
        self.settle();
    }

    /// Removes a running node from the cluster and returns it.
    pub(crate) fn take(&mut self, id: u64) -> Server<L> {
        self.crash(id);
        let mut server = self.servers.remove(&n(id)).unwrap();
        server.up = true;
        server
    }

    pub(crate) fn crash(&mut self, id: u64) {
        self.server(n(id)).up = false;
        self.network
            .retain(|sent| sent.from != n(id) && sent.to != n(id));
        let now = self.now;
        for (peer, server) in &mut self.servers {
            if *peer != n(id) && server.up {
                server.log.link(now, n(id), Link::Down);
            }
        }
        self.settle();
    }

    fn server(&mut self, id: NodeId) -> &mut Server<L> {
        self.servers.get_mut(&id).unwrap()
    }

    pub(crate) fn image(&self, id: u64) -> MemoryLog {
        self.servers[&n(id)].image.clone()
    }

    pub(crate) fn committed(&self, id: u64) -> u64 {
        self.servers[&n(id)].log.status().committed.0
    }

    pub(crate) fn stopped(&self, id: u64) -> Option<String> {
        self.servers[&n(id)].stopped.clone()
    }

    /// Returns whether a node has reported such an event to its application.
    pub(crate) fn told(&self, id: u64, what: &str) -> bool {
        self.servers[&n(id)]
            .told
            .iter()
            .any(|told| told.contains(what))
    }

    pub(crate) fn leader(&self) -> Option<u64> {
        let leads = |(_, server): &(&NodeId, &Server<L>)| {
            let status = server.log.status();
            server.up && status.role == Role::Leader && status.committed == status.last
        };
        let leaders = self.servers.iter().filter(leads);
        leaders
            .max_by_key(|(_, server)| server.log.status().era)
            .map(|(id, _)| id.0)
    }

    /// Returns three new nodes, if they elect `id`. Its disk is slow, so the key of the cluster is not final yet.
    pub(crate) fn led_without_key(id: u64) -> Option<Self> {
        let mut cluster = Self::new(0, 19);
        cluster.hung = Some(id);
        cluster.start(1, MemoryLog::new());
        cluster.start(2, MemoryLog::new());
        for _ in 0..2_000 {
            cluster.run(1);
            let server = cluster.server(n(id));
            if server.log.status().role == Role::Leader {
                assert_eq!(server.log.cluster(), None);
                cluster.start(3, MemoryLog::new());
                return Some(cluster);
            }
            if !server.writes.is_empty() {
                cluster.end_write(id);
            }
        }
        None
    }

    pub(crate) fn elect(&mut self) -> u64 {
        for _ in 0..20_000 {
            self.run(1);
            if let Some(leader) = self.leader() {
                return leader;
            }
        }
        panic!("no leader");
    }

    /// Completes the oldest write of a disk that hangs.
    pub(crate) fn end_write(&mut self, id: u64) {
        let now = self.now;
        self.server(n(id)).end_write(now);
    }

    pub(crate) fn propose(&mut self, leader: u64) {
        let now = self.now;
        let log = &mut self.server(n(leader)).log;
        log.propose(now, "written".into()).unwrap();
    }

    /// Commits a command at a leader, and returns the index of the entry.
    pub(crate) fn write(&mut self, leader: u64) -> u64 {
        let before = self.committed(leader);
        self.propose(leader);
        self.run(500);
        assert!(self.committed(leader) > before, "the write is acknowledged");
        self.committed(leader)
    }

    pub(crate) fn run(&mut self, millis: u64) {
        for _ in 0..millis {
            self.now = self.now + std::time::Duration::from_millis(1);
            let now = self.now;
            for server in self.servers.values_mut().filter(|server| server.up) {
                if server.log.deadline().is_some_and(|wake| wake.at <= now) {
                    server.log.tick(now);
                }
            }
            self.settle();
        }
    }

    /// Carries out all outputs and delivers all messages, without advancing the time.
    fn settle(&mut self) {
        for _ in 0..100_000 {
            let ids: Vec<NodeId> = self.servers.keys().copied().collect();
            let moved = ids.into_iter().filter(|id| self.pump(*id)).count();
            let Some(envelope) = self.network.pop_front() else {
                if moved == 0 {
                    return;
                }
                continue;
            };
            let now = self.now;
            if let Some(server) = self
                .servers
                .get_mut(&envelope.to)
                .filter(|server| server.up)
            {
                server.log.step(now, envelope);
            }
        }
        panic!("the nodes talk without end");
    }

    /// Carries out the outputs of a node. Returns whether there were any.
    fn pump(&mut self, id: NodeId) -> bool {
        let now = self.now;
        let server = self.servers.get_mut(&id).unwrap();
        let mut moved = false;
        while server.up
            && let Some(output) = server.log.poll()
        {
            moved = true;
            match output {
                Output::Send(envelope) => self.network.push_back(envelope),
                Output::Persist(write, records) => {
                    server.writes.push_back((write, records));
                    if self.hung != Some(id.0) {
                        server.end_write(now);
                    }
                }
                Output::Load(load, what) => {
                    let answer = server.image.load(&what);
                    server.log.loaded(now, load, answer);
                }
                Output::Event(LogEvent::Committed(committed)) => {
                    server.log.applied(now, committed.last())
                }
                Output::Event(LogEvent::Stopped(why)) => server.stopped = Some(why.to_string()),
                Output::Event(LogEvent::Detail(detail)) => server.told.push(format!("{detail:?}")),
                Output::Event(_) => {}
            }
        }
        moved
    }
}
