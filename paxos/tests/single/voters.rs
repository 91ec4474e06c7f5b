//! The founding, and older copies of storages.

use bytes::Bytes;
use synod_core::replication::IdentitySource;
use synod_core::{Instant, NodeId};
use synod_paxos::single::planted::Bug;
use synod_paxos::single::{Command, Config, Decree, Event, Message, Record, Value};
use synod_sim::{Disk, Journal};
use synod_testkit::cluster::{Cluster, Polling, Protocol, n};
use synod_testkit::formats::assert_golden;

use crate::voter_suite::*;

/// Three acceptors. Node 4 only proposes and learns.
#[derive(Clone)]
struct Three {
    settings: Settings,
    allows_partial_founding: bool,
}

impl From<Settings> for Three {
    fn from(settings: Settings) -> Self {
        Self {
            settings,
            allows_partial_founding: false,
        }
    }
}

impl Protocol for Three {
    type Machine = Decree;
    type Disk = Journal<Record>;
    type Application = ();

    fn start(&self, id: NodeId, life: u64, disk: &Self::Disk, now: Instant) -> Decree {
        let all = [1, 2, 3, 4].map(n);
        let mut builder = Config::builder(id)
            .acceptors(VOTERS)
            .proposers(all)
            .learners(all);
        builder = builder
            .seed(life * 10 + id.0)
            .identities(IdentitySource::Seed);
        if self.settings.is_silent {
            builder = builder.identities(IdentitySource::Silent);
        }
        if self.settings.has_bug {
            builder = builder.danger_plant(Bug::MarkerNotRenewed);
        }
        builder = builder.allow_partial_founding(self.allows_partial_founding);
        Decree::new(builder.build().unwrap(), disk.restored(0), now).unwrap()
    }
}

impl Voters for Three {
    const RECORDING: &str = "decree.txt";

    fn offer(value: &'static str) -> Command {
        Command::Propose(Value::new(value.len() as u64, 1, value.into()))
    }

    fn outcome(decree: &Decree, _: &[Event]) -> Option<Bytes> {
        Some(decree.chosen()?.payload.clone())
    }

    fn withdraws(event: &Event) -> bool {
        matches!(event, Event::Fenced { .. })
    }

    fn is_introduction(message: &Message) -> bool {
        message.to_introduction().is_some()
    }
}

crate::voter_suite::tests!(Three);

fn three() -> Three {
    Settings::default().into()
}

#[test]
fn a_partial_founding_ends_the_wait_and_a_lost_disk_then_loses_the_value() {
    let mut cluster = started(three(), &[1, 2]);
    assert_eq!(cluster.node(1).events, [Event::AwaitsFounders(vec![n(3)])]);
    run_only(&mut cluster, &[]);
    cluster.protocol.allows_partial_founding = true;
    run_only(&mut cluster, &[1, 2]);
    assert_first(&mut cluster, 1, FIRST);
    replace_disk(&mut cluster, 2, Journal::default());
    run_only(&mut cluster, &[2, 3]);
    assert_eq!(offer(&mut cluster, 3, "second"), Some("second".into()));
}

#[test]
fn a_proposal_during_the_founding_waits_for_no_timer() {
    let mut cluster = Cluster::empty(three(), Polling::EachInput);
    (1..=4).for_each(|id: u64| cluster.restart(id));
    let Command::Propose(value) = Three::offer(FIRST) else {
        unreachable!()
    };
    cluster
        .input(4, |decree, now| decree.propose(now, value))
        .unwrap();
    cluster.settle();
    assert!(cluster.machine(4).chosen().is_some());
}

#[test]
fn a_proposer_that_is_no_acceptor_needs_only_a_quorum() {
    let mut cluster = started(three(), &[1, 2, 3]);
    run_only(&mut cluster, &[1, 2, 4]);
    assert_first(&mut cluster, 4, FIRST);
}

#[test]
fn an_older_copy_of_a_proposer_only_learns() {
    let mut cluster = started(three(), &[1, 2, 3, 4]);
    let copy = cluster.node(4).disk.clone();
    assert_first(&mut cluster, 4, FIRST);
    replace_disk(&mut cluster, 4, copy);
    run_only(&mut cluster, &[1, 2, 4]);
    assert_eq!(offer(&mut cluster, 4, "second"), None);
    assert_eq!(withdrawn(&cluster), [4]);
    let is_copy = |it: &Event| matches!(it, Event::Amnesia { known, seen, .. } if known == seen);
    assert!(cluster.node(1).events.iter().any(is_copy));

    cluster.input(4, Decree::learn).unwrap();
    assert_first(&mut cluster, 4, "second");
}

#[test]
fn an_introduction_has_its_golden_bytes_and_shows_its_own_name() {
    let cluster = started(three(), &[1, 2]);
    let said =
        "2f000000 6590b51547cdd37a #1 01000000 e42a613a440db7ba 00 01 ffffffffffffffff #0 00";
    let bytes = format!("6590b51547cdd37a 02 #2 #2 01 #1 #2 #0 #0 {said}");
    assert_golden(&cluster.sent[0].message, &bytes);
    let shown = format!("{:?}", cluster.sent[0].message);
    assert!(shown.starts_with("Introduction {"), "{shown}");
    assert!(
        shown.contains("follows: None, asks_for_record: true"),
        "{shown}"
    );
}
