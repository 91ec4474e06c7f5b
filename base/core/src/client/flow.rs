//! The path from a request to its result: attempts, sessions and answers.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;

use super::pending::{Job, Pending, Phase};
use super::{
    Client, ClientAnswer, ClientCall, ClientError, ClientOutput, ClientRequest, ClientResponse,
    RequestId, Session,
};
use crate::codec::Decode;
use crate::machine::{Backoff, Instant, LogIndex, NodeId, QueueMap, mix};
use crate::replicated_log::SessionToken;
use crate::session::protected_session_nonce;
use crate::session::{ClientId, SessionResponse};

impl Client {
    /// Sends all requests that may be sent now.
    pub(super) fn send_pending(&mut self, now: Instant) {
        if self.session.is_none() {
            self.open_session(now);
        }
        while Session::has_room(self.session.as_ref(), &self.config)
            && let Some((id, command)) = self.commands.pop_first()
        {
            self.deadlines.remove(&(command.deadline, id));
            self.start(now, command);
        }
        while self.active_reads < self.config.in_flight
            && let Some((id, read)) = self.reads.pop_first()
        {
            self.deadlines.remove(&(read.deadline, id));
            self.start(now, read);
        }
    }

    /// Opens a session if a command needs one, one at a time.
    fn open_session(&mut self, now: Instant) {
        match self.opening {
            None if !self.commands.is_empty() => {
                self.requests += 1;
                let id = RequestId(self.requests);
                // The nonce stays the same until the session is open, so that a retry finds the
                // session that an earlier attempt has opened.
                let nonce = protected_session_nonce(mix(self.identity, self.opened));
                let open = Pending::new(id, Job::Open { nonce }, Instant::NEVER);
                self.active.insert(id, open);
                self.opening = Some(id);
                self.send(now, id);
            }
            Some(id) if self.commands.is_empty() => {
                self.active.remove(&id);
                self.opening = None;
            }
            _ => {}
        }
    }

    /// Makes a request active, and sends it. A command gets the next sequence number.
    #[inline]
    pub(super) fn start(&mut self, now: Instant, mut pending: Pending) {
        if let (Job::Command { number, .. }, Some(session)) = (&mut pending.job, &mut self.session)
        {
            *number = Some((session.client, session.next));
            session.open.insert(session.next, ());
            session.next += 1;
        }
        let id = pending.id;
        self.active_reads += u32::from(pending.is_read());
        self.active.insert(id, pending);
        self.send(now, id);
    }

    /// Sends the next attempt of a request.
    pub(super) fn send(&mut self, now: Instant, id: RequestId) {
        let mut to = self.target(id);
        if self
            .skipped
            .is_some_and(|(node, until)| node == to && now < until)
        {
            self.avoid(to);
            to = self.next_node();
        }
        let Some(pending) = self.active.get_mut(&id) else {
            return;
        };
        let call = match &pending.job {
            Job::Open { nonce } => ClientCall::Open { nonce: *nonce },
            Job::Read { query, level } => ClientCall::Read {
                query: query.clone(),
                level: *level,
            },
            Job::Command { command, number } => {
                let session = self.session.as_ref();
                match (session, *number) {
                    (Some(session), Some((client, seq))) if session.client == client => {
                        ClientCall::Command {
                            client,
                            seq,
                            below: session.below(),
                            command: command.clone(),
                        }
                    }
                    _ => return self.requeue_or_fail(id),
                }
            }
        };
        pending.attempts += 1;
        // Each time-out is longer than the last. Otherwise a large command on a slow link would be
        // sent again and again before the first copy arrives.
        let first = self.config.attempt_timeout;
        let until = match pending.timeouts {
            0 => now + first,
            earlier => now + Backoff::up_to_times(first, 32).ceiling(earlier),
        };
        pending.phase = Phase::Sent { to, until };
        let attempt = pending.attempts;
        let request = ClientRequest { id, attempt, call };
        self.outputs.push_back(ClientOutput::Send { to, request });
    }

    /// Returns the node to send a request to. This is the leader, except for reads that any node
    /// can answer. For those the seed selects the first node, so that clients are spread, and each
    /// retry goes to the next one.
    fn target(&self, id: RequestId) -> NodeId {
        let nodes = &self.config.nodes;
        match self.active.get(&id) {
            Some(pending) if pending.any_node_may_answer() => {
                let choice =
                    mix(self.config.seed, u64::MAX).wrapping_add(u64::from(pending.attempts));
                nodes[(choice % nodes.len() as u64) as usize]
            }
            _ => self.next_node(),
        }
    }

