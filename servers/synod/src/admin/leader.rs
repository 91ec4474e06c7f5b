//! Finds the leader, and repeats an operation there until it is complete.

use std::time::Duration;

use futures::future::join_all;
use synod_core::{Clock as _, Instant, LogIndex, NodeId};

use super::error::{AdminError, reason};
use super::nodes::{ANSWER, Nodes, PAUSE, best};
use crate::failure::{Failure, FailureKind};
use crate::status::NodeStatus;
use crate::wire::{ATTEMPT, Operation, Response};

/// The first time-out for the status of all servers. It is short, because one hung server uses all of it.
pub(super) const SURVEY: Duration = Duration::from_secs(1);

/// How long a call waits for a leader, unless a slow disk delays the election.
const ELECTION: Duration = Duration::from_secs(10);

/// The successive leaders during one call.
pub(super) struct Leader<'a> {
    pub(super) nodes: &'a Nodes,
    pub(super) on_wait: &'a (dyn Fn(&str) + Send + Sync),
    /// No attempt is repeated after this time.
    pub(super) until: Instant,
}

impl Leader<'_> {
    /// Waits until a server leads, and returns its status.
    pub(super) async fn find(&self) -> Result<NodeStatus, AdminError> {
        let runtime = &self.nodes.dialler.runtime;
        let (mut until, mut within) = (self.until.min(runtime.now() + ELECTION), SURVEY);
        loop {
            let found = best_informed(self.nodes, within).await;
            let error = match found {
                Ok(status) if status.is_leader() => return Ok(status),
                Ok(NodeStatus {
                    leader: Some(leader),
                    ..
                }) if !self.nodes.is_listed(leader) => AdminError::UnlistedLeader(leader),
                Ok(status) if runtime.now() >= until && self.has_slow_disk(status.node).await => {
                    until = self.until;
                    AdminError::NoLeader
                }
                Ok(_) => AdminError::NoLeader,
                Err(error @ AdminError::Ambiguous(_)) => return Err(error),
                Err(error) => error,
            };
            if runtime.now() >= until {
                return Err(error);
            }
            within = ANSWER.min(within + SURVEY / 2);
            runtime.sleep(PAUSE).await;
        }
    }

    async fn has_slow_disk(&self, node: NodeId) -> bool {
        let details = self.nodes.ask(node, Operation::Details, SURVEY).await;
        matches!(details, Ok(Response::Details(it)) if it.counter("disk_write_ms") >= Some(1000))
    }

    /// Pauses before another attempt, unless the time is over. Reports a reason that is new.
    pub(super) async fn pause(
        &self,
        why: impl Into<Failure>,
        reported: &mut String,
    ) -> Result<(), AdminError> {
        let failure = why.into();
        let runtime = &self.nodes.dialler.runtime;
        if runtime.now() >= self.until {
            return Err(AdminError::timed_out(failure));
        }
        if failure.why != *reported {
            (self.on_wait)(&failure.why);
            *reported = failure.why.into();
        }
        runtime.sleep(PAUSE).await;
        Ok(())
    }

    /// Sends an operation to each successive leader until it is complete or refused.
    pub(super) async fn complete(&self, operation: Operation) -> Result<(), AdminError> {
        self.obtain(operation).await.map(drop)
    }

    /// Completes an operation, and returns the response.
    pub(super) async fn obtain(&self, operation: Operation) -> Result<Response, AdminError> {
        let runtime = &self.nodes.dialler.runtime;
        let mut reported = String::new();
        loop {
            let (leader, began) = (self.find().await?.node, runtime.now());
            let why = match self
                .nodes
                .ask_patiently(leader, operation.clone(), ANSWER)
                .await
            {
                Ok(done @ (Response::Done(_) | Response::Verified(_))) => return Ok(done),
                // Only the leader's refusal is final. A node that names another or none has lost
                // the leadership, and its successor may accept.
                Ok(refusal @ Response::Refused(Some(named), _)) if named == leader => {
                    return Err(AdminError::refused(leader, refusal));
                }
                Ok(other) => reason(other),
                Err(error) if is_closed(&error) => format!(
                    "node {} has closed the connection: does its version have this request?",
                    leader.0
                )
                .into(),
                Err(error) => error.into(),
            };
            // A quick refusal is a step of an election, and not worth a report.
            if runtime.now().since(began) < ATTEMPT {
                reported = why.to_string();
            }
            self.pause(why, &mut reported).await?;
        }
    }

    /// Repeats an operation on each of `members` until it is complete or refused there. Returns the
    /// highest index in the responses.
    pub(super) async fn ask_all(
        &self,
        members: &[NodeId],
        operation: Operation,
    ) -> Result<LogIndex, AdminError> {
        let operation = &operation;
        let ask = |node: NodeId| async move {
            let mut reported = String::new();
            loop {
                let why = match self
                    .nodes
                    .ask_patiently(node, operation.clone(), ANSWER)
                    .await
                {
                    Ok(Response::Done(index)) => return Ok(index.unwrap_or(LogIndex::START)),
                    Ok(it @ Response::Refused(..)) => return Err(AdminError::refused(node, it)),
                    Ok(other) => reason(other),
                    Err(it) if is_closed(&it) => {
                        format!("{it}; does its version have this request?").into()
                    }
                    Err(error) => error.into(),
                };
                self.pause(
                    why.kind.with(format!("node {}: {why}", node.0)),
                    &mut reported,
                )
                .await?;
            }
        };
        let mut highest = LogIndex::START;
        let mut late = Vec::new();
        let mut kinds = Vec::new();
        for outcome in join_all(members.iter().copied().map(ask)).await {
            match outcome {
                Ok(index) => highest = highest.max(index),
                Err(AdminError::TimedOut { why, kind }) => {
                    late.push(why);
                    kinds.push(kind);
                }
                Err(error) => return Err(error),
            }
        }
        late.is_empty()
            .then_some(highest)
            .ok_or_else(|| AdminError::timed_out(FailureKind::first(kinds).with(late.join("; "))))
    }
}

/// Returns the status of the leader in the newest term, or else that of the best informed server.
pub(super) async fn best_informed(
    nodes: &Nodes,
    within: Duration,
) -> Result<NodeStatus, AdminError> {
    let statuses = nodes.statuses(within).await?;
    let best = best(statuses.values().flatten()).cloned();
    best.ok_or_else(|| {
        AdminError::AllFailed(statuses.into_values().filter_map(Result::err).collect())
    })
}

fn is_closed(error: &AdminError) -> bool {
    matches!(error, AdminError::Unreachable { error, .. } if error.kind() == std::io::ErrorKind::UnexpectedEof)
}
