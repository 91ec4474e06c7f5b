//! The durable state and the links of a node, which both roles use.

use std::collections::BTreeMap;
use std::convert::Infallible;

use synod_core::NodeId;
use synod_core::machine::{Envelope, LinkId, Outbox};

use super::{Body, Bug, Configuration, Event, Log, Message, Record, Settings};

#[derive(Debug)]
pub(super) struct Port {
    pub(super) id: NodeId,
    pub(super) settings: Settings,
    pub(super) configuration: Configuration,
    pub(super) log: Log,
    pub(super) links: BTreeMap<NodeId, LinkId>,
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
        let configuration = self.configuration.clone();
        let envelope = Envelope {
            from: self.id,
            to,
            link,
            message: (configuration, body),
        };
        match self.settings.bug {
            Some(Bug::AckBeforeDurable) if is_ack => self.outbox.send_now(envelope),
            _ => self.outbox.send_after(envelope),
        }
    }
}
