//! Requests that a follower forwards to its leader, and the leader's answers. For authors of
//! replicated logs.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem;

use bytes::Bytes;

use crate::machine::{Ghost, Instant, LogIndex, Ticket, TicketRange};
use crate::replicated_log::{Entry, Refusal};

/// The proposals and reads of a follower that wait to be sent to its leader, or for its answer
/// (Raft §8, dissertation §6.4).
///
/// A log adds a command with [`propose`](Self::propose), after [`fits`](Self::fits), and a read
/// with [`read`](Self::read). It sends the messages that [`next`](Self::next) returns, and passes
/// the leader's answers to [`proposed`](Self::proposed) and [`read_at`](Self::read_at). It tells
/// the application about requests that have [expired](Self::expire). The queue has one leader at a
/// time: after a change of the leader or the loss of its link, the log calls
/// [`give_up`](Self::give_up) before it adds anything.
///
/// ```
/// use synod_core::Instant;
/// use synod_core::machine::{Ticket, TicketRange};
/// use synod_core::replication::{AbandonedForward, Forward, ForwardQueue};
///
/// let (mut forwards, until) = (ForwardQueue::default(), Instant::from_millis(500));
/// forwards.propose(Ticket(1), "a".into());
/// forwards.propose(Ticket(2), "b".into());
/// let commands = vec!["a".into(), "b".into()];
/// let sent = forwards.next(until, 1 << 20);
/// assert_eq!(sent, Some(Forward::Propose { first: Ticket(1), commands }));
///
/// let both = TicketRange { first: Ticket(1), count: 2 };
/// assert_eq!(forwards.expire(until), Some(AbandonedForward::Unanswered(both)));
/// assert!(!forwards.proposed(both), "an answer that comes later is ignored");
/// ```
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ForwardQueue {
    /// The commands for the next message. The first one has the ticket `first`.
    commands: VecDeque<Bytes>,
    first: Ghost<Ticket>,
    /// The size of the commands that wait to be sent or for an answer, in bytes.
    bytes: usize,
    /// The reads that wait to be sent. One message to the leader serves consecutive tickets. A read
    /// at another level takes a ticket in between; it is answered without the leader.
    reads: VecDeque<Group>,
    /// The messages that are sent and not answered, in the order of their time-outs.
    sent: VecDeque<Sent>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Group {
    first: Ghost<Ticket>,
    count: u32,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Sent {
    kind: Kind,
    group: Group,
    bytes: usize,
    until: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Kind {
    Proposals,
    Read,
}

/// A message to the leader. It may be sent before any write, since it depends on no record of the
/// follower.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Forward {
    /// Commands to propose. The answer has the first ticket, the number of commands and the
    /// [`ForwardOutcome`].
    Propose {
        /// The ticket of the first command. Each further command has the next ticket.
        first: Ticket,
        /// The commands; there is at least one.
        commands: Vec<Bytes>,
    },
    /// Asks from which index on reads may be answered. One message may serve several reads of the
    /// follower. The answer has the ticket, and the index or a [`ForwardRefusal`].
    Read {
        /// The ticket that the answer must name.
        ticket: Ticket,
    },
}

/// Requests that will not be answered.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum AbandonedForward {
    /// These proposals were never sent, so they will not be committed.
    Unsent(TicketRange),
    /// These proposals were sent, and their outcome is unknown.
    Unanswered(TicketRange),
    /// These reads had no effect, whether they were sent or not, and may be tried again.
    Reads(TicketRange),
}

impl ForwardQueue {
    // Requests that wait to be sent.

    /// Returns the size of the commands that wait to be sent or for an answer, in bytes.
    #[inline]
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether the queue may take this command without exceeding `limit`, in bytes of
    /// [`Entry::weight`]. An empty queue takes any command. Otherwise a command longer than the
    /// limit could never be sent.
    #[inline]
    #[must_use]
    pub fn fits(&self, command: &Bytes, limit: usize) -> bool {
        self.bytes == 0 || self.bytes + weigh(command) <= limit
    }

    /// Adds a command. If other commands wait to be sent, its ticket must follow the last of
    /// theirs.
    #[inline]
    pub fn propose(&mut self, ticket: Ticket, command: Bytes) {
        if self.commands.is_empty() {
            self.first = Ghost(ticket);
        }
        debug_assert_eq!(
            ticket.0,
            self.first.0.0 + self.commands.len() as u64,
            "one message carries the tickets of its commands as a row"
        );
        self.bytes += weigh(&command);
        self.commands.push_back(command);
    }

    /// Adds a read.
    #[inline]
    pub fn read(&mut self, ticket: Ticket) {
        match self.reads.back_mut() {
            Some(group) if group.tickets().end() == ticket => group.count += 1,
            _ => self.reads.push_back(Group {
                first: Ghost(ticket),
                count: 1,
            }),
        }
    }

    /// Returns whether any request waits to be sent.
    #[inline]
    #[must_use]
    pub fn is_gathering(&self) -> bool {
        !self.commands.is_empty() || !self.reads.is_empty()
    }

    // Messages to the leader.

    /// Returns the next message to the leader. Commands come first, at most `limit` bytes of
    /// [`Entry::weight`] but at least one, and then reads. The message expires at `until`.
    pub fn next(&mut self, until: Instant, limit: usize) -> Option<Forward> {
        if self.commands.is_empty() {
            let group = self.reads.pop_front()?;
            self.sent.push_back(Sent {
                kind: Kind::Read,
                group,
                bytes: 0,
                until,
            });
            return Some(Forward::Read {
                ticket: *group.first,
            });
        }
        let (first, mut bytes) = (self.first, 0);
        let fitting = self.commands.iter().take_while(|command| {
            let fits = bytes == 0 || bytes + weigh(command) <= limit;
            if fits {
                bytes += weigh(command);
            }
            fits
        });
        let len = fitting.count();
        let commands: Vec<Bytes> = if len == self.commands.len() {
            mem::take(&mut self.commands).into()
        } else {
            self.commands.drain(..len).collect()
        };
        let count = u32::try_from(len).unwrap_or(u32::MAX);
        self.first.0.0 += u64::from(count);
        self.sent.push_back(Sent {
            kind: Kind::Proposals,
            group: Group { first, count },
            bytes,
            until,
        });
        Some(Forward::Propose {
            first: *first,
            commands,
        })
    }

    // Answers of the leader.

    /// Handles the answer to proposals. Returns whether they were waiting for it. An answer with
    /// another number of commands than the message is ignored.
    pub fn proposed(&mut self, tickets: TicketRange) -> bool {
        self.take(Kind::Proposals, tickets.first, Some(tickets.count))
            .is_some()
    }

    /// Handles the answer to a read. Returns the reads that were waiting for it.
    pub fn read_at(&mut self, ticket: Ticket) -> Option<TicketRange> {
        self.take(Kind::Read, ticket, None)
    }

    fn take(&mut self, kind: Kind, first: Ticket, count: Option<u32>) -> Option<TicketRange> {
        let is = |sent: &Sent| {
            sent.kind == kind
                && sent.group.first.0 == first
                && count.is_none_or(|count| count == sent.group.count)
        };
        let sent = self.sent.remove(self.sent.iter().position(is)?)?;
        self.bytes -= sent.bytes;
        Some(sent.group.tickets())
    }

    /// Removes a message that was not answered in time.
    pub fn expire(&mut self, now: Instant) -> Option<AbandonedForward> {
        self.sent.front().filter(|sent| sent.until <= now)?;
        let sent = self.sent.pop_front()?;
        self.bytes -= sent.bytes;
        Some(sent.abandon())
    }

    /// Lets the messages that are sent expire at `until`, or earlier.
    #[cold]
    pub(super) fn expire_by(&mut self, until: Instant) {
        for sent in &mut self.sent {
            sent.until = sent.until.min(until);
        }
    }

    /// Returns when [`expire`](Self::expire) must be called.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        self.sent.front().map(|sent| sent.until)
    }

    /// Removes all requests, because the leader has changed or cannot be reached.
    pub fn give_up(&mut self) -> Vec<AbandonedForward> {
        let mut abandoned = Vec::new();
        if !self.commands.is_empty() {
            abandoned.push(AbandonedForward::Unsent(TicketRange {
                first: *self.first,
                count: u32::try_from(self.commands.len()).unwrap_or(u32::MAX),
            }));
        }
        let reads = self.reads.drain(..);
        abandoned.extend(reads.map(|group| AbandonedForward::Reads(group.tickets())));
        abandoned.extend(self.sent.drain(..).map(|sent| sent.abandon()));
        self.commands.clear();
        self.bytes = 0;
        abandoned
    }
}

