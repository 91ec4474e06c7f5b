//! What the application asks of a node, and what it learns.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use synod_core::NodeId;
use synod_core::machine::Ticket;

use crate::copies::Copies;
use crate::entry::Key;
use crate::error::{ChangeError, Error};
use crate::layout::Layout;
use crate::token::{Level, Token};
use crate::versions::{Seen, Versions};

/// A command of the application. The reply is a ticket, which one [`Event`] ends.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
#[allow(clippy::large_enum_variant, reason = "nearly all are requests")]
pub enum Command {
    /// Reads or writes a key. It ends with [`Event::Done`], and the others with [`Event::Status`].
    Request(Request),
    /// Asks the cluster to change to a layout. One member suffices. The change begins once a
    /// majority of the members and all new ones have a link to this node, and replaces one that is
    /// under way. [`Status::is_asking`] and [`Status::refusal`] tell the outcome.
    ///
    /// On a node that has no cluster yet, this replaces the layout of the settings.
    Place(Layout),
    /// Lets this node found a cluster if all founders are present within this time. Afterwards it
    /// [waits](super::Config::wait_for_init) for the next such command. One founder suffices.
    Init(Duration),
    /// Gives up the [lost](Status::lost) partitions, and the replicas without a link for which a
    /// change of the members waits.
    AcceptLoss,
    /// Asks for the status.
    Status,
}

/// A read or write of one key.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Request {
    /// The key.
    pub key: Bytes,
    /// What to do with it.
    pub action: Action,
    /// W and R, if they differ from those of the node.
    pub copies: Option<Copies>,
    /// The level and the token, if the request belongs to a session.
    pub session: Option<(Level, Token)>,
    /// The wall clock, which orders concurrent values and nothing else.
    pub wall_micros: u64,
    pub(super) range: Option<Range>,
}

/// The keys of a partition that a listing asks for.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Range {
    pub(super) partition: u8,
    pub(super) after: Option<Key>,
}

/// The kind of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Action {
    /// Returns the values.
    Read,
    /// Replaces the values that the client has seen.
    Write(Bytes, Seen),
    /// Deletes the values that the client has seen.
    Delete(Seen),
    /// Replaces the values of a read quorum, and concurrent ones with lower timestamps.
    Overwrite(Bytes),
}

/// The end of a command.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Event {
    /// A request has ended.
    Done {
        /// The ticket of the request.
        ticket: Ticket,
        /// The values of the key, or the error.
        result: Result<Versions, Error>,
        /// The token for the next request of the session, also after an error.
        token: Token,
    },
    /// Another command has ended.
    Status {
        /// The ticket of the command.
        ticket: Ticket,
        /// The state of the node after it. The box keeps all outputs small.
        status: Box<Status>,
    },
}

/// The state of a node. Counters begin at its start. `Server::name` returns the name for an id.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Status {
    /// The number of the list of members that this node has. It is 0 until the node has founded or
    /// joined a cluster, and rises at the beginning and at the end of each change.
    pub list: u64,
    /// The layout of that list, or during a change the new one. `None` while `list` is 0.
    pub layout: Option<Layout>,
    /// The layout from which the data is moving, until the change has ended.
    pub moving_from: Option<Layout>,
    /// The N of the list, or during a change the new one. It follows the settings once all members
    /// have the same N, and are that many.
    pub copies: usize,
    /// Whether the change that this node was asked for has yet to begin or to end.
    pub is_asking: bool,
    /// The reason why this node has given up that change.
    pub refusal: Option<ChangeError>,
    /// Whether this node is empty, and founds a cluster only at the command of an operator.
    pub waits_for_init: bool,
    /// Whether the list names this node. A new node waits until a member asks for that.
    pub is_listed: bool,
    /// Whether this node was removed, has handed over all data, and may be switched off for good.
    pub may_stop: bool,
    /// The partitions whose replicas have all lost their disks. Their requests fail with
    /// [`Error::Lost`] until the loss is accepted.
    pub lost: usize,
    /// The peers that belong to another cluster of the same name. They get no data.
    pub strangers: Vec<NodeId>,
    /// The stored keys, with the deleted ones whose tombstones are still needed.
    pub keys: usize,
    /// The size of these keys and their values, which counts towards `max_bytes`.
    pub bytes: usize,
    /// The part of `bytes` that other replicas have yet to take: hints, and former partitions.
    pub hint_bytes: usize,
    /// The partitions that have such data.
    pub handing_over: usize,
    /// The partitions of which this node is a replica, out of 256.
    pub partitions: usize,
    /// Those of them that may still lack writes after a start or a change of the layout.
    pub filling: usize,
    /// The peers for which those partitions, or a change of the members or of N, wait.
    pub awaited: Vec<NodeId>,
    /// The comparisons of a partition with a peer that are waiting or running.
    pub comparisons: usize,
    /// The members without a link.
    pub unreachable: Vec<NodeId>,
    /// The peers with another layout or N. That lasts only while `list` is 0, and their quorums then
    /// need not overlap with those of this node.
    pub disagreeing: Vec<NodeId>,
    /// The peers under whose id two processes have run at once, until such a peer starts again.
    pub duplicates: Vec<NodeId>,
    /// The number of reads that have repaired a replica.
    pub read_repairs: u64,
    /// The number of entries that comparisons have changed.
    pub repaired_keys: u64,
    /// The number of hints that were refused by `max_hint_bytes`.
    pub refused_hints: u64,
    /// The number of reads and writes that were ignored because 64 MiB waited for the disk.
    pub ignored_requests: u64,
}

impl Request {
    /// Returns a request with the node's W and R, without a session, and with a wall clock of 0.
    pub fn new(key: impl Into<Bytes>, action: Action) -> Self {
        Self {
            key: key.into(),
            action,
            copies: None,
            session: None,
            wall_micros: 0,
            range: None,
        }
    }

    /// Returns a strong read whose values are the next keys of a partition, as for `Values::keys`.
    /// The partition ends with a result without values.
    #[must_use]
    pub fn keys(partition: u8, after: Option<Bytes>) -> Self {
        let mut request = Self::new(after.clone().unwrap_or_default(), Action::Read);
        let after = after.map(Key::new);
        request.range = Some(Range { partition, after });
        request.session = Some((Level::Strong, Token::default()));
        request
    }

    /// Returns the size of the parts whose length the caller chooses.
    pub(super) fn bytes(&self) -> usize {
        let action = match &self.action {
            Action::Read => 0,
            Action::Write(value, seen) => value.len() + seen.context.bytes(),
            Action::Overwrite(value) => value.len(),
            Action::Delete(seen) => seen.context.bytes(),
        };
        let token = self.session.as_ref().map(|(_, token)| token);
        self.key.len() + action + token.map_or(0, |it| it.read.bytes() + it.written.bytes())
    }
}
