//! Explores a transfer of the leadership completely. No node wins an election in these searches, so
//! only a nomination leads to a second epoch.

use synod_core::{NodeId, Role};
use synod_testkit::explore::{Script, Setup as _};

use super::model::{State, all_states};
use super::setups::{NONE, PROPOSED, Setup};

/// The leader has proposed an entry, and is asked to transfer the leadership to node 2.
const SCRIPT: Script = PROPOSED.script.then(&["1 transfers:2"]);

#[test]
fn a_nominated_successor_leads_and_no_rule_is_broken() {
    for (name, budget) in [
        ("transfer, crash", NONE.crashes(1)),
        ("transfer, broken link", NONE.breaks(1)),
        ("transfer, slow write", NONE.slows(1)),
        // The transfer times out at a heartbeat, and the leader accepts proposals again.
        ("transfer, time-out", NONE.beats(1).commands(1)),
    ] {
        let setup = Setup {
            name,
            script: SCRIPT,
            budget,
            // A vote has no session: one that changes nothing now may have an effect later.
            drops_idle_messages: false,
            ..PROPOSED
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
