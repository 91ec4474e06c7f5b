//! The opening and the resuming of sessions.
//!
//! Both go through the log. When a node applies the handshake, it has every transaction that the
//! client can have seen elsewhere, and no request of the earlier connection takes effect any more.
//!
//! Only a local session of the read-only mode does not. It owns nothing, so it needs no lease.

use bytes::Bytes;
use synod_core::Instant;

use super::connection::{Connection, Context};
use super::connections::Connections;
use super::proposer::Proposer;
use super::report::CloseReason;
use super::timers::{Timer, Timers};
use crate::config::Config;
use crate::entry::{Handshake, Operation, Password, Timeout};
use crate::planted::planted;
use crate::state::{Denial, State};
use crate::wire::{ConnectRequest, SessionId};

/// The id of a local session is this plus that of its connection. Zxids never get so far.
const LOCAL_ID_BASE: i64 = 0x7fff << 48;

/// Proposes the handshake that the first frame of a connection asks for. A new session gets
/// `new_password`.
pub(super) fn begin(
    connection: &mut Connection,
    frame: Bytes,
    new_password: Password,
    proposer: &mut Proposer,
    timers: &mut Timers,
    cx: Context<'_>,
) -> Result<(), CloseReason> {
    let request = ConnectRequest::decode(frame)?;
    let timeout = Timeout::new(cx.config.negotiate(request.timeout_ms));
    if request.read_only == Some(true) && is_read_only(proposer, cx.config, cx.now) {
        timers.set(
            connection.id(),
            Timer::new(None, timeout.duration(), cx.now),
        );
        return open_local(connection, &request, timeout, new_password, cx);
    }
    // Handshakes would pile up on a node that is cut off, and their clients would lose time.
    if proposer.is_overdue(timeout.duration(), cx.now) {
        return Err(CloseReason::NoQuorum);
    }
    connection.become_connecting(timeout.duration(), request.read_only.map(|_| false));
    let session = (request.session != SessionId::default()).then_some(request.session);
    let password = match (session, request.password[..].try_into()) {
        (None, _) => {
            check_session_count(proposer, cx)?;
            new_password
        }
        (Some(_), Ok(password)) => Password(password),
        (Some(session), Err(_)) => {
            connection.deny(CloseReason::WrongPassword(session));
            return Ok(());
        }
    };
    // The client of a handshake that takes longer should try the next node.
    let timer = Timer::new(None, proposer.time_limit(timeout.duration()), cx.now);
    timers.set(connection.id(), timer);
    let handshake = Handshake {
        connection: connection.id(),
        timeout,
        password,
        last_zxid_seen: request.last_zxid_seen,
        session,
        expected_owner: None,
    };
    if planted!(cx.config, ResumeWithoutLog)
        && let Some(session) = session
    {
        connection.become_open(session, &handshake);
    }
    propose(handshake, proposer, cx.state);
    Ok(())
}

pub(super) fn is_read_only(proposer: &Proposer, config: &Config, now: Instant) -> bool {
    config.has_read_only_mode && proposer.is_overdue(config.min_session_timeout, now)
}

/// Answers a handshake in the read-only mode.
fn open_local(
    connection: &mut Connection,
    request: &ConnectRequest,
    timeout: Timeout,
    password: Password,
    cx: Context<'_>,
) -> Result<(), CloseReason> {
    let seen = request.last_zxid_seen;
    let last = cx.state.zxid();
    if seen > last {
        return Err(CloseReason::ClientAhead { seen, last });
    }
    connection.become_connecting(timeout.duration(), Some(true));
    if request.session == SessionId::default() {
        let session = SessionId(LOCAL_ID_BASE | connection.id().0.cast_signed());
        connection.become_read_only(session, timeout, password);
    } else if request.session.0 >= LOCAL_ID_BASE {
        // A local session ends with its connection.
        connection.deny(CloseReason::UnknownSession(request.session));
    } else {
        // Only a quorum knows whether the session lives. Its client may believe in a lock.
        return Err(CloseReason::NoQuorum);
    }
    Ok(())
}

fn check_session_count(proposer: &Proposer, cx: Context<'_>) -> Result<(), CloseReason> {
    let limit = cx.config.max_sessions();
    let row = proposer
        .origin()
        .and_then(|it| cx.state.sessions.origin(it));
    if row.is_some_and(|row| row.session_count() >= limit) {
        return Err(CloseReason::TooManySessions { limit });
    }
    Ok(())
}

fn propose(mut handshake: Handshake, proposer: &mut Proposer, state: &State) {
    handshake.expected_owner = handshake.session.and_then(|id| state.sessions.owner(id));
    proposer.push(&Operation::Handshake(handshake));
}

/// Answers a handshake of this node that the state has decided.
pub(super) fn end(
    handshake: &Handshake,
    outcome: Result<SessionId, Denial>,
    connections: &mut Connections,
    proposer: &mut Proposer,
    cx: Context<'_>,
) {
    let id = handshake.connection;
    if let Ok(session) = outcome {
        // The session needs its timer even if the client has given up.
        let timer = Timer::new(Some(session), handshake.timeout.duration(), cx.now);
        connections.timers.set(id, timer);
    }
    connections.update(id, |connection, _| {
        match outcome {
            Ok(session) => connection.become_open(session, handshake),
            Err(Denial::UnknownSession(id)) => connection.deny(CloseReason::UnknownSession(id)),
            Err(Denial::WrongPassword(id)) => connection.deny(CloseReason::WrongPassword(id)),
            // This node was not up to date, and its client still waits.
            Err(Denial::OtherOwner) => propose(handshake.clone(), proposer, cx.state),
            Err(Denial::ClientAhead) => {
                return Err(CloseReason::ClientAhead {
                    seen: handshake.last_zxid_seen,
                    last: cx.state.zxid(),
                });
            }
        }
        Ok(())
    });
}
