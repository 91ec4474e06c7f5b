//! Regression tests of the log: one node, with simulated peers, disk and clock. Each test fails
//! without its fix.

use synod_core::machine::{Link, LinkId, LoadId};
use synod_core::replicated_log::{
    Entries, Entry, LogLimits, LogLoad, LogLoaded, LogRecord, MemoryLog, SnapshotMeta,
};
use synod_core::replication::Round;
use synod_core::{Instant, Machine, ReplicatedLog, Role};
use synod_paxos::Ballot;
use synod_paxos::log::{Accept, Body, Config, MultiPaxos, SlotRange, SnapshotChunk};
use synod_testkit::cluster::{i as at, n};
use synod_testkit::records::snapshot_id;

use crate::log::solo::{Peers, Solo, b as ballot, beat as idle};

/// Node 1, and the simulated nodes 2 and 3.
struct Rig {
    node: Solo,
    /// Whether writes wait for [`Rig::persist`]. Otherwise they are durable at once.
    hangs: bool,
}

/// Returns `count` entries of `ballot` from slot `first` on. Each contains its ballot.
fn entries(first: u64, count: u64, ballot: Ballot) -> Entries {
    let command = |k| Entry::command(format!("{}@{ballot}", first + k).into_bytes().into());
    Entries::new(at(first), ballot.stamp(), (0..count).map(command))
}

impl Rig {
    fn new() -> Self {
        Self::start(MemoryLog::new(), 1, usize::MAX)
    }

    fn start(mut image: MemoryLog, seed: u64, tail: usize) -> Self {
        let builder = Config::builder(n(1)).voters([1, 2, 3].map(n));
        // No fetched entries gather during a write.
        let limits = LogLimits {
            command_bytes: 1,
            uncommitted_bytes: 1,
            ..LogLimits::default()
        };
        let config = builder.limits(limits).seed(seed).build().unwrap();
        image.restart();
        let now = Instant::from_millis(1_000);
        let log = MultiPaxos::new(config, image.restored(tail), now).unwrap();
        let mut node = Solo::from_parts(n(1), log, image, now);
        node.application.is_idle = true;
        let mut rig = Self { node, hangs: false };
        for peer in [2, 3] {
            rig.node.link(peer, Link::Up(LinkId(1)));
            rig.drain();
        }
        rig
    }

    /// Restarts the node on the same disk, with at most `tail` bytes of the log in memory.
    fn restart(self, tail: usize) -> Self {
        Self::start(self.node.disk, 2, tail)
    }

    fn drain(&mut self) {
        if self.hangs {
            self.node.pump();
        } else {
            self.node.settle();
        }
    }

    /// Completes the next write.
    fn persist(&mut self) {
        self.node.sync_one();
        self.drain();
    }

    /// Returns the answer to the last load, from the present content of the disk.
    fn read(&self) -> (LoadId, Option<LogLoaded>) {
        let (load, what) = self.node.loads.last().unwrap();
        (*load, self.node.disk.load(what))
    }

    fn loaded(&mut self, (load, answer): (LoadId, Option<LogLoaded>)) {
        self.node.machine.loaded(self.node.now, load, answer);
        self.drain();
    }

    fn hear(&mut self, from: u64, ballot: Ballot, body: Body) {
        self.node.say(from, ballot, body);
        self.drain();
    }

    /// Delivers a proposal of node 2 or 3 as the leader, which knows the slots up to `chosen` to be
    /// chosen.
    fn accept(&mut self, ballot: Ballot, entries: Entries, chosen: u64, pushed: u64, round: u64) {
        let accept = Accept {
            entries,
            chosen: at(chosen),
            pushed: at(pushed),
            round: Round(round),
            fast: None,
        };
        self.hear(ballot.proposer.0, ballot, Body::Accept(accept));
    }

    fn page(&mut self, from: Ballot, run: Entries, chosen: u64) {
        self.hear(from.proposer.0, from, page_of(run, chosen, chosen));
    }

    fn piece(&mut self, from: Ballot, index: u64, offset: u64, chunk: &str, size: u64) {
        let config = self.image_config();
        let meta = SnapshotMeta {
            id: snapshot_id(from.proposer.0, index),
            stamp: from.stamp(),
            config,
            size,
        };
        let chunk = chunk.to_owned().into();
        let piece = SnapshotChunk {
            meta,
            offset,
            chunk,
        };
        self.hear(from.proposer.0, from, Body::Piece(Box::new(piece)));
    }

