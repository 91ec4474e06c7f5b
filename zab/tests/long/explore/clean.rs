//! Explores the machine without planted bugs, which must violate no invariant.

use std::collections::HashSet;

use synod_testkit::explore::{NodeOf, Setup as _, assert_safe};

use super::member::Ensemble;
use super::model::{all_states, picture};
use super::setups::{BIRTH, DIVERGENT, LED, NONE, Setup, TWO_LEADERS};

#[test]
fn no_rule_is_broken() {
    assert_safe(&Setup::ALL, 100_000);
}

/// The scripts must lead to the states that the names of the setups describe.
#[test]
fn starts_are_what_they_are_called() {
    let mut seen = String::new();
    for setup in Setup::ALL {
        let (world, state) = setup.start(None);
        let nodes = picture(&world.scene(&state));
        let under_way = state.network.in_flight();
        seen += &format!("{}: {nodes}; {under_way}\n", setup.name);
    }
    println!("{seen}");
    assert_eq!(seen.trim_end(), STARTS.trim());
}

/// The state of each node, and the number of messages in flight. Command 255 stands for a change of
/// the voters, and 0 for the blank that tells followers that the change is in force.
const STARTS: &str = "
birth: looking E0/0 []; looking E0/0 []; looking E0/0 []; 0
birth, hasty: looking E0/0 []; looking E0/0 []; looking E0/0 []; 0
elected: leading E0/0 []; following E0/0 []; following E0/0 []; 2
led: leading E1/1 []; following E1/1 []; following E1/1 []; 0
proposed: leading E1/1 [|1/1]; following E1/1 []; following E1/1 []; 2
joining: leading E1/1 [|1/1]; following E1/1 []; following E0/0 []; 2
ahead: looking E1/1 [|1/1]; looking E1/1 []; looking E1/1 []; 0
behind: looking E1/1 [|1/1]; looking E1/1 [|1/1]; looking E1/1 []; 0
two leaders: leading E1/1 [|1/1]; leading E2/2 [2/2]; following E2/2 [|2/2]; 2
divergent: following E1/1 [|1/1 1/2]; leading E2/2 [2/3]; following E2/2 [|2/3]; 1
compacted: leading E1/1 [1/1 1/2]; following E1/1 [1/1 |1/2]; following E0/0 []; 1
replaced: following E1/1 [|1/1 1/2]; leading E2/2 [2/3]; following E2/2 [|2/3]; 1
short epochs: leading E1/1 []; following E1/1 []; following E1/1 []; 0
three become one: leading E1/1 []; following E1/1 []; following E1/1 []; 0
without the leader: leading E1/1 []; following E1/1 []; following E1/1 []; 0
one becomes three: leading E1/1 [1/255 1/0 1/1]; following E1/1 [1/255 1/0]; following E1/1 []; 5
forwarding: leading E1/1 []; following E1/1 []; following E1/1 []; 0
observed: leading E1/1 []; following E1/1 []; looking E0/0 []; following E1/1 []; 0
";

/// Returns all distinct states of the nodes, and the number of states of the cluster.
fn looks(mut setup: Setup, drops_idle_messages: bool) -> (HashSet<NodeOf<Ensemble>>, usize) {
    setup.drops_idle_messages = drops_idle_messages;
    let (mut world, start) = setup.start(None);
    let states = all_states(&mut world, &start);
    let numbers: HashSet<u32> = states.iter().flat_map(|state| state.nodes).collect();
    let nodes = numbers.iter().map(|it| world.nodes.node(*it).clone());
    (nodes.collect(), states.len())
}

/// The removal of messages that change nothing must not hide states: the nodes reach the same
/// states with and without it.
#[test]
fn what_is_taken_off_the_links_does_nothing() {
    let crash = NONE.crashes(1).stands(1);
    let ask = crash.commands(1);
    let part = NONE.breaks(1).stands(1).beats(1);
    for (setup, budget) in [
        (BIRTH, BIRTH.budget),
        (LED, crash),
        (LED, ask),
        (LED, part),
        (TWO_LEADERS, crash),
        (DIVERGENT, crash),
    ] {
        let setup = Setup { budget, ..setup };
        let ((few, reduced), (all, whole)) = (looks(setup, true), looks(setup, false));
        println!("{}: {reduced} states of {whole}", setup.name);
        let (less, more) = (all.difference(&few).count(), few.difference(&all).count());
        assert_eq!((less, more), (0, 0), "{}: of {}", setup.name, all.len());
    }
}
