//! A replica, as the primary or as a backup.

use std::collections::{BTreeMap, VecDeque};

use synod_core::machine::Ticket;
use synod_core::{Instant, NodeId};

use super::port::Port;
use super::{Body, Bug, Configuration, Event, LEASE, Message, Mode, REQUEST_TIMEOUT, Record};
use crate::operation::{Answer, Op};

#[derive(Debug, Default)]
pub(super) struct Replica {
    last_ticket: Ticket,
    /// The deadlines of the operations that this replica has taken from its clients.
    open: BTreeMap<Ticket, Instant>,
    /// The answers that wait for acknowledgements, in the order of the log.
    held: VecDeque<Held>,
    /// The member that sends its log to this backup in this epoch.
    upstream: Option<NodeId>,
    /// The latest acknowledgement of each downstream member in this epoch.
    acks: BTreeMap<NodeId, usize>,
    lease_end: Option<Instant>,
}

/// An answer that may leave once the first `log_len` entries are acknowledged.
#[derive(Debug)]
struct Held {
    log_len: usize,
    origin: NodeId,
    event: Event,
}

impl Replica {
    /// Takes the operation of a client, and passes it to the replica that must serve it.
    pub(super) fn submit(&mut self, port: &mut Port, now: Instant, op: Op) -> Ticket {
        self.last_ticket.0 += 1;
        let ticket = self.last_ticket;
        self.open.insert(ticket, now + REQUEST_TIMEOUT);
        let members = &port.configuration.members;
        let server = match (op, port.settings.mode) {
            (Op::Add(..), _) | (Op::Read(_), Mode::Synchronous) => port.primary(),
            (Op::Read(_), Mode::Asynchronous | Mode::SemiSynchronous) => port.id,
            (Op::Read(_), Mode::Chain) => members[members.len() - 1],
        };
        if server == port.id {
            self.serve(port, now, server, ticket, op);
        } else {
            port.send(server, Body::Request(ticket, op));
        }
        ticket
    }

    pub(super) fn step(&mut self, port: &mut Port, now: Instant, from: NodeId, message: Message) {
        let (configuration, body) = message;
        let is_fenced = configuration.epoch < port.configuration.epoch;
        if is_fenced && port.settings.bug != Some(Bug::NoFence) {
            return;
        }
        if configuration.epoch > port.configuration.epoch {
            self.become_part_of(port, configuration);
        }
        // Both nodes now have the same configuration, so they agree on their roles.
        match body {
            Body::Heartbeat(..) => {}
            Body::Lease(sent) => self.lease_end = Some(sent + LEASE),
            Body::Request(ticket, op) => self.serve(port, now, from, ticket, op),
            Body::Response(event) => self.respond(port, port.id, event),
            // The sender begins each epoch and each link with its whole log, without gaps.
            Body::Replicate(record) => {
                self.upstream = Some(from);
                self.replicate(port, record);
            }
            Body::Ack(log_len) => match self.upstream {
                Some(upstream) => port.send(upstream, Body::Ack(log_len)),
                None => {
                    self.acks.insert(from, log_len);
                    self.release(port);
                }
            },
        }
    }

    /// Handles a new or broken link. The peer may have missed entries, or may have restarted and
    /// use its tickets again.
    pub(super) fn link(&mut self, port: &mut Port, peer: NodeId) {
        self.held.retain(|held| held.origin != peer);
        if port.log.epoch == port.configuration.epoch && downstream(port).contains(&peer) {
            port.send(peer, Body::Replicate(Record::Log(port.log.clone())));
        }
    }

    /// Sends a heartbeat, and ends the operations whose time is over.
    pub(super) fn tick(&mut self, port: &mut Port, now: Instant) {
        let position = (port.log.epoch, port.log.entries.len());
        port.send(port.settings.master, Body::Heartbeat(now, position));
        for (ticket, _) in self.open.extract_if(.., |_, deadline| *deadline <= now) {
            let answer = None;
            port.outbox.event_after(Event { ticket, answer });
        }
    }