    /// Returns the encoding of the current configuration, as a leader of the same cluster would
    /// send it.
    fn image_config(&self) -> bytes::Bytes {
        let mut other = Solo::new(1, 1);
        other.wake_if_any();
        other.settle();
        other.propose("x").unwrap();
        other.settle();
        let committed = other.status().committed;
        // The voters differ from those of the rig, which no test here uses.
        other.machine.describe(committed).unwrap().config
    }

    fn fetch(&mut self, from: Ballot, after: u64, votes: bool) {
        let body = Body::Fetch {
            after: at(after),
            through: None,
            votes,
            staged: None,
        };
        self.hear(from.proposer.0, from, body);
    }

    /// Returns the messages to `to` since the last call.
    fn said(&mut self, to: u64) -> Vec<Body> {
        let said = self.node.sent.extract_if(.., |it| it.to == n(to));
        said.map(|it| it.message.body).collect()
    }

    fn pages(&mut self, to: u64) -> Vec<SlotRange> {
        let said = self.said(to).into_iter();
        said.filter_map(|body| match body {
            Body::Page(page) | Body::Promise(page) => Some(page),
            _ => None,
        })
        .collect()
    }

    fn fetches(&mut self, to: u64) -> usize {
        let said = self.said(to).into_iter();
        said.filter(|body| matches!(body, Body::Fetch { .. }))
            .count()
    }

    /// Ends a round of the election, in which nodes 2 and 3 answer with the result of `beat`.
    fn round(&mut self, beat: impl Fn(u64, Round) -> Body) {
        let asked = self.said(2).into_iter().chain(self.said(3));
        let asked = asked.filter_map(|body| match body {
            Body::Ask { round } => Some(round),
            _ => None,
        });
        if let Some(round) = asked.max() {
            for peer in [2, 3] {
                self.hear(peer, Ballot::START, beat(peer, round));
            }
        }
        while self.node.now < Instant::from_millis(1_000_000) {
            let wake = self.node.machine.deadline().unwrap();
            self.node.now = self.node.now.max(wake.at);
            self.node.machine.tick(self.node.now);
            self.drain();
            if wake.why.contains("round") {
                return;
            }
        }
    }

    /// Starts an election, because there is no leader: node 1 asks for promises.
    fn stand(&mut self) -> Ballot {
        for _ in 0..3 {
            self.round(idle);
            let mut said = self.node.sent.iter().map(|it| &it.message);
            if let Some(prepare) = said.find(|it| matches!(it.body, Body::Prepare { .. })) {
                return prepare.ballot;
            }
        }
        panic!("it does not stand");
    }
}

const OLD: u64 = 2;
const OTHER: u64 = 3;

/// Node 1 has voted for slots 1 and 2 in B2.2 and for slots 3 and 4 in B4.3, and has none of the
/// votes in memory. When a candidate asks for them, the node reads them. Before the disk has
/// answered...
fn voted() -> (Rig, Ballot, (LoadId, Option<LogLoaded>)) {
    let (two, three, new) = (ballot(2, OLD), ballot(4, OTHER), ballot(6, OLD));
    let mut rig = Rig::new();
    rig.accept(two, entries(1, 2, two), 0, 1, 0);
    rig.accept(three, entries(3, 2, three), 0, 1, 0);
    let mut rig = rig.restart(0);
    rig.hear(OLD, new, Body::Prepare { after: at(0) });
    rig.fetch(new, 0, true);
    let answer = rig.read();
    rig.node.sent.clear();
    (rig, three, answer)
}

/// ...a late page from the leader of B4.3 overwrites the votes in slots 1 and 2 with the chosen
/// entries. The disk's answer for these slots is then outdated. But a page for slots 1 to 4 must
/// not leave them out: that would say that there are no votes, and the candidate could fill chosen
/// slots with blanks.
#[test]
fn a_page_of_votes_has_no_hole_where_one_was_overwritten() {
    let (mut rig, three, answer) = voted();
    rig.page(three, entries(1, 2, three), 2);
    rig.loaded(answer);
    for page in rig.pages(OLD) {
        let held = |index| page.runs.iter().any(|run| run.contains(at(index)));
        let claimed = (1..=page.through.0).all(held);
        assert!(claimed, "{page:?}");
    }
}

