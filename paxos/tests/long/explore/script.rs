//! Scripts, which lead to states that are too deep for a search from the beginning.

use synod_core::NodeId;
use synod_testkit::explore::{Action, Message, Model, Packet, Script, Unordered, World};

pub(super) type State = synod_testkit::explore::State<Unordered>;

/// The words of a model in scripts.
pub(super) trait Words: Model<Network = Unordered> {
    /// Whether `kind` and `ballot` mean this message.
    fn is_called(message: &Message<Self>, kind: &str, ballot: &str) -> bool;

    /// Returns the trigger that `word` means.
    fn parse(&self, word: &str, history: &Self::History) -> Self::Trigger;
}

/// Plays a script. Each step must change the state.
pub(super) fn play<M: Words>(world: &mut World<M>, state: &mut State, script: Script) {
    for line in script.steps() {
        let action = parse(world, state, line);
        assert!(world.play(state, action), "nothing changes: {line}");
    }
}

/// Returns the action on a line.
///
/// `11 proposes` is a trigger at node 11. `1 prepare 2.11` delivers that message of that ballot to
/// node 1, and `12 promise 2.12 3` the one from node 3. A dash means any ballot or none. `newest`
/// selects the last of several matching messages. With `torn 0` at the end, the node crashes during
/// the step and no record of its write is durable.
pub(super) fn parse<M: Words>(world: &World<M>, state: &State, line: &str) -> Action<M::Trigger> {
    if let Some((line, kept)) = line.split_once(" torn ") {
        return parse(world, state, line).torn(kept.trim().parse().unwrap());
    }
    let place = |word: &str| world.nodes.place(NodeId(word.parse().unwrap()));
    match Vec::from_iter(line.split_whitespace())[..] {
        [node, word] => {
            let trigger = world
                .nodes
                .host
                .parse(word, &world.histories[state.history]);
            Action::trigger(place(node), trigger)
        }
        [node, kind, ballot, ref rest @ ..] => {
            let from = rest.iter().find(|word| **word != "newest");
            let fits = |packet: &&Packet| {
                packet.to() == place(node)
                    && from.is_none_or(|from| packet.from() == place(from))
                    && M::is_called(&world.nodes.envelope(**packet).message, kind, ballot)
            };
            match Vec::from_iter(state.network.packets().iter().filter(fits))[..] {
                [packet] => Action::deliver(*packet),
                [.., packet] if rest.contains(&"newest") => Action::deliver(*packet),
                ref found => panic!("{line}: {found:?}"),
            }
        }
        _ => panic!("{line} is not known"),
    }
}
