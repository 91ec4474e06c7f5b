//! A cluster as a space: its nodes, a network, and the history that the invariants need.

use core::hash::Hash;

use synod_core::machine::Envelope;

use super::driver::{Host, Message, NodeOf};
use super::network::Network;
use super::nodes::{Action, Input, MAX_NODES, Nodes, Packet};
use super::search::{Fingerprints, Space, Transition};
use super::table::Table;
use crate::invariant::Violation;

/// A protocol with the bounds of its exploration, and its invariants.
pub trait Model: Host {
    /// The network that the protocol must tolerate.
    type Network: Network;
    /// The facts of the past that no node shows any more, and the numbers of inputs that may still
    /// occur. These numbers make the space finite.
    type History: Clone + Eq + Hash;

    /// Adds the possible triggers at a node to `out`.
    fn triggers(&self, scene: &Scene<'_, Self>, place: usize, out: &mut Vec<Self::Trigger>);

    /// Returns the number of crash points that the search tries in a step: after 0 records, after
    /// 1, and so on. Returns 0 if no node may crash any more.
    fn crash_points(&self, history: &Self::History) -> usize;

    /// Returns whether a node may crash during this input, and not only between inputs.
    fn may_crash_in(&self, _input: Input<Self::Trigger>) -> bool {
        true
    }

    /// Returns whether a link between two running nodes may break.
    fn may_break(&self, _history: &Self::History) -> bool {
        false
    }

    /// Returns whether a message may arrive in this state.
    fn may_arrive(&self, _scene: &Scene<'_, Self>, _packet: Packet) -> bool {
        true
    }

    /// Returns whether an action is a step even if it changes neither the node nor the network.
    fn counts(&self, action: Action<Self::Trigger>) -> bool {
        action.is_crash() || matches!(action.input, Input::Break(_))
    }

    /// Adds a step to the history, and checks the invariants.
    fn judge(
        &self,
        history: &mut Self::History,
        change: &Change<'_, Self>,
    ) -> Result<(), Violation>;
}

/// A state of a [`World`]. The numbers refer to its tables.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct State<N> {
    /// The number of the node at each place.
    pub nodes: [u32; MAX_NODES],
    /// The messages in flight.
    pub network: N,
    /// The number of the history.
    pub history: u32,
}

/// The space of a [`Model`].
pub struct World<M: Model> {
    /// The nodes and messages, and the model as their host.
    pub nodes: Nodes<M>,
    /// The histories.
    pub histories: Table<M::History>,
    /// Whether a message at the head of an ordered link is removed at once if it would change
    /// nothing. This hides no state if the message would not change its receiver later either.
    pub drops_idle_messages: bool,
    /// Whether transitions report no violations, so that a test of progress can continue beyond
    /// the violations of a planted bug.
    pub ignores_violations: bool,
}

impl<M: Model> World<M> {
    /// Creates the space, and the state in which all nodes have just started for the first time.
    pub fn new(model: M, history: M::History) -> (Self, State<M::Network>) {
        let mut world = Self {
            nodes: Nodes::new(model),
            histories: Table::default(),
            drops_idle_messages: false,
            ignores_violations: false,
        };
        let (nodes, packets) = world.nodes.found();
        let state = State {
            nodes,
            network: Network::new(packets),
            history: world.histories.number(history),
        };
        (world, state)
    }

    /// Takes a step of a script, which must violate no invariant. Returns whether it was a step:
    /// an action that changes nothing or exceeds the bounds is not.
    #[track_caller]
    pub fn play(&mut self, state: &mut State<M::Network>, action: Action<M::Trigger>) -> bool {
        let Some(transition) = self.act(state, action) else {
            return false;
        };
        if let Some(violation) = transition.violation {
            panic!("{}: {violation}", self.nodes.describe(action));
        }
        *state = transition.state;
        true
    }

    /// Returns the content of a state.
    pub fn scene<'a>(&'a self, state: &'a State<M::Network>) -> Scene<'a, M> {
        Scene {
            tables: &self.nodes,
            state,
            history: &self.histories[state.history],
        }
    }