/// ...a snapshot through slot 10 is installed. The disk's answer contains node 1's votes, which may
/// be for other values than the chosen ones. So the page must not say that everything up to slot 10
/// is chosen.
#[test]
fn votes_that_were_read_before_a_snapshot_are_not_called_chosen() {
    let (mut rig, three, answer) = voted();
    rig.piece(three, 10, 0, "state", 5);
    assert_eq!(rig.node.status().committed, at(10));
    rig.loaded(answer);
    for page in rig.pages(OLD) {
        let chosen = |run: &Entries| run.first() <= page.chosen;
        assert!(!page.runs.iter().any(chosen), "{page:?}");
    }
}

/// The votes of an old leader for slots 1 to 8 were never chosen. The node installs a snapshot
/// through slot 4 and crashes between the record that makes it current and the one that removes the
/// covered entries. The remaining votes before slot 5 are still not the chosen entries.
#[test]
fn a_torn_installation_does_not_make_votes_chosen() {
    let (two, three) = (ballot(2, OLD), ballot(4, OTHER));
    let mut rig = Rig::new();
    rig.accept(two, entries(1, 8, two), 0, 1, 0);
    rig.hangs = true;
    rig.piece(three, 4, 0, "state", 5);
    let mut torn = rig.node.disk.clone();
    for record in rig.node.writing.drain(..).flat_map(|(_, records)| records) {
        let last = matches!(record, LogRecord::Activate { .. });
        torn.apply(record).unwrap();
        if last {
            break;
        }
    }
    assert_eq!(
        torn.compacted().0,
        at(0),
        "the snapshot is current, all the log there"
    );
    rig.node.disk = torn;
    for tail in [0, usize::MAX] {
        let mut rig = Rig::start(rig.node.disk.clone(), 2, tail);
        rig.fetch(three, 0, false);
        if let Some((load, LogLoad::Entries { .. })) = rig.node.loads.last().cloned() {
            let answer = rig.node.disk.load(&rig.node.loads.last().unwrap().1);
            rig.loaded((load, answer));
        }
        let pages = rig.pages(OTHER);
        assert!(pages.iter().all(|page| page.runs.is_empty()), "{pages:?}");
        // Its votes after the snapshot are unchanged.
        rig.hear(OTHER, three, Body::Prepare { after: at(4) });
        assert_eq!(rig.node.status().last, at(8));
    }
}

/// Node 1 is a candidate, and nodes 2 and 3 have promised. Each reports that it has votes up to
/// slot `last`, and no details of the slots up to `base`.
fn standing(base: u64, last: u64) -> (Rig, Ballot) {
    let mut rig = Rig::new();
    let own = rig.stand();
    for peer in [OLD, OTHER] {
        rig.hear(peer, own, promise(base, last));
    }
    (rig, own)
}

/// Returns a page with one run, from a node that has votes up to `last`.
fn page_of(run: Entries, chosen: u64, last: u64) -> Body {
    Body::Page(SlotRange {
        after: run.first().previous(),
        through: run.last(),
        runs: vec![run],
        chosen: at(chosen),
        last: at(last),
    })
}

fn promise(chosen: u64, last: u64) -> Body {
    Body::Promise(SlotRange {
        after: at(0),
        through: at(0),
        runs: Vec::new(),
        chosen: at(chosen),
        last: at(last),
    })
}

/// Each round of the election repeats the request, in case a message was lost, and messages can
/// arrive twice. If the candidate requested more after every answer, even one without new content,
/// each page would soon be in flight many times, and more often the longer phase 1 takes.
#[test]
fn an_answer_that_brings_nothing_new_asks_for_nothing() {
    let (mut rig, own) = standing(0, 9);
    assert_eq!((rig.fetches(OLD), rig.fetches(OTHER)), (1, 1));
    rig.hear(OLD, own, promise(0, 9));
    assert_eq!(rig.fetches(OLD), 0, "the promise came twice");
    let page = |first| page_of(entries(first, 3, ballot(0, OLD)), 0, 9);
    rig.hear(OLD, own, page(1));
    assert_eq!(rig.fetches(OLD), 2, "all that is left, in two pages");
    rig.hear(OLD, own, page(1));
    assert_eq!(rig.fetches(OLD), 0, "the page came twice");
    rig.hear(OLD, own, page(4));
    assert_eq!(rig.fetches(OLD), 0, "the last is under way");
}