    /// Enters a later epoch. Its primary imposes its own log on all members, which discards the
    /// writes that the primary has not received.
    fn become_part_of(&mut self, port: &mut Port, configuration: Configuration) {
        port.write(Record::Configuration(configuration));
        self.upstream = None;
        self.acks.clear();
        self.held.clear();
        if port.primary() == port.id {
            self.replicate(port, Record::Log(port.log.clone()));
        }
    }

    /// Changes the log, and sends the change downstream. The last receiver acknowledges it.
    fn replicate(&self, port: &mut Port, record: Record) {
        port.write(record.clone());
        let members = downstream(port);
        for &member in &members {
            port.send(member, Body::Replicate(record.clone()));
        }
        if let Some(upstream) = self.upstream.filter(|_| members.is_empty()) {
            port.send(upstream, Body::Ack(port.log.entries.len()));
        }
    }

    /// Executes an operation. A read that this replica may not answer times out at its origin.
    fn serve(&mut self, port: &mut Port, now: Instant, origin: NodeId, ticket: Ticket, op: Op) {
        let answer = match op {
            Op::Read(_) if !self.may_read(port, now) => return,
            Op::Read(key) => {
                let entries = port.log.entries.iter().filter(|(of, _)| *of == key);
                Some(Answer::Items(entries.map(|(_, item)| *item).collect()))
            }
            Op::Add(key, item) => {
                self.replicate(port, Record::Entry((key, item)));
                Some(Answer::Added(item))
            }
        };
        let event = Event { ticket, answer };
        // A synchronous primary also holds reads, or it could show an entry that a failover then
        // discards. The tail of a chain has only entries that all other members have.
        if matches!(op, Op::Read(_)) && port.settings.mode != Mode::Synchronous {
            return self.respond(port, origin, event);
        }
        self.held.push_back(Held {
            log_len: port.log.entries.len(),
            origin,
            event,
        });
        self.release(port);
    }

    /// Returns whether this replica may answer a read. During its lease it is a member of every
    /// new epoch, so the synchronous modes acknowledge no write that it lacks.
    fn may_read(&self, port: &Port, now: Instant) -> bool {
        let has_lease =
            Some(now) < self.lease_end || port.settings.bug == Some(Bug::ReadWithoutLease);
        match port.settings.mode {
            Mode::Asynchronous | Mode::SemiSynchronous => true,
            Mode::Synchronous | Mode::Chain => {
                has_lease && port.log.epoch == port.configuration.epoch
            }
        }
    }

    /// Sends the held answers that the mode permits.
    fn release(&mut self, port: &mut Port) {
        let members = downstream(port);
        while let Some(held) = self.held.pop_front_if(|held| {
            let has_it = |member| self.acks.get(member) >= Some(&held.log_len);
            match port.settings.mode {
                Mode::Asynchronous => true,
                Mode::SemiSynchronous => members.iter().any(has_it),
                Mode::Synchronous | Mode::Chain => members.iter().all(has_it),
            }
        }) {
            self.respond(port, held.origin, held.event);
        }
    }

    /// Sends an answer on its way to the client, once this replica's own log is durable.
    fn respond(&mut self, port: &mut Port, origin: NodeId, event: Event) {
        if origin != port.id {
            port.send(origin, Body::Response(event));
        } else if self.open.remove(&event.ticket).is_some() {
            port.outbox.event_after(event);
        }
    }
}

/// Returns the members that receive the log from this replica.
fn downstream(port: &Port) -> Vec<NodeId> {
    let members = port.configuration.members.iter().copied();
    let later = members.skip_while(|id| *id != port.id).skip(1);
    if port.settings.mode == Mode::Chain {
        later.take(1).collect()
    } else {
        later.filter(|_| port.primary() == port.id).collect()
    }
}