    fn actions(&self, state: &State<M::Network>) -> Vec<Action<M::Trigger>> {
        let model = &self.nodes.host;
        let scene = self.scene(state);
        let crash_points = 0..model.crash_points(scene.history);
        let mut actions = Vec::new();
        let add = |actions: &mut Vec<_>, action: Action<M::Trigger>| {
            actions.push(action);
            if model.may_crash_in(action.input) {
                actions.extend(crash_points.clone().map(|kept| action.torn(kept)));
            }
        };
        for arrival in state.network.arrivals() {
            match arrival.input {
                Input::Message(packet) if !model.may_arrive(&scene, packet) => {}
                _ => add(&mut actions, arrival),
            }
        }
        let count = self.nodes.ids.len();
        let mut triggers = Vec::new();
        for place in 0..count {
            model.triggers(&scene, place, &mut triggers);
            for trigger in triggers.drain(..) {
                add(&mut actions, Action::trigger(place, trigger));
            }
            if model.may_break(scene.history) {
                let breaks = (place + 1..count).map(Input::Break);
                actions.extend(breaks.map(|input| Action::new(place, input)));
            }
            actions.extend(crash_points.clone().map(|kept| Action::crash(place, kept)));
        }
        actions
    }

    fn act(
        &mut self,
        state: &State<M::Network>,
        action: Action<M::Trigger>,
    ) -> Option<Transition<Self>> {
        let before = state.nodes[action.place];
        let step = self.nodes.step(before, action)?;
        let network = state.network.after(action, &step, self.nodes.ids.len());
        let is_quiet = step.node == before && step.is_unremarkable() && network.is_none();
        if is_quiet && !self.nodes.host.counts(action) {
            return None;
        }
        let sent = if network.is_some() { &*step.sent } else { &[] };
        let mut next = State {
            network: network.unwrap_or_else(|| state.network.clone()),
            ..*state
        };
        next.nodes[action.place] = step.node;
        if self.drops_idle_messages {
            next.network
                .drop_idle(|packet| self.is_idle(next.nodes[packet.to()], packet));
        }
        let mut history = self.histories[state.history].clone();
        let change = Change {
            action,
            before: self.scene(state),
            after: self.scene(&next),
            sent,
            effects: &step.effects,
        };
        let judged = self.nodes.host.judge(&mut history, &change).err();
        next.history = self.histories.number(history);
        let violation = step.violation.clone().or(judged);
        Some(Transition {
            label: action,
            state: next,
            violation: violation.filter(|_| !self.ignores_violations),
        })
    }

    fn is_idle(&mut self, node: u32, packet: Packet) -> bool {
        let step = self.nodes.step(node, Action::deliver(packet));
        step.is_some_and(|step| step.node == node && step.sent.is_empty() && step.is_unremarkable())
    }
}

impl<M: Model> Space for World<M> {
    type State = State<M::Network>;
    type Label = Action<M::Trigger>;
    type Visited = Fingerprints;

    fn successors(&mut self, state: &Self::State, out: &mut Vec<Transition<Self>>) {
        let actions = self.actions(state).into_iter();
        out.extend(actions.filter_map(|action| self.act(state, action)));
    }

    fn describe(&self, transition: &Transition<Self>) -> String {
        self.nodes.describe(transition.label)
    }
}

/// The content of a state.
pub struct Scene<'a, M: Model> {
    tables: &'a Nodes<M>,
    /// The state.
    pub state: &'a State<M::Network>,
    /// Its history.
    pub history: &'a M::History,
}

impl<'a, M: Model> Scene<'a, M> {
    /// Returns the node at a place.
    pub fn node(&self, place: usize) -> &'a NodeOf<M> {
        self.tables.node(self.state.nodes[place])
    }

    /// Returns the view of the node at a place.
    pub fn view(&self, place: usize) -> &'a M::View {
        self.tables.view(self.state.nodes[place])
    }

    /// Returns all nodes.
    pub fn nodes(&self) -> impl Iterator<Item = &'a NodeOf<M>> {
        (0..self.tables.ids.len()).map(|place| self.node(place))
    }

    /// Returns the views of all nodes.
    pub fn views(&self) -> impl Iterator<Item = &'a M::View> {
        (0..self.tables.ids.len()).map(|place| self.view(place))
    }

    /// Returns the message in a packet.
    pub fn envelope(&self, packet: Packet) -> &'a Envelope<Message<M>> {
        self.tables.envelope(packet)
    }
}

/// A step of the cluster, for [`Model::judge`].
pub struct Change<'a, M: Model> {
    /// The cause of the step.
    pub action: Action<M::Trigger>,
    /// The state before the step.
    pub before: Scene<'a, M>,
    /// The state after the step, still with the history from before it.
    pub after: Scene<'a, M>,
    /// The messages of the step. The list is empty if the network is unchanged.
    pub sent: &'a [Packet],
    /// The effects of the step.
    pub effects: &'a [M::Effect],
}