/// Two acceptors send their snapshots to the candidate. While it receives the chunks of one, it
/// ignores those of the other. If it requested these again at once, it would keep the other
/// acceptor's disk and link busy during the whole transfer.
#[test]
fn a_piece_that_does_not_count_is_not_asked_for_at_once() {
    let (mut rig, _) = standing(10, 10);
    assert_eq!((rig.fetches(OLD), rig.fetches(OTHER)), (1, 1));
    rig.piece(ballot(2, OLD), 10, 0, "ab", 5);
    assert_eq!(rig.fetches(OLD), 1, "the next piece");
    rig.piece(ballot(4, OTHER), 10, 0, "xy", 5);
    assert_eq!(rig.fetches(OTHER), 0);
    rig.piece(ballot(2, OLD), 10, 2, "cde", 5);
    assert_eq!(rig.node.status().committed, at(10));
}

/// The leader does not send entries again that a follower has acknowledged, so the follower must
/// still have them after a restart. Here a page contains what the leader of B2.2 has chosen, and
/// arrives after the promise of B4.3. Its entries have another term than those accepted in B4.3, so
/// the follower only has them because the page says that they are chosen.
#[test]
fn what_is_acknowledged_is_held_after_a_restart() {
    let (two, three) = (ballot(2, OLD), ballot(4, OTHER));
    let mut rig = Rig::new();
    let none = || Entries::empty(at(1), three.stamp());
    rig.accept(three, none(), 0, 1, 0);
    rig.page(two, entries(1, 4, two), 4);
    rig.accept(three, none(), 0, 1, 0);
    let held = rig.said(OTHER).into_iter().filter_map(|body| match body {
        Body::Accepted { held, .. } => Some(held.through()),
        _ => None,
    });
    assert_eq!(held.max(), Some(at(4)));
    let mut rig = rig.restart(usize::MAX);
    rig.accept(three, none(), 4, 1, 1);
    let asks = rig.fetches(OTHER) > 0;
    assert!(asks || rig.node.status().committed == at(4), "it is stuck");
}

/// A follower that lacks many entries requests no more than its disk can store. The leader's memory
/// and the link are faster, and with a hung disk the whole log would accumulate in memory.
#[test]
fn a_follower_asks_for_no_more_than_its_disk_takes() {
    let two = ballot(2, OLD);
    let mut rig = Rig::new();
    let heartbeat = |rig: &mut Rig, round| {
        let none = Entries::empty(at(1_001), two.stamp());
        rig.accept(two, none, 1_000, 1_001, round);
    };
    heartbeat(&mut rig, 0);
    rig.hangs = true;
    // Each request is answered with one slot.
    let answered = |rig: &mut Rig| {
        let mut count = 0;
        loop {
            let asked = [rig.said(OLD), rig.said(OTHER)].concat().into_iter();
            let asked = asked.filter_map(|body| match body {
                Body::Fetch { after, .. } => Some(after.0),
                _ => None,
            });
            let asked: Vec<u64> = asked.collect();
            if asked.is_empty() || count >= 100 {
                return count;
            }
            for after in asked {
                rig.page(two, entries(after + 1, 1, two), 1_000);
                count += 1;
            }
        }
    };
    assert!(answered(&mut rig) <= 9);
    for round in 1..20 {
        heartbeat(&mut rig, round);
    }
    assert_eq!(answered(&mut rig), 0, "the disk hangs still");
    rig.persist();
    assert!((1..=9).contains(&answered(&mut rig)), "and goes on");
    rig.hangs = false;
    rig.persist();
    assert!(answered(&mut rig) >= 100);
}