impl Group {
    const fn tickets(self) -> TicketRange {
        TicketRange {
            first: self.first.0,
            count: self.count,
        }
    }
}

impl Sent {
    const fn abandon(&self) -> AbandonedForward {
        match self.kind {
            Kind::Proposals => AbandonedForward::Unanswered(self.group.tickets()),
            Kind::Read => AbandonedForward::Reads(self.group.tickets()),
        }
    }
}

/// Returns the bytes that a command takes until it is answered.
const fn weigh(command: &Bytes) -> usize {
    command.len() + Entry::OVERHEAD
}

/// A leader's answer to forwarded commands.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum ForwardOutcome {
    /// The commands are in the leader's log, in the term or ballot of the message, from this index
    /// on.
    Accepted(LogIndex),
    /// The commands are not in the log and will not be committed.
    Refused(ForwardRefusal),
    /// The commands arrived late or more than once, and an earlier answer had their outcome.
    Unknown,
}

/// The reason why a leader refused a forwarded request.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum ForwardRefusal {
    /// The node is not the leader.
    NotLeader,
    /// A limit of the leader is reached.
    Busy {
        /// The limit, in bytes or reads.
        limit: u32,
    },
    /// A command is longer than the leader allows.
    TooLarge {
        /// The length, in bytes.
        len: u32,
        /// The limit, in bytes.
        limit: u32,
    },
    /// The leader accepts no proposals until this change of the membership is committed.
    ChangeUnderWay(LogIndex),
}

impl ForwardRefusal {
    /// The refusal of a leader whose disk is full. No other limit is 0, and a follower that does
    /// not know this value takes it for back-pressure.
    pub const STORAGE_FULL: Self = Self::Busy { limit: 0 };
}

impl From<ForwardRefusal> for Refusal {
    fn from(refusal: ForwardRefusal) -> Self {
        match refusal {
            ForwardRefusal::NotLeader => Self::NotLeader,
            ForwardRefusal::STORAGE_FULL => Self::StorageFull,
            ForwardRefusal::Busy { limit } => Self::Busy {
                what: "what is under way at the leader",
                limit: limit as usize,
            },
            ForwardRefusal::TooLarge { len, limit } => Self::TooLarge {
                len: len as usize,
                limit: limit as usize,
            },
            ForwardRefusal::ChangeUnderWay(index) => Self::ChangeUnderWay(index),
        }
    }
}

crate::codec! {
    enum ForwardRefusal: "denial" {
        1 => NotLeader,
        2 => Busy { limit },
        3 => TooLarge { len, limit },
        4 => ChangeUnderWay(index),
    };

    enum ForwardOutcome: "outcome" {
        1 => Accepted(index),
        2 => Refused(refusal),
        3 => Unknown,
    };
}
