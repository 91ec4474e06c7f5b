//! Raft as a [`Machine`]: the inputs and outputs of a node.

use synod_core::machine::{
    ClusterKey, Envelope, Link, LinkId, LoadId, Output, OutputSink, Ticket, Wake, WriteId,
};
use synod_core::replicated_log::{LogCommand, LogLoad, LogLoaded, LogRecord};
use synod_core::replication::{Identified as _, StandingNode as _, drain_replica};
use synod_core::{Instant, Machine, NodeId, Rejected};

use super::{Raft, Role, timers};
use crate::{Event, Message};

impl Machine for Raft {
    type Command = LogCommand;
    type Reply = Result<Option<Ticket>, Rejected>;
    type Message = Message;
    type Record = LogRecord;
    type Load = LogLoad;
    type Loaded = LogLoaded;
    type Event = Event;

    fn call(&mut self, now: Instant, command: LogCommand) -> Self::Reply {
        command.apply_to(self, now)
    }

    fn step(&mut self, now: Instant, envelope: Envelope<Message>) {
        self.see(now);
        if self.node.replica.stopped || !self.node.replica.is_current(&envelope) {
            return self.node.replica.drop_message();
        }
        self.receive(envelope.from, envelope.message);
    }

    fn receiving(&mut self, now: Instant, peer: NodeId, link: LinkId) {
        self.see(now);
        if self.node.replica.link_to(peer) != Some(link) {
            return;
        }
        match &mut self.role {
            Role::Follower(follower) if self.node.replica.leader == Some(peer) => {
                follower.on_receiving(&mut self.node);
            }
            Role::Leader(leader) => leader.on_receiving(&self.node, peer),
            Role::Follower(_) | Role::Candidate(_) => {}
        }
    }

    fn cluster(&self) -> Option<ClusterKey> {
        self.node.replica.identity.cluster()
    }

    fn admits_other_clusters(&self) -> bool {
        self.node.is_sole_founder()
    }

    fn limit_messages(&mut self, bytes: usize) {
        self.node.replica.limits.fit_messages(bytes);
    }

    fn link(&mut self, now: Instant, peer: NodeId, link: Link) {
        self.see(now);
        let node = &mut self.node;
        let was_linked = node.replica.link_to(peer).is_some();
        node.replica.relink(peer, link);
        node.relays.remove(&peer);
        node.standing_relinked(peer, matches!(link, Link::Up(_)));
        self.wake();
        if self.node.replica.leader == Some(peer) {
            // The requests or their answers may have been lost with the old link.
            self.node.replica.abandon_forwards();
        }
        let node = &mut self.node;
        match &mut self.role {
            Role::Leader(leader) => leader.relink(node, peer, matches!(link, Link::Up(_))),
            Role::Candidate(candidate) => {
                if matches!(link, Link::Up(_)) {
                    candidate.request_from(node, peer);
                }
            }
            Role::Follower(follower) if node.replica.leader == Some(peer) => match link {
                Link::Up(_) => follower.send_profile(node),
                // A proxy may have closed the connection, so this counts no more than silence.
                Link::Down if was_linked => {}
                Link::Down => follower.on_leader_gone(node),
            },
            Role::Follower(_) => {}
        }
    }

    fn tick(&mut self, now: Instant) {
        self.see(now);
        if !self.node.replica.stopped {
            timers::on_tick(self);
        }
    }

    fn persisted(&mut self, now: Instant, write: WriteId) {
        self.see(now);
        self.node.replica.write_ended(write);
        self.run_notes();
    }

    fn loaded(&mut self, now: Instant, load: LoadId, answer: Option<LogLoaded>) {
        self.see(now);
        self.on_loaded(load, answer);
    }

    fn poll(&mut self) -> Option<Output<Message, LogRecord, Event, LogLoad>> {
        self.flushed().poll()
    }

    fn drain(&mut self, sink: &mut impl OutputSink<Self>) {
        drain_replica(self, Self::flushed, sink);
    }

    fn deadline(&self) -> Option<Wake> {
        if self.node.replica.stopped {
            return None;
        }
        let own = match &self.role {
            Role::Leader(leader) if leader.quiescence.is_reached() => None,
            Role::Leader(leader) => Some(Wake {
                at: leader.deadline(),
                why: "heartbeat or commit",
            }),
            Role::Candidate(candidate) => Some(Wake {
                at: candidate.deadline,
                why: "undecided election",
            }),
            Role::Follower(follower) => follower.campaigns_at(&self.node).map(|at| Wake {
                at,
                why: "silent leader",
            }),
        };
        let leads = matches!(self.role, Role::Leader(_));
        let own = Wake::earlier(own, timers::renewal(self));
        Wake::earlier(own, self.node.replica.deadline(leads))
    }
}
