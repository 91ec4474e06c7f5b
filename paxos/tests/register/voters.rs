//! The founding, and older copies of storages.

use bytes::Bytes;
use synod_core::replication::IdentitySource;
use synod_core::{Instant, Machine, NodeId};
use synod_paxos::register::planted::Bug;
use synod_paxos::register::{
    CasPaxos, Command, Condition, Config, Event, Message, Record, Refusal,
};
use synod_quorum::PaxosQuorums;
use synod_sim::Journal;
use synod_testkit::cluster::{Cluster, Protocol, ms, n};
use synod_testkit::formats::assert_golden;

use super::hand::{restored, write};
use crate::voter_suite::*;

/// Three founders. Node 4 joins later.
#[derive(Clone)]
struct Three {
    settings: Settings,
    allows_partial_founding: bool,
    /// The nodes whose settings name no acceptors.
    joining: Vec<NodeId>,
}

impl From<Settings> for Three {
    fn from(settings: Settings) -> Self {
        Self {
            settings,
            allows_partial_founding: false,
            joining: vec![n(4)],
        }
    }
}

impl Protocol for Three {
    type Machine = CasPaxos;
    type Disk = Journal<Record>;
    type Application = ();

    fn start(&self, id: NodeId, life: u64, disk: &Self::Disk, now: Instant) -> CasPaxos {
        let mut builder = Config::builder(id)
            .seed(life * 10 + id.0)
            .identities(IdentitySource::Seed);
        if !self.joining.contains(&id) {
            builder = builder.acceptors(VOTERS);
        }
        if self.settings.is_silent {
            builder = builder.identities(IdentitySource::Silent);
        }
        if self.settings.has_bug {
            builder = builder.danger_plant(Bug::MarkerNotRenewed);
        }
        builder = builder.allow_partial_founding(self.allows_partial_founding);
        CasPaxos::new(builder.build().unwrap(), restored(disk), now).unwrap()
    }
}

impl Voters for Three {
    const RECORDING: &str = "caspaxos.txt";

    fn offer(value: &'static str) -> Command {
        let (key, change) = ("k".into(), write(value, Condition::Absent));
        Command::Change { key, change }
    }

    fn outcome(_: &CasPaxos, events: &[Event]) -> Option<Bytes> {
        events.iter().find_map(|event| match event {
            Event::Done { current, .. }
            | Event::Refused {
                why: Refusal::Condition { current },
                ..
            } => Some(current.clone()?.value),
            _ => None,
        })
    }

    fn withdraws(event: &Event) -> bool {
        matches!(event, Event::Stopped(_))
    }

    fn is_introduction(message: &Message) -> bool {
        message.to_introduction().is_some()
    }
}

crate::voter_suite::tests!(Three);

fn three() -> Three {
    Settings::default().into()
}

/// Lets node 1 take all steps to these acceptors.
fn change_to(cluster: &mut Cluster<Three>, acceptors: [u64; 3]) {
    let target = PaxosQuorums::majority(acceptors.map(n)).unwrap();
    while let Some(step) = cluster
        .machine(1)
        .configuration()
        .unwrap()
        .toward(&target)
        .unwrap()
    {
        let epoch = cluster.machine(1).configuration().unwrap().epoch();
        cluster
            .input(1, |node, now| node.call(now, Command::Configure(step)))
            .unwrap();
        cluster.run(ms(3_000));
        assert!(cluster.machine(1).configuration().unwrap().epoch() > epoch);
    }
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
fn a_founder_that_learns_the_configuration_from_a_peer_waits_too() {
    let mut cluster = started(
        Three {
            allows_partial_founding: true,
            ..three()
        },
        &[1],
    );
    cluster.protocol = Three {
        joining: vec![n(2)],
        ..three()
    };
    run_only(&mut cluster, &[1, 2]);
    assert_eq!(offer(&mut cluster, 1, FIRST), None);
    run_only(&mut cluster, &[1, 2, 3]);
    run_only(&mut cluster, &[1, 2]);
    assert_first(&mut cluster, 1, FIRST);
}

#[test]
fn a_new_acceptor_replaces_an_older_copy() {
    let (mut cluster, copy) = agreed_without_3::<Three>(Settings::default());
    replace_disk(&mut cluster, 2, copy);
    run_only(&mut cluster, &[1, 2, 3, 4]);
    cluster.restart(2);
    let [Event::Stopped(why)] = &cluster.node(2).events[..] else {
        panic!("each start stops")
    };
    assert!(why.to_string().contains("`Command::Configure`"), "{why}");

    change_to(&mut cluster, [1, 3, 4]);
    run_only(&mut cluster, &[3, 4]);
    assert_first(&mut cluster, 4, "second");
}

#[test]
fn ballots_that_a_node_has_reserved_alone_get_a_marker_with_its_next_link() {
    let mut cluster = started(three(), &[1, 2, 3]);
    let copy = cluster.node(2).disk.clone();
    run_only(&mut cluster, &[2]);
    assert_eq!(offer(&mut cluster, 2, FIRST), None);
    run_only(&mut cluster, &[1, 2]);
    replace_disk(&mut cluster, 2, copy);
    run_only(&mut cluster, &[1, 2]);
    assert_eq!(withdrawn(&cluster), [2]);
}

#[test]
fn a_late_founder_does_not_wait_for_one_that_was_replaced() {
    let mut cluster = started(
        Three {
            allows_partial_founding: true,
            ..three()
        },
        &[1, 2, 4],
    );
    assert_first(&mut cluster, 1, FIRST);
    change_to(&mut cluster, [1, 3, 4]);
    cluster.protocol = three();
    run_only(&mut cluster, &[1, 3, 4]);
    assert_first(&mut cluster, 1, "second");
    run_only(&mut cluster, &[3, 4]);
    assert_first(&mut cluster, 3, "second");
}

#[test]
fn an_introduction_has_its_golden_bytes_and_shows_its_own_name() {
    let cluster = started(three(), &[1, 2]);
    let said =
        "2f000000 6590b51547cdd37a #1 01000000 e42a613a440db7ba 00 01 ffffffffffffffff #0 00";
    let bytes = format!("6590b51547cdd37a 01 #0 07 02 {said} #0 #0");
    assert_golden(&cluster.sent[0].message, &bytes);
    let shown = format!("{:?}", cluster.sent[0].message);
    assert!(shown.starts_with("Introduction {"), "{shown}");
    assert!(
        shown.contains("follows: None, asks_for_record: true"),
        "{shown}"
    );
}
