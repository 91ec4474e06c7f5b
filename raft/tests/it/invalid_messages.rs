//! Messages that no correct peer sends do no harm.

use bytes::Bytes;
use proptest::prelude::*;
use synod_core::machine::Ticket;
use synod_core::replicated_log::{Entries, LogLimits, Stamp};
use synod_core::{LogIndex, ReadLevel, ReplicatedLog};
use synod_raft::{Body, ConfigBuilder, ForwardOutcome, Term};
use synod_testkit::records::{snapshot_id, snapshot_meta};

use crate::cluster::{ms, n};
use crate::codec::any_body;
use crate::solo::{Peers, Solo, append, appended, at, conflict, proposed, voted};

#[test]
fn impossible_messages_change_no_state() {
    let huge = u64::MAX;
    let meta = snapshot_meta(
        snapshot_id(2, huge),
        Solo::leading(|b| b)
            .machine
            .describe(LogIndex(1))
            .unwrap()
            .config,
        0,
    );
    let chunk = synod_raft::SnapshotChunk {
        meta,
        offset: 0,
        chunk: Bytes::new(),
        round: synod_raft::Round(huge),
    };
    let far = |term| {
        Body::Append(synod_raft::Append {
            before: Term(0),
            entries: Entries::empty(LogIndex(huge), Stamp::of(term)),
            commit: LogIndex(huge),
            round: synod_raft::Round(huge),
        })
    };
    let bodies = [
        Body::Vote {
            pre: true,
            last: at(huge, huge),
        },
        Body::Vote {
            pre: false,
            last: at(huge, huge),
        },
        voted(true, huge, true),
        appended(huge, huge),
        conflict(huge, at(huge, huge)),
        Body::Snapshot(Box::new(chunk)),
        far(1),
        far(huge),
        append(at(0, 0), huge, 1, huge),
        Body::ReadAt {
            life: 0,
            ticket: Ticket(huge),
            index: Ok(LogIndex(huge)),
        },
        proposed(
            0,
            Ticket(huge),
            u32::MAX,
            ForwardOutcome::Accepted(LogIndex(huge)),
        ),
        Body::Propose {
            life: huge,
            first: Ticket(huge),
            commands: vec![Bytes::new(); 2],
        },
        Body::Read {
            life: huge,
            ticket: Ticket(huge),
        },
    ];
    for body in bodies {
        for term in [1, 2, huge - 1, huge] {
            for mut solo in [Solo::new(1, 3), Solo::leading(|builder| builder)] {
                solo.say(2, term, body.clone());
                solo.settle();
                assert!(
                    solo.term() <= 2,
                    "{body:?} in {term} moves the term to {}",
                    solo.term()
                );
                assert!(solo.status().last <= LogIndex(9));
                // The node still works.
                solo.wait(ms(3000));
                solo.settle();
            }
        }
    }
}

#[test]
fn entries_with_falling_terms_are_rejected() {
    let mut solo = Solo::new(1, 3);
    solo.say(2, 5, append(at(0, 0), 5, 2, 0));
    solo.settle();
    solo.say(2, 5, append(at(2, 5), 4, 1, 0));
    solo.say(2, 5, append(at(2, 5), 6, 1, 0));
    solo.settle();
    assert_eq!(solo.status().last, LogIndex(2));
    solo.machine.check();
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]
    /// Whatever peers send, and in whatever order, no node panics, and each keeps its invariants.
    #[test]
    fn random_messages_break_no_invariant(
        said in prop::collection::vec((2_u64..=4, 0_u64..6, any_body(), 0_u8..10), 0..60),
        leads in any::<bool>(),
    ) {
        let small = |b: ConfigBuilder| b.limits(LogLimits { log_bytes: 200, snapshot_chunk_bytes: 4, ..LogLimits::default() }).learners([n(4)]);
        let mut solo = if leads { Solo::leading(small) } else { Solo::with(1, 3, small) };
        for (from, term, body, then) in said {
            solo.say(from, term, body);
            match then {
                0 => solo.wait(ms(60)),
                1 => solo.wake_if_any(),
                2 => drop(solo.propose("command")),
                3 => solo.load(),
                4 => drop(solo.machine.read(solo.now, ReadLevel::Linearizable)),
                5 | 6 => solo.settle(),
                _ => {}
            }
            solo.machine.check();
        }
        solo.settle();
    }
}
