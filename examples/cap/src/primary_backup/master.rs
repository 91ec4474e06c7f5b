//! The configuration master. It removes silent members, adds replicas that return, and replaces
//! the primary. It knows only the heartbeats that reach it.

use std::collections::BTreeMap;

use synod_core::{Instant, NodeId};

use super::port::Port;
use super::{Body, Bug, Epoch, FAILURE_TIMEOUT, Message, Position, Record};

#[derive(Debug)]
pub(super) struct Master {
    started: Instant,
    /// The arrival and the content of the latest heartbeat of each live replica.
    live: BTreeMap<NodeId, (Instant, Position)>,
}

impl Master {
    pub(super) const fn new(started: Instant) -> Self {
        let live = BTreeMap::new();
        Self { started, live }
    }

    /// Answers a heartbeat of any epoch. The answer tells a removed replica the current one.
    pub(super) fn step(&mut self, port: &mut Port, now: Instant, from: NodeId, message: Message) {
        if let (_, Body::Heartbeat(sent, position)) = message {
            self.live.insert(from, (now, position));
            port.send(from, Body::Lease(sent));
        }
    }

    /// Begins a new epoch if the live replicas differ from the members.
    pub(super) fn reconfigure(&mut self, port: &mut Port, now: Instant) {
        // The leases that the master granted before a restart must end first.
        if now < self.started + FAILURE_TIMEOUT {
            return;
        }
        self.live
            .retain(|_, (heard, _)| now < *heard + FAILURE_TIMEOUT);
        let Some(primary) = self.choose_primary(port) else {
            return;
        };
        let mut next = port.configuration.clone();
        next.epoch = Epoch(next.epoch.0 + 1);
        next.members.retain(|id| self.live.contains_key(id));
        next.members.sort_by_key(|id| *id != primary);
        for &id in self.live.keys() {
            if !next.members.contains(&id) {
                next.members.push(id);
                next.joined.insert(id, next.epoch);
            }
        }
        if next.members != port.configuration.members {
            port.write(Record::Configuration(next));
        }
    }

    /// Returns the primary if it is live, and else the live member with the latest log. A member
    /// that has not received a log since it joined may lack acknowledged writes. If only such
    /// members are live, the cluster stays without a primary.
    fn choose_primary(&self, port: &Port) -> Option<NodeId> {
        let members = &port.configuration.members;
        let joined = &port.configuration.joined;
        let is_planted = port.settings.bug == Some(Bug::PromoteNewMember);
        let candidates = self.live.iter().filter(|(id, (_, (log_epoch, _)))| {
            members.contains(id) && (joined.get(id) <= Some(log_epoch) || is_planted)
        });
        let latest = candidates.max_by_key(|(_, (_, position))| position);
        let live_primary = self.live.get_key_value(&port.primary());
        live_primary.or(latest).map(|(id, _)| *id)
    }
}