    /// Handles a command whose session no longer exists, so that it cannot be retried with its
    /// sequence number. If no attempt can have had an effect, the command waits for the next
    /// session. Otherwise its result is unknown.
    fn requeue_or_fail(&mut self, id: RequestId) {
        let Some(mut pending) = self.active.remove(&id) else {
            return;
        };
        if pending.in_doubt {
            let error = ClientError::Unknown;
            self.outputs.push_back(ClientOutput::Failed { id, error });
            return;
        }
        if let Job::Command { number, .. } = &mut pending.job {
            *number = None;
        }
        pending.phase = Phase::Queued;
        self.enqueue(pending);
    }

    /// Handles an attempt that gets no answer and may have had an effect.
    pub(super) fn retry_in_doubt(&mut self, now: Instant, id: RequestId) {
        if let Some(pending) = self.active.get_mut(&id) {
            pending.in_doubt = true;
        }
        self.retry(now, id);
    }

    /// Asks another node: at once, or after a pause if each node was asked.
    pub(super) fn retry(&mut self, now: Instant, id: RequestId) {
        let nodes = self.config.nodes.len();
        let may_retry_at_once = self
            .active
            .get_mut(&id)
            .is_some_and(|p| p.may_retry_at_once(nodes));
        if may_retry_at_once {
            self.send(now, id);
        } else {
            self.pause(now, id);
        }
    }

    fn pause(&mut self, now: Instant, id: RequestId) {
        if let Some(pending) = self.active.get_mut(&id) {
            pending.pause(now, &self.config);
        }
    }

    /// Ends a request whose deadline has passed.
    pub(super) fn give_up(&mut self, id: RequestId) {
        let waiting = [&self.active, &self.commands, &self.reads];
        let request = waiting.iter().find_map(|queue| queue.get(&id));
        let error = if request.is_some_and(Pending::may_have_effect) {
            ClientError::Unknown
        } else {
            ClientError::TimedOut
        };
        self.fail(id, error);
    }

    fn fail(&mut self, id: RequestId, error: ClientError) {
        if self.resolve(id) {
            self.outputs.push_back(ClientOutput::Failed { id, error });
        }
    }

    fn finish(&mut self, id: RequestId, index: LogIndex, response: Bytes) {
        self.token = self.token.max(SessionToken(index));
        if self.resolve(id) {
            self.outputs.push_back(ClientOutput::Done {
                id,
                response,
                index,
            });
        }
    }

    /// Removes a request. Returns whether it was still without a result.
    fn resolve(&mut self, id: RequestId) -> bool {
        let Some(pending) = self.active.remove(&id) else {
            let queued = self.commands.remove(&id).or_else(|| self.reads.remove(&id));
            return queued.is_some_and(|it| self.deadlines.remove(&(it.deadline, id)));
        };
        self.active_reads -= u32::from(pending.is_read());
        if let Job::Command {
            number: Some((client, seq)),
            ..
        } = pending.job
            && let Some(session) = &mut self.session
            && session.client == client
        {
            session.open.remove(&seq);
        }
        true
    }

    pub(super) fn take_answer(&mut self, now: Instant, from: NodeId, response: ClientResponse) {
        let ClientResponse {
            id,
            attempt,
            leader,
            answer,
        } = response;
        let Some(pending) = self.active.get_mut(&id) else {
            return;
        };
        let is_current = pending.is_sent_to(from) && attempt == pending.attempts;
        match answer {
            // The command is done, whichever attempt reached the service.
            ClientAnswer::Applied { index, response } => {
                let new_leader = leader.unwrap_or(from);
                self.applied(now, id, index, response, is_current);
                self.follow(new_leader);
            }
            ClientAnswer::Read { index, response } if pending.is_read() => {
                self.finish(id, index, response);
                leader.into_iter().for_each(|leader| self.follow(leader));
            }
            // A negative answer matters only for the current attempt.
            _ if !is_current => {}
            ClientAnswer::NotLeader => {
                self.avoid(from);
                let other = leader.filter(|leader| *leader != from);
                other.into_iter().for_each(|leader| self.follow(leader));
                self.retry(now, id);
            }
            ClientAnswer::Busy => {
                leader.into_iter().for_each(|leader| self.follow(leader));
                self.pause(now, id);
            }
            ClientAnswer::Unknown => {
                pending.in_doubt = true;
                self.avoid(from);
                leader.into_iter().for_each(|leader| self.follow(leader));
                self.pause(now, id);
            }
            ClientAnswer::Refused(reason) => self.refused(id, reason),
            ClientAnswer::Read { .. } => {}
        }
    }