/// The same holds for a candidate.
#[test]
fn a_candidate_asks_for_no_more_than_its_disk_takes() {
    let (mut rig, own) = standing(1_000, 1_000);
    rig.fetches(OTHER);
    rig.hangs = true;
    let answered = |rig: &mut Rig| {
        let mut count = 0;
        while rig.fetches(OLD) > 0 && count < 100 {
            let next = rig.node.status().committed.0 + 1;
            let run = entries(next, 1, ballot(0, OLD));
            rig.hear(OLD, own, page_of(run, 1_000, 1_000));
            count += 1;
        }
        count
    };
    assert!(answered(&mut rig) <= 3);
    rig.persist();
    assert_eq!(answered(&mut rig), 1, "and goes on");
    rig.hangs = false;
    rig.persist();
    assert_eq!(answered(&mut rig), 100);
}

/// A node with a hung disk still sends chosen entries to others. Otherwise nodes that lack them
/// would wait for that disk, and the answers to all their requests would accumulate in memory.
#[test]
fn a_disk_that_hangs_does_not_hold_back_what_is_chosen() {
    let three = ballot(4, OTHER);
    let mut rig = Rig::new();
    rig.accept(three, entries(1, 4, three), 4, 1, 0);
    rig.hangs = true;
    rig.accept(three, entries(5, 1, three), 4, 1, 0);
    rig.fetch(ballot(2, OLD), 0, false);
    assert_eq!(rig.pages(OLD).len(), 1);
    // Votes wait for the disk.
    let new = ballot(6, OLD);
    for _ in 0..5 {
        rig.hear(OLD, new, Body::Prepare { after: at(4) });
    }
    assert_eq!(rig.pages(OLD).len(), 0);
    rig.persist();
    rig.persist();
    assert_eq!(rig.pages(OLD).len(), 1, "one answer to all the questions");
}

/// A candidate with a hung disk can still exchange messages with all voters. They must not wait for
/// its ballot, in which it can never lead.
#[test]
fn a_candidate_whose_disk_hangs_does_not_stay_content() {
    let mut rig = Rig::new();
    rig.hangs = true;
    let content = |rig: &mut Rig| {
        rig.hear(OTHER, Ballot::START, Body::Ask { round: Round(9) });
        let said = rig.said(OTHER).into_iter();
        let beats = said.filter_map(|body| match body {
            Body::Beat {
                content, stands, ..
            } => Some((content, stands)),
            _ => None,
        });
        beats.last().unwrap()
    };
    let follow = |peer, round| Body::Beat {
        round,
        stands: ballot(0, peer),
        follows: ballot(2, 1),
        content: true,
        priority: 0,
    };
    rig.round(idle);
    rig.round(idle);
    let (stands, since) = (content(&mut rig), rig.node.now);
    assert_eq!(
        stands,
        (true, ballot(2, 1)),
        "it stands, and waits for its disk"
    );
    while content(&mut rig).0 {
        rig.round(follow);
        let waited = rig.node.now.since(since).as_secs();
        assert!(waited < 5, "it is content for ever");
    }
    // The others have not started an election yet when the disk works again, so the candidate
    // continues.
    rig.hangs = false;
    rig.persist();
    rig.round(follow);
    rig.round(follow);
    assert!(content(&mut rig).0);
}

/// Node 1 leads. Then node 2 follows node 3, whose messages do not reach node 1. A voter that
/// follows another leader does not count for node 1, which must step down. Otherwise it would keep
/// proposals and reads forever.
#[test]
fn a_leader_without_a_quorum_steps_down_though_it_hears_of_a_higher_ballot() {
    let (mut rig, own) = standing(0, 0);
    assert_eq!(rig.node.status().role, Role::Leader);
    let ticket = rig.node.machine.propose(rig.node.now, "x".into()).unwrap();
    let above = ballot(own.round + 2, OTHER);
    for _ in 0..40 {
        rig.said(OTHER);
        let asked = rig.said(OLD).into_iter().filter_map(|body| match body {
            Body::Ask { round } => Some(round),
            _ => None,
        });
        if let Some(round) = asked.max() {
            let beat = Body::Beat {
                round,
                stands: ballot(0, OLD),
                follows: above,
                content: true,
                priority: 0,
            };
            rig.hear(OLD, above, beat);
        }
        rig.round(idle);
    }
    assert_ne!(rig.node.status().role, Role::Leader);
    assert_eq!(rig.node.outcome(ticket), "unknown");
}
