//! Explores a transfer of the leadership completely. No node wins an election in these searches, so
//! only a nomination leads to a second epoch.

use synod_core::{NodeId, Role};
use synod_testkit::explore::Setup as _;

use super::model::{State, all_states};
use super::setups::{Budget, LED, Setup};

/// The leader has proposed an entry, and is asked to transfer the leadership to node 2.
const SCRIPT: &str = "
    1 stands
    2 follows:1
    3 follows:1
    flow 1 2 3
    1 proposes
    1 transfers:2";

#[test]
fn a_nominated_successor_leads_and_no_rule_is_broken() {
    const NONE: Budget = Budget::NONE;
    for (name, budget) in [
        ("transfer, crash", Budget { crashes: 1, ..NONE }),
        ("transfer, broken link", Budget { breaks: 1, ..NONE }),
        ("transfer, slow write", Budget { slows: 1, ..NONE }),
        // The transfer times out at a heartbeat, and the leader accepts proposals again.
        (
            "transfer, time-out",
            Budget {
                beats: 1,
                commands: 1,
                ..NONE
            },
        ),
    ] {
        let setup = Setup {
            name,
            script: SCRIPT,
            budget,
            // A vote has no session: one that changes nothing now may have an effect later.
            drops_idle_messages: false,
            ..LED
        };
        let (mut world, start) = setup.start(None);
        let states = all_states(&mut world, &start);
        println!("{name}: {} states", states.len());
        let is_complete = |state: &State| {
            let scene = world.scene(state);
            scene.view(1).role == Role::Leader
                && scene.views().all(|view| view.leader == Some(NodeId(2)))
                && scene.nodes().all(|node| node.app.applied > 0)
        };
        assert!(states.iter().any(is_complete), "{name}");
    }
}
