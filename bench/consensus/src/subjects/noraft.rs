//! The `noraft` crate.

use noraft::{Action, Message, Node, NodeId, Role};

use crate::run::{Sample, run};
use crate::subject::{LEADER, Network, Subject};
use crate::work::Work;

/// A cluster of nodes with the same numbers there as here.
pub(super) struct NoRaft(Vec<Node>);

/// Nothing: the application would keep its commands by position, outside of the machine.
#[derive(Clone)]
pub(super) struct Command;

impl From<Vec<u8>> for Command {
    fn from(_: Vec<u8>) -> Self {
        Self
    }
}

impl NoRaft {
    pub(super) fn run(work: &Work) -> Sample {
        let ids = Vec::from_iter((0..work.nodes as u64).map(NodeId::new));
        let mut nodes = Vec::from_iter(ids.iter().copied().map(Node::start));
        nodes[LEADER].create_cluster(&ids);
        run(work, Self(nodes))
    }
}

impl Subject for NoRaft {
    type Command = Command;
    type Message = Message;

    fn is_elected(&self) -> bool {
        self.0[LEADER].role() == Role::Leader
    }

    fn propose(&mut self, _: Command) {
        self.0[LEADER].propose_command();
    }

    #[inline(always)]
    fn step(&mut self, at: usize, message: Message) {
        let result = self.0[at].handle_message(&message);
        result.expect("no snapshot, so none that conflicts");
    }

    /// What a node asks to be saved is saved already: its own memory is the storage.
    fn flush(&mut self, at: usize, network: &mut Network<Message>) {
        while let Some(action) = self.0[at].actions_mut().next() {
            match action {
                Action::BroadcastMessage(message) => {
                    let mut peers = (0..self.0.len()).filter(|&to| to != at);
                    let last = peers.next_back().expect("a cluster has two nodes");
                    peers.for_each(|to| network.send(to, message.clone()));
                    network.send(last, message);
                }
                Action::SendMessage(to, message) => network.send(to.get() as usize, message),
                Action::SetElectionTimeout
                | Action::SaveCurrentTerm
                | Action::SaveVotedFor
                | Action::AppendLogEntries(_) => {}
                Action::InstallSnapshot(_) => unreachable!("nothing was compacted"),
            }
        }
    }

    fn idle(&mut self) {
        self.0[LEADER].heartbeat();
    }

    fn committed(&self, node: usize) -> u64 {
        self.0[node].commit_index().get()
    }

    fn log(&self, _: usize) -> Option<Vec<Vec<u8>>> {
        None
    }
}
