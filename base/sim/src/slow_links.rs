//! Links with a limited rate, and checks of a replicated log on them.
//!
//! Each check runs in virtual time. A message on a slow link waits for all earlier ones, and then
//! takes as long as its bytes need. A lost packet delays the later ones, as on TCP.

use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use bytes::Bytes;
use synod_core::machine::{Envelope, Link, LinkId, Output, Rng};
use synod_core::replicated_log::{LogEvent, MemoryLog, Restored};
use synod_core::{Encode, Instant, LogIndex, NodeId, ReplicatedLog, Role};

mod medium;

use medium::{Medium, Path};

/// The links of the nodes that are not slow.
const FAST: Path = Path {
    latency: Duration::from_millis(1),
    bytes_per_second: 1 << 40,
    loss: 0,
};

/// 400 kB/s: an election time-out of 300 ms is enough for about a quarter of a command of the
/// default size limit.
const SLOW: Path = Path {
    bytes_per_second: 400_000,
    ..FAST
};

/// The interval at which a check looks at the cluster.
const STEP: Duration = Duration::from_millis(20);

/// Starts a node with these voters from the content of its disk.
type Open<'a, L> = &'a dyn Fn(NodeId, &[NodeId], Restored, Instant) -> L;

/// Checks that a follower with a slow link that lacks 2 MB catches up within twice the time that
/// the bytes need. `open` starts a node.
///
/// # Errors
///
/// A description of the failure.
pub fn a_follower_catches_up<L: ReplicatedLog>(open: Open<'_, L>) -> Result<(), String>
where
    L::Message: Encode,
{
    let mut cluster = Cluster::new(open, 3, SLOW, Rng::new(0));
    let leader = cluster.elect()?;
    let follower = cluster.other_than(leader);
    cluster.stop(follower);
    for number in 0..100_u8 {
        cluster.propose(leader, vec![number; 20_000].into())?;
        cluster.run(Duration::from_millis(10));
    }
    cluster.slow = vec![follower];
    cluster.start(follower);
    let wanted = cluster.committed(leader);
    cluster.until(
        Duration::from_secs(10),
        "the follower has everything",
        |it| it.committed(follower) >= wanted,
    )?;
    cluster.still_leads(leader)
}

/// Checks that commands whose transfer takes many election time-outs on every link are committed,
/// and that the leader is not deposed.
///
/// # Errors
///
/// A description of the failure.
pub fn large_commands_are_committed<L: ReplicatedLog>(open: Open<'_, L>) -> Result<(), String>
where
    L::Message: Encode,
{
    let mut cluster = Cluster::new(open, 3, SLOW, Rng::new(0));
    let leader = cluster.elect()?;
    cluster.slow = cluster.voters.clone();
    for _ in 0..3 {
        cluster.propose(leader, vec![7; 1_000_000].into())?;
        let wanted = cluster.committed(leader).next();
        cluster.until(Duration::from_secs(6), "the command is committed", |it| {
            it.committed(leader) >= wanted
        })?;
    }
    cluster.still_leads(leader)
}

/// Checks that five voters replace their leader within 3 s, with a command of 1 MB under way on
/// links of 10 Mbit/s and a round trip of 80 ms. The leader falls silent when its followers have
/// received the command, and before it can tell them that the command is committed.
///
/// # Errors
///
/// A description of the failure.
pub fn a_leader_with_a_large_command_is_replaced<L: ReplicatedLog>(
    open: Open<'_, L>,
) -> Result<(), String>
where
    L::Message: Encode,
{
    const BYTES: u64 = 1_000_000;
    let path = Path {
        latency: Duration::from_millis(40),
        bytes_per_second: 1_250_000,
        loss: 0,
    };
    let mut cluster = Cluster::new(open, 5, path, Rng::new(0));
    cluster.slow = cluster.voters.clone();
    let leader = cluster.elect()?;
    cluster.propose(leader, vec![7; BYTES as usize].into())?;
    cluster.run(path.time_for(BYTES) + path.latency * 3 / 2);
    cluster.silence(leader);
    cluster.commit_anywhere(Duration::from_secs(3))
}

/// Checks that voters elect a leader, keep it, and replace it, under conditions that `seed` selects:
/// three or five voters, 2 to 10 Mbit/s, a round trip of up to 100 ms, a loss of up to 2 %, and
/// commands that take 0.2 to 1.6 s on a link.
///
/// 1. The leader and a follower each get a long command. Both are committed in the same term.
/// 2. The leader gets a third, and falls silent or ends at a random time of its transfer.
/// 3. The others commit a short command within 2 s and the time of three transfers.
/// 4. Their leader commits a long command, too, in the same term.
///
/// # Errors
///
/// A description of the failure, with the conditions.
pub fn leaders_are_kept_and_replaced<L: ReplicatedLog>(
    open: Open<'_, L>,
    seed: u64,
) -> Result<(), String>
where
    L::Message: Encode,
{
    let mut rng = Rng::new(seed);
    let voters = 3 + 2 * rng.below(2);
    let path = Path {
        latency: Duration::from_millis(rng.within(1, 50)),
        bytes_per_second: rng.within(250_000, 1_250_000),
        loss: 10_000 * rng.below(3) as u32,
    };
    let bytes = (path.bytes_per_second * rng.within(200, 1_600) / 1000).min(1_000_000);
    let mut cluster = Cluster::new(open, voters, path, rng.fork());
    cluster.slow = cluster.voters.clone();
    keep_and_replace(&mut cluster, bytes, &mut rng).map_err(|why| {
        format!("seed {seed}, {voters} voters, commands of {bytes} bytes, {path:?}: {why}")
    })
}

fn keep_and_replace<L: ReplicatedLog>(
    cluster: &mut Cluster<'_, L>,
    bytes: u64,
    rng: &mut Rng,
) -> Result<(), String>
where
    L::Message: Encode,
{
    let command = |mark| Bytes::from(vec![mark; bytes as usize]);
    let transfer = cluster.path.time_for(bytes);
    let limit = Duration::from_secs(2) + transfer * 3;

    let leader = cluster.elect()?;
    cluster.commit(leader, command(1), limit)?;
    cluster.commit(cluster.other_than(leader), command(2), limit)?;
    cluster.still_leads(leader)?;

    cluster.propose(leader, command(3))?;
    // Half of the leaders fail after the transfer, within the round trip in which they commit.
    if rng.chance(500_000) {
        cluster.run(transfer + cluster.path.latency * rng.within(100, 300) as u32 / 100);
    } else {
        cluster.run(transfer * rng.below(100) as u32 / 100);
    }
    if rng.chance(500_000) {
        cluster.silence(leader);
    } else {
        // The second report says that the node refuses new links.
        cluster.stop(leader);
        cluster.stop(leader);
    }
    cluster.commit_anywhere(limit)?;

    let leader = cluster.elect()?;
    cluster.commit(leader, command(4), limit)?;
    cluster.still_leads(leader)
}

/// Checks that the least quorum of three or five voters elects a leader, and keeps it for 20 s. The
/// links have a round trip of 200 ms, or one of 80 ms and a loss of 1 %, as `seed` selects.
///
/// # Errors
///
/// A description of the failure, with the conditions.
pub fn distant_voters_keep_their_leader<L: ReplicatedLog>(
    open: Open<'_, L>,
    seed: u64,
) -> Result<(), String>
where
    L::Message: Encode,
{
    let mut rng = Rng::new(seed);
    let voters = 3 + 2 * rng.below(2);
    let is_lossy = rng.chance(500_000);
    let path = Path {
        latency: Duration::from_millis(if is_lossy { 40 } else { 100 }),
        loss: if is_lossy { 10_000 } else { 0 },
        ..FAST
    };
    let mut cluster = Cluster::new(open, voters, path, rng.fork());
    let mut check = || {
        cluster.elect()?;
        cluster.slow = cluster.voters.clone();
        for _ in 0..voters / 2 {
            let leader = cluster.elect()?;
            cluster.stop(leader);
        }
        let leader = cluster.elect()?;
        cluster.run(Duration::from_secs(20));
        cluster.still_leads(leader)
    };
    check().map_err(|why| format!("seed {seed}, {voters} voters, {path:?}: {why}"))
}

enum Happening<M> {
    Partial(NodeId, NodeId, LinkId),
    Deliver(Envelope<M>),
}

struct Node<L> {
    /// The log; `None` while the node is down.
    log: Option<L>,
    image: MemoryLog,
    /// The last bytes of the commands that the log has delivered, which tell them apart.
    delivered: BTreeSet<u8>,
}

struct Cluster<'a, L: ReplicatedLog> {
    open: Open<'a, L>,
    now: Instant,
    nodes: BTreeMap<NodeId, Node<L>>,
    agenda: BTreeMap<(Instant, u64), Happening<L::Message>>,
    voters: Vec<NodeId>,
    medium: Medium,
    /// The links of the slow nodes.
    path: Path,
    /// The nodes whose links are slow in both directions.
    slow: Vec<NodeId>,
    /// A counter for events and links.
    count: u64,
    term: Option<u64>,
}

impl<'a, L: ReplicatedLog> Cluster<'a, L>
where
    L::Message: Encode,
{
    fn new(open: Open<'a, L>, voters: u64, path: Path, rng: Rng) -> Self {
        let mut cluster = Self {
            open,
            now: Instant::from_millis(1),
            nodes: BTreeMap::new(),
            agenda: BTreeMap::new(),
            voters: (1..=voters).map(NodeId).collect(),
            medium: Medium::new(rng),
            path,
            slow: Vec::new(),
            count: 0,
            term: None,
        };
        for id in cluster.voters.clone() {
            let node = Node {
                log: None,
                image: MemoryLog::new(),
                delivered: BTreeSet::new(),
            };
            cluster.nodes.insert(id, node);
            cluster.start(id);
        }
        cluster
    }

    fn other_than(&self, leader: NodeId) -> NodeId {
        self.voters[usize::from(leader == self.voters[0])]
    }

    fn start(&mut self, id: NodeId) {
        if let Some(node) = self.nodes.get_mut(&id) {
            let restored = node.image.restored(usize::MAX);
            node.log = Some((self.open)(id, &self.voters, restored, self.now));
        }
        self.count += 1;
        for peer in self.voters.clone() {
            self.link(id, peer, Link::Up(LinkId(self.count)));
        }
        self.pump();
    }

    /// Stops a node, and loses its messages. Its links stay up.
    fn silence(&mut self, id: NodeId) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.log = None;
        }
        let of = |one, other| one == id || other == id;
        self.agenda.retain(|_, what| match what {
            Happening::Partial(from, to, _) => !of(*from, *to),
            Happening::Deliver(envelope) => !of(envelope.from, envelope.to),
        });
        self.medium.disconnect(id);
    }

    /// Stops a node, and ends its links.
    fn stop(&mut self, id: NodeId) {
        self.silence(id);
        for peer in self.voters.clone() {
            self.link(id, peer, Link::Down);
        }
        self.pump();
    }

    /// Informs both nodes of the state of their link. A new link needs both nodes to run.
    fn link(&mut self, one: NodeId, other: NodeId, link: Link) {
        let runs = |id| self.nodes.get(&id).is_some_and(|node| node.log.is_some());
        if one == other || (!(runs(one) && runs(other)) && link != Link::Down) {
            return;
        }
        for (at, peer) in [(one, other), (other, one)] {
            if let Some(log) = self.nodes.get_mut(&at).and_then(|node| node.log.as_mut()) {
                log.link(self.now, peer, link);
            }
        }
    }

    fn log(&mut self, id: NodeId) -> Result<&mut L, String> {
        let log = self.nodes.get_mut(&id).and_then(|node| node.log.as_mut());
        log.ok_or_else(|| format!("{id} is down"))
    }

    fn running(&self) -> impl Iterator<Item = (NodeId, &L)> {
        let nodes = self.nodes.iter();
        nodes.filter_map(|(id, node)| Some((*id, node.log.as_ref()?)))
    }

    fn propose(&mut self, id: NodeId, command: Bytes) -> Result<(), String> {
        let now = self.now;
        let proposed = self.log(id)?.propose(now, command);
        proposed.map_err(|rejected| format!("{id} rejects a command: {}", rejected.refusal))?;
        self.pump();
        Ok(())
    }

    /// Proposes a command once, and runs until the same node has delivered it.
    fn commit(&mut self, id: NodeId, command: Bytes, within: Duration) -> Result<(), String> {
        let mark = command[command.len() - 1];
        self.propose(id, command)?;
        self.until(within, &format!("{id} delivers command {mark}"), |it| {
            it.nodes[&id].delivered.contains(&mark)
        })
    }

    /// Gives a short command to each new leader, until a node delivers one.
    fn commit_anywhere(&mut self, within: Duration) -> Result<(), String> {
        const MARK: u8 = u8::MAX;
        let end = self.now + within;
        let mut asked = BTreeSet::new();
        while !self.nodes.values().any(|it| it.delivered.contains(&MARK)) {
            if self.now >= end {
                return Err(self.timed_out(within, "a new leader commits"));
            }
            if let Some(leadership) = self.leadership()
                && !asked.contains(&leadership)
                && self.propose(leadership.0, vec![MARK].into()).is_ok()
            {
                asked.insert(leadership);
            }
            self.run(STEP);
        }
        Ok(())
    }

    /// Returns the leader with the highest term, and that term.
    fn leadership(&self) -> Option<(NodeId, u64)> {
        let all = self.running().map(|(id, log)| (id, log.status()));
        let leaders = all.filter(|(_, status)| status.role == Role::Leader);
        leaders.map(|(id, it)| (id, it.term)).max_by_key(|it| it.1)
    }

    fn committed(&self, id: NodeId) -> LogIndex {
        let log = self.nodes.get(&id).and_then(|node| node.log.as_ref());
        log.map_or(LogIndex::START, |log| log.status().committed)
    }

    fn elect(&mut self) -> Result<NodeId, String> {
        self.until(Duration::from_secs(10), "there is a leader", |it| {
            it.leadership().is_some()
        })?;
        // All nodes learn of the leader, and the remaining messages of the election arrive.
        self.run(Duration::from_secs(1));
        let (id, term) = self.leadership().ok_or("there is no leader")?;
        self.term = Some(term);
        Ok(id)
    }

    fn still_leads(&mut self, id: NodeId) -> Result<(), String> {
        let term = self.term;
        let status = self.log(id)?.status();
        if status.role == Role::Leader && Some(status.term) == term {
            return Ok(());
        }
        Err(format!(
            "{id} led {term:?}, and is now a {:?} in {}",
            status.role, status.term
        ))
    }

    fn until(
        &mut self,
        within: Duration,
        what: &str,
        done: impl Fn(&Self) -> bool,
    ) -> Result<(), String> {
        let end = self.now + within;
        while !done(self) {
            if self.now >= end {
                return Err(self.timed_out(within, what));
            }
            self.run(STEP);
        }
        Ok(())
    }

    fn timed_out(&self, within: Duration, what: &str) -> String {
        let states = self.running().map(|(id, log)| {
            let status = log.status();
            let (role, term, committed) = (status.role, status.term, status.committed);
            format!("{id}: {role:?} in {term}, committed {committed}")
        });
        let states = Vec::from_iter(states).join("; ");
        format!("not within {within:?}: {what}; {states}")
    }

    /// Runs the cluster for some time.
    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            let deadlines = self.running().filter_map(|(_, log)| log.deadline());
            let arrival = self.agenda.keys().next().map(|(at, _)| *at);
            let next = deadlines.map(|wake| wake.at).chain(arrival).min();
            let Some(next) = next.filter(|next| *next <= end) else {
                break;
            };
            self.now = self.now.max(next);
            while let Some(first) = self.agenda.first_entry()
                && first.key().0 <= self.now
            {
                let what = first.remove();
                self.happen(what);
            }
            for node in self.nodes.values_mut() {
                if let Some(log) = &mut node.log
                    && log.deadline().is_some_and(|wake| wake.at <= self.now)
                {
                    log.tick(self.now);
                }
            }
            self.pump();
        }
        self.now = end;
    }

    fn happen(&mut self, what: Happening<L::Message>) {
        let now = self.now;
        match what {
            Happening::Partial(from, to, link) => {
                if let Ok(log) = self.log(to) {
                    log.receiving(now, from, link);
                }
            }
            Happening::Deliver(envelope) => {
                if let Ok(log) = self.log(envelope.to) {
                    log.step(now, envelope);
                }
            }
        }
    }

    /// Carries out all outputs of the nodes. Writes take no time.
    fn pump(&mut self) {
        for id in (1..=self.voters.len() as u64).map(NodeId) {
            while let Some(node) = self.nodes.get_mut(&id)
                && let Some(log) = &mut node.log
                && let Some(output) = log.poll()
            {
                match output {
                    Output::Send(envelope) => self.send(envelope),
                    Output::Persist(write, records) => {
                        for record in records {
                            node.image.apply(record).expect("records follow each other");
                        }
                        log.persisted(self.now, write);
                    }
                    Output::Load(load, what) => {
                        log.loaded(self.now, load, node.image.load(&what));
                    }
                    Output::Event(LogEvent::Committed(committed)) => {
                        let commands = committed.commands();
                        let marks = commands.filter_map(|(_, bytes, _)| bytes.last().copied());
                        node.delivered.extend(marks);
                        log.applied(self.now, committed.last());
                    }
                    Output::Event(_) => {}
                }
            }
        }
    }

    fn send(&mut self, envelope: Envelope<L::Message>) {
        let (from, to) = (envelope.from, envelope.to);
        if self.log(to).is_err() {
            return;
        }
        let length = envelope.message.to_bytes().len() as u64;
        let is_slow = self.slow.contains(&from) || self.slow.contains(&to);
        let path = if is_slow { self.path } else { FAST };
        let mut parts = self.medium.send(self.now, (from, to), path, length);
        let arrives = parts.pop().expect("a message has bytes");
        for part in parts {
            self.count += 1;
            let partial = Happening::Partial(from, to, envelope.link);
            self.agenda.insert((part, self.count), partial);
        }
        self.count += 1;
        let deliver = Happening::Deliver(envelope);
        self.agenda.insert((arrives, self.count), deliver);
    }
}