    fn follow(&mut self, leader: NodeId) {
        if self.config.nodes.contains(&leader) {
            self.leader = Some(leader);
        }
    }

    fn applied(
        &mut self,
        now: Instant,
        id: RequestId,
        index: LogIndex,
        response: Bytes,
        is_current: bool,
    ) {
        let Some(job) = self.active.get_mut(&id).map(|pending| &mut pending.job) else {
            return;
        };
        let response = match SessionResponse::decode_all(response) {
            Ok(response) => response,
            Err(error) if is_current && matches!(job, Job::Open { .. }) => {
                let what = "the state machine of the service does not answer as `Sessions` does";
                return self.refused(id, format!("{what}: {error}").into());
            }
            Err(_) => return,
        };
        match (job, response) {
            // The id of a session is the index of the command that created it.
            (Job::Open { .. }, SessionResponse::Opened(client)) if client.0 == index => {
                self.opened(client);
            }
            // The nonce belongs to a session that an earlier command has created. That was either
            // an attempt of this client whose answer was lost, or another client with the same
            // seed. The table cannot tell these apart, and in the session of another client the
            // first commands would be taken for retries and not applied. The new nonce includes the
            // index of the answered command, which no other client's nonce does.
            (Job::Open { nonce }, SessionResponse::Opened(_)) if is_current => {
                *nonce = protected_session_nonce(mix(*nonce, index.0));
                self.retry(now, id);
            }
            (Job::Command { .. }, SessionResponse::Done(response)) => {
                self.finish(id, index, response);
            }
            (Job::Command { .. }, SessionResponse::Stale) => {
                self.fail(id, ClientError::ResponseLost);
            }
            (
                Job::Command {
                    number: Some((client, _)),
                    ..
                },
                SessionResponse::Expired,
            ) if is_current => {
                let client = *client;
                self.expired(id, client);
            }
            (Job::Command { .. }, SessionResponse::Ahead) if is_current => self.pause(now, id),
            _ => {}
        }
    }

    fn opened(&mut self, client: ClientId) {
        if let Some(id) = self.opening.take() {
            self.active.remove(&id);
        }
        self.opened += 1;
        self.session = Some(Session {
            client,
            next: 0,
            open: QueueMap::default(),
        });
    }

    /// Handles an expired session. Attempts in flight get answers of their own; commands that wait
    /// for a retry are handled now.
    fn expired(&mut self, id: RequestId, client: ClientId) {
        if self.session.as_ref().is_some_and(|s| s.client == client) {
            self.session = None;
        }
        self.requeue_or_fail(id);
        let paused = self.active.values().filter(|pending| {
            let of_session = matches!(
                pending.job,
                Job::Command { number: Some((whose, _)), .. } if whose == client
            );
            of_session && matches!(pending.phase, Phase::Paused { .. })
        });
        let paused: Vec<RequestId> = paused.map(|pending| pending.id).collect();
        paused.into_iter().for_each(|id| self.requeue_or_fail(id));
    }

    /// Handles a final refusal. If the session was refused, all commands that wait for it are
    /// refused as well.
    fn refused(&mut self, id: RequestId, reason: super::Reason) {
        if self.opening == Some(id) {
            self.opening = None;
            self.active.remove(&id);
            while let Some(id) = self.commands.first_key() {
                self.fail(id, ClientError::Refused(reason.clone()));
            }
            return;
        }
        let in_doubt = self.active.get(&id).is_some_and(|p| p.in_doubt);
        let is_read = self.active.get(&id).is_some_and(Pending::is_read);
        let error = if in_doubt && !is_read {
            ClientError::Unknown
        } else {
            ClientError::Refused(reason)
        };
        self.fail(id, error);
    }
}
