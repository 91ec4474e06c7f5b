//! TiKV's `raft` crate.

#[cfg(not(any(feature = "raft-prost", feature = "raft-rust-protobuf")))]
compile_error!("the raft crate needs a codec: enable the feature raft-prost or raft-rust-protobuf");
#[cfg(all(feature = "raft-prost", feature = "raft-rust-protobuf"))]
compile_error!(
    "the raft crate has one codec at a time: enable raft-rust-protobuf with --no-default-features"
);

use protobuf::Message as _;
use raft::eraftpb::Message;
use raft::{Config, RawNode, StateRole};
use slog::{Discard, Logger, o};

use super::raft_storage::VecStorage;
use crate::run::{Sample, run};
use crate::subject::{LEADER, Network, Scale, Subject};
use crate::work::Work;

/// A departure from the crate's defaults.
type Setting = fn(&mut Config);

/// Appends to a message that has not left yet instead of sending another.
pub(super) const BATCH: Setting = |config| config.batch_append = true;
/// Followers learn a commit with the next append or heartbeat, not by a broadcast.
pub(super) const SKIP: Setting = |config| config.skip_bcast_commit = true;
/// Larger messages than the default of one entry, as TiKV itself sets it.
pub(super) const LARGE: Setting = |config| config.max_size_per_msg = 1 << 20;

/// A cluster of `RawNode`s; node `i` here has id `i + 1` there.
pub(super) struct Tikv {
    nodes: Vec<RawNode<VecStorage>>,
    /// Entries that each node's application was handed as committed.
    applied: Vec<usize>,
}

impl Tikv {
    pub(super) fn run(work: &Work, settings: &[Setting]) -> Sample {
        let voters = Vec::from_iter(1..=work.nodes as u64);
        let logger = Logger::root(Discard, o!());
        let mut nodes = Vec::from_iter(voters.iter().map(|&id| {
            let mut config = Config::new(id);
            settings.iter().for_each(|set| set(&mut config));
            RawNode::new(&config, VecStorage::new(voters.clone()), &logger).expect("valid settings")
        }));

        nodes[LEADER].campaign().expect("a follower may campaign");
        let applied = vec![0; work.nodes];
        run(work, Self { nodes, applied })
    }
}

impl Subject for Tikv {
    type Command = Vec<u8>;
    type Message = Message;

    const SCALE: Option<Scale<Message>> = Some(|message, _| message.compute_size() as usize);

    fn is_elected(&self) -> bool {
        self.nodes[LEADER].raft.state == StateRole::Leader
    }

    fn propose(&mut self, command: Vec<u8>) {
        let result = self.nodes[LEADER].propose(vec![], command);
        result.expect("the leader takes proposals");
    }

    #[inline(always)]
    fn step(&mut self, at: usize, message: Message) {
        self.nodes[at].step(message).expect("a message of a peer");
    }

    /// Does everything that the crate's `Ready` asks for, in the order that its documentation asks for.
    fn flush(&mut self, at: usize, network: &mut Network<Message>) {
        let node = &mut self.nodes[at];
        if !node.has_ready() {
            return;
        }
        let mut send = |messages: Vec<Message>| {
            for message in messages {
                network.send(message.to as usize - 1, message);
            }
        };

        let mut ready = node.ready();
        send(ready.take_messages());
        self.applied[at] += ready.take_committed_entries().len();
        node.mut_store().save(&mut ready);
        send(ready.take_persisted_messages());

        let mut light = node.advance(ready);
        send(light.take_messages());
        self.applied[at] += light.take_committed_entries().len();
        node.advance_apply();
    }

    fn idle(&mut self) {
        // Followers hear from the leader long before their own timers matter, so only its clock moves.
        while !self.nodes[LEADER].has_ready() {
            self.nodes[LEADER].tick();
        }
    }

    fn committed(&self, node: usize) -> u64 {
        self.nodes[node].raft.raft_log.committed
    }

    fn log(&self, node: usize) -> Option<Vec<Vec<u8>>> {
        let log = &self.nodes[node].raft.raft_log;
        assert_eq!(self.applied[node] as u64, log.applied, "entries handed out");

        // The first entry is the empty one of the leader's term.
        let commands = &log.store.entries[1..log.committed as usize];
        Some(commands.iter().map(|entry| entry.data.to_vec()).collect())
    }
}
