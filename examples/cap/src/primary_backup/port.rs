//! The durable state and the links of a node, which both roles use.

use std::collections::BTreeMap;
use std::convert::Infallible;

use synod_core::NodeId;
use synod_core::machine::{Envelope, LinkId, Outbox};

use super::{Body, Bug, Configuration, Event, Log, Message, Mode, Record, Settings};

#[derive(Debug)]
pub(super) struct Port {
    pub(super) id: NodeId,
    pub(super) settings: Settings,
    pub(super) configuration: Configuration,
    pub(super) log: Log,
    pub(super) links: BTreeMap<NodeId, LinkId>,
    /// The changes that an asynchronous primary sends at the next heartbeat, and at the one after.
    pub(super) lagging: [Vec<Envelope<Message>>; 2],
    pub(super) outbox: Outbox<Message, Record, Event, Infallible, Infallible>,
}

impl Port {
    /// Changes the state in memory and on the disk.
    pub(super) fn write(&mut self, record: Record) {
        self.outbox.write(record.clone());
        self.apply(record);
    }

    /// Changes the state in memory.
    pub(super) fn apply(&mut self, record: Record) {
        match record {
            Record::Configuration(configuration) => self.configuration = configuration,
            Record::Log(log) => self.log = log,
            Record::Entry(entry) => self.log.entries.push(entry),
        }
        // The log of a primary defines its epoch.
        if self.primary() == self.id {
            self.log.epoch = self.configuration.epoch;
        }
    }

    pub(super) fn primary(&self) -> NodeId {
        self.configuration.members[0]
    }

    /// Sends a message once all earlier writes are durable, if the link is up.
    pub(super) fn send(&mut self, to: NodeId, body: Body) {
        let Some(&link) = self.links.get(&to) else {
            return;
        };
        let is_ack = matches!(body, Body::Ack(_));
        let is_change = matches!(body, Body::Replicate(_));
        let configuration = self.configuration.clone();
        let envelope = Envelope {
            from: self.id,
            to,
            link,
            message: (configuration, body),
        };
        match self.settings.bug {
            Some(Bug::AckBeforeDurable) if is_ack => self.outbox.send_now(envelope),
            _ if is_change && self.settings.mode == Mode::Asynchronous => {
                self.lagging[1].push(envelope)
            }
            _ => self.outbox.send_after(envelope),
        }
    }

    /// Sends the changes that have waited for a whole interval between two heartbeats.
    pub(super) fn send_lagging(&mut self) {
        for envelope in self.lagging[0].drain(..) {
            self.outbox.send_after(envelope);
        }
        self.lagging.swap(0, 1);
    }

    /// Drops the messages for an earlier link to `peer`.
    pub(super) fn purge(&mut self, peer: NodeId) {
        self.outbox.purge(peer);
        for envelopes in &mut self.lagging {
            envelopes.retain(|envelope| envelope.to != peer);
        }
    }
}
