//! Requests for other members. The machine keeps the list, and the driver changes the members.
//!
//! 1. The request passes through the log, where the state checks it against the latest list.
//! 2. The driver refuses it, or gives the new list.
//! 3. That list passes through the log, and takes effect unless another one has come first.
//! 4. The driver reports that the members have followed, and the client gets its reply.
//!
//! The request stays first in the queue of its connection, which takes no other one meanwhile.

use alloc::string::String;
use alloc::vec::Vec;

use synod_core::Instant;

use super::Server;
use super::connection::Context;
use crate::entry::{ConnectionId, MAX_LIST_BYTES, NewList, Operation};
use crate::state::Reconfig;
use crate::wire::{ErrorCode, Response};

/// The progress of a request after the first step.
#[derive(Debug)]
pub(super) enum Stage {
    Undecided(Reconfig),
    Proposed,
    Listed { version: i64, reply: Response },
}

impl Server {
    /// Returns the `reconfig` requests of clients that wait for
    /// [`accept_reconfig`](Self::accept_reconfig) or [`refuse_reconfig`](Self::refuse_reconfig).
    /// Call it regularly: a connection answers nothing while it waits, not even pings. Its session
    /// does not expire meanwhile.
    ///
    /// The server stores the list of members in `/zookeeper/config`, but only the driver interprets
    /// the lines of that list. A request takes these steps:
    ///
    /// 1. The server checks the version in the request and the ACL of `/zookeeper/config`, which at
    ///    first lets only a super user write.
    /// 2. The driver finds the request here. It calls `refuse_reconfig`, or `accept_reconfig` with
    ///    the new list.
    /// 3. The server proposes the new list to the log. If another list is committed first, the
    ///    client gets `ReconfigInProgress`.
    /// 4. The driver changes the members of the log, and calls
    ///    [`members_followed`](Self::members_followed). The client then gets its reply.
    ///
    /// To set a list without a request, call [`publish_members`](Self::publish_members).
    #[must_use]
    pub fn reconfig_requests(&self) -> Vec<Reconfig> {
        let stages = self.connections.reconfigs.values();
        let undecided = stages.filter_map(|stage| match stage {
            Stage::Undecided(request) => Some(request.clone()),
            Stage::Proposed | Stage::Listed { .. } => None,
        });
        undecided.collect()
    }

    /// Answers the request of a connection with an error, unless the request has been decided.
    pub fn refuse_reconfig(&mut self, id: ConnectionId, error: ErrorCode, now: Instant) {
        if let Some(Stage::Undecided(_)) = self.connections.reconfigs.get(&id) {
            let cx = Context::new(&self.config, &self.state, now);
            self.connections.answer_reconfig(id, Err(error), cx);
        }
    }

    /// Proposes `lines` as the new list of `ensemble`, unless the request has been decided.
    /// The reply waits for [`members_followed`](Self::members_followed).
    ///
    /// The client gets [`ErrorCode::NoAuth`] if it lacks the permission,
    /// [`ErrorCode::BadArguments`] if `lines` are empty or exceed 32 KiB, and
    /// [`ErrorCode::ReconfigInProgress`] if another list has replaced that of its request.
    pub fn accept_reconfig(&mut self, id: ConnectionId, lines: &str, ensemble: u64, now: Instant) {
        let Some(Stage::Undecided(request)) = self.connections.reconfigs.get(&id) else {
            return;
        };
        if !request.is_permitted {
            self.refuse_reconfig(id, ErrorCode::NoAuth, now);
        } else if lines.trim().is_empty() || lines.len() > MAX_LIST_BYTES {
            self.refuse_reconfig(id, ErrorCode::BadArguments, now);
        } else {
            self.propose_list(Some(id), lines, ensemble, request.list.version);
            self.connections.reconfigs.insert(id, Stage::Proposed);
        }
    }

    /// Answers the accepted requests whose lists have taken effect, up to `version`.
    pub fn members_followed(&mut self, version: i64, now: Instant) {
        let followed = version;
        let stages = self.connections.reconfigs.iter();
        let replies = Vec::from_iter(stages.filter_map(|(id, stage)| match stage {
            Stage::Listed { version, reply } if *version <= followed => Some((*id, reply.clone())),
            Stage::Listed { .. } | Stage::Undecided(_) | Stage::Proposed => None,
        }));
        let cx = Context::new(&self.config, &self.state, now);
        for (id, reply) in replies {
            self.connections.answer_reconfig(id, Ok(reply), cx);
        }
    }

    /// Proposes `lines` as the new list without a request. They take effect if the list then has
    /// `expected_version`. Repeat the call until [`State::member_list`](crate::State::member_list)
    /// shows them: it does nothing while the log is stalled. Lines above 32 KiB are ignored.
    pub fn publish_members(&mut self, lines: &str, ensemble: u64, expected_version: i64) {
        let present = self.state.member_list();
        let is_new = present.lines != lines.trim_end() || present.ensemble != ensemble;
        if is_new && lines.len() <= MAX_LIST_BYTES && !self.proposer.is_stalled() {
            self.propose_list(None, lines, ensemble, expected_version);
        }
    }

    fn propose_list(
        &mut self,
        connection: Option<ConnectionId>,
        lines: &str,
        ensemble: u64,
        version: i64,
    ) {
        self.proposer.push(&Operation::List(NewList {
            connection,
            expected_version: version.cast_unsigned(),
            ensemble,
            lines: String::from(lines),
        }));
    }
}
