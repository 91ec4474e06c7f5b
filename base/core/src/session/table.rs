//! The table of sessions and of the commands that were applied in them.

mod snapshot;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use bytes::Bytes;

use super::{ClientId, SessionCommand, SessionLimits, SessionResponse};
use crate::machine::{LogIndex, QueueMap};

/// The size of a kept response in addition to its bytes.
const OVERHEAD: u64 = 64;

/// The window of [`SessionTable::admit_in_order`]. It is a rule of the log, and cannot change.
#[doc(hidden)]
pub const ORDERED_WINDOW: u32 = 1024;

/// The upper half of the nonces of protected sessions. When the response cache is full, such a
/// session loses responses instead of being evicted. The nonce has this flag because the log of an
/// earlier version must keep its meaning: replicas that replay it must decide as the others did.
/// The lower half is enough to tell sessions apart, since a client that finds the session of
/// another client asks for a new one.
const PROTECTED: u64 = 0x5359_4e44;

/// Turns a random number into the nonce of a protected session. Such a session is evicted only when
/// it has expired, or as the least recently used one of too many. Its kept responses may be dropped
/// earlier; a retry then gets [`SessionResponse::Stale`].
#[doc(hidden)]
#[must_use]
pub const fn protected_session_nonce(random: u64) -> u64 {
    PROTECTED << 32 | random >> 32
}

/// The sessions of a replicated state machine (Raft dissertation §6.3).
///
/// [`Sessions`](crate::Sessions) has a table for state machines that are rebuilt from a snapshot
/// and the log. A durable state machine has a table of its own, and stores it in the same
/// transaction as its data: call [`admit`](Self::admit), apply the command, call
/// [`done`](Self::done), and commit the transaction with [`take_changes`](Self::take_changes).
///
/// ```
/// use synod_core::{LogIndex, SessionLimits};
/// use synod_core::session::{Admission, SessionCommand, SessionResponse, SessionTable};
///
/// let mut table = SessionTable::new(SessionLimits::default());
/// let open = SessionCommand::Open { nonce: 7, time: 0 };
/// let Admission::Answer(SessionResponse::Opened(client)) = table.admit(LogIndex(1), open) else {
///     panic!("a session is opened");
/// };
/// let put = SessionCommand::Command { client, seq: 0, below: 0, time: 1, command: "put".into() };
/// assert!(matches!(table.admit(LogIndex(2), put.clone()), Admission::Apply { .. }));
/// table.done(client, 0, "ok".into());
/// let again = table.admit(LogIndex(3), put);
/// assert_eq!(again, Admission::Answer(SessionResponse::Done("ok".into())));
/// ```
#[derive(Clone, Eq, Debug)]
pub struct SessionTable {
    limits: SessionLimits,
    /// The latest time of any command, in ms.
    clock: u64,
    sessions: BTreeMap<ClientId, Session>,
    /// The sessions by the index of their last use, the least recently used first. Since the clock
    /// never goes back, they also expire in this order. Complete only after [`Self::sort`].
    by_use: BTreeMap<LogIndex, ClientId>,
    /// The sessions that are missing in `by_use`. Commands are frequent and evictions are rare, so
    /// a session leaves `by_use` when it is used, and returns when the order is needed.
    unsorted: Vec<ClientId>,
    /// An upper bound of the keys of `by_use`, which spares most commands a search there.
    sorted_through: LogIndex,
    /// A lower bound of the time of the last use of all sessions, in ms.
    all_used_since: u64,
    by_nonce: BTreeMap<u64, ClientId>,
    cached_bytes: u64,
    /// The sessions whose records are outdated, once [`Self::take_changes`] was called.
    changed: Option<BTreeSet<ClientId>>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Session {
    nonce: u64,
    /// The index of its last use.
    used: LogIndex,
    /// The clock at its last use, in ms.
    used_at: u64,
    below: u64,
    /// The responses of the applied commands from `below` on; `None` if the response was dropped.
    done: QueueMap<u64, Option<Bytes>>,
}

/// The decision of a [`SessionTable`] about a command.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Admission {
    /// Apply the command, then call [`SessionTable::done`].
    Apply {
        /// The client.
        client: ClientId,
        /// The sequence number of the command.
        seq: u64,
        /// The command.
        command: Bytes,
    },
    /// Apply the command, which belongs to no session.
    ApplyPlain(Bytes),
    /// Do not apply the command, and return this response.
    Answer(SessionResponse),
}

impl SessionTable {
    /// Creates a table without sessions. `limits` must be the same on every replica. To change
    /// them, use [`SessionCommand::Limits`], which goes through the log.
    #[must_use]
    pub const fn new(limits: SessionLimits) -> Self {
        Self {
            limits,
            clock: 0,
            sessions: BTreeMap::new(),
            by_use: BTreeMap::new(),
            unsorted: Vec::new(),
            sorted_through: LogIndex::START,
            all_used_since: 0,
            by_nonce: BTreeMap::new(),
            cached_bytes: 0,
            changed: None,
        }
    }

    /// Decides what to do with the command at `index`. Call this once for every committed command,
    /// in order.
    pub fn admit(&mut self, index: LogIndex, command: SessionCommand) -> Admission {
        self.admit_within(index, command, self.limits.window)
    }

    /// Does the same for a command that must follow the one with the number before it. Until that
    /// one is applied, the answer is [`SessionResponse::Ahead`].
    #[doc(hidden)]
    pub fn admit_in_order(&mut self, index: LogIndex, command: SessionCommand) -> Admission {
        if let SessionCommand::Command { client, seq, .. } = &command
            && let Some(session) = self.sessions.get(client)
        {
            // The last applied command stays in `done`, because its own `below` is not beyond it.
            let last = session.done.iter().next_back();
            if *seq > last.map_or(session.below, |(seq, _)| seq.saturating_add(1)) {
                return Admission::Answer(SessionResponse::Ahead);
            }
        }
        self.admit_within(index, command, ORDERED_WINDOW)
    }

    #[inline]
    fn admit_within(&mut self, index: LogIndex, command: SessionCommand, window: u32) -> Admission {
        Admission::Answer(match command {
            SessionCommand::Plain(command) => return Admission::ApplyPlain(command),
            SessionCommand::Open { nonce, time } => {
                self.advance(time);
                self.open(index, nonce)
            }
            SessionCommand::Command {
                client,
                seq,
                below,
                time,
                command,
            } => {
                self.advance(time);
                match self.check(index, client, seq, below, window.into()) {
                    Some(answer) => answer,
                    None => {
                        return Admission::Apply {
                            client,
                            seq,
                            command,
                        };
                    }
                }
            }
            SessionCommand::Close { client, time } => {
                self.advance(time);
                if self.sessions.contains_key(&client) {
                    self.evict(client);
                    SessionResponse::Closed
                } else {
                    SessionResponse::Expired
                }
            }
            SessionCommand::Limits(limits) => {
                self.limits = limits;
                self.expire();
                self.evict_down_to(limits.sessions);
                self.enforce_cache_limit(None);
                SessionResponse::Limited
            }
        })
    }

    /// Keeps the response to a command that [`admit`](Self::admit) has decided to apply.
    pub fn done(&mut self, client: ClientId, seq: u64, response: Bytes) {
        let Some(session) = self.sessions.get_mut(&client) else {
            return;
        };
        self.cached_bytes += cost(Some(&response));
        session.done.insert(seq, Some(response));
        self.mark_changed(client);
        if self.cached_bytes > self.limits.cached_bytes {
            self.enforce_cache_limit(Some(client));
        }
    }

    /// Returns the number of sessions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Returns whether there are no sessions.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Returns the current limits.
    #[must_use]
    pub const fn limits(&self) -> SessionLimits {
        self.limits
    }

    /// Returns the latest time of any command, in ms, or 0 if there was none. Sessions expire by
    /// this time.
    #[must_use]
    pub const fn clock(&self) -> u64 {
        self.clock
    }

    /// Returns the size of the kept responses, in bytes.
    #[must_use]
    pub const fn cached_bytes(&self) -> u64 {
        self.cached_bytes
    }

    fn open(&mut self, index: LogIndex, nonce: u64) -> SessionResponse {
        if let Some(&client) = self.by_nonce.get(&nonce) {
            self.mark_used(index, client);
            return SessionResponse::Opened(client);
        }
        self.evict_down_to(self.limits.sessions.saturating_sub(1));
        let client = ClientId(index);
        let session = Session {
            nonce,
            used: index,
            used_at: self.clock,
            below: 0,
            done: QueueMap::default(),
        };
        self.insert(client, session);
        SessionResponse::Opened(client)
    }

    fn insert(&mut self, client: ClientId, session: Session) {
        self.by_nonce.insert(session.nonce, client);
        self.by_use.insert(session.used, client);
        self.sorted_through = self.sorted_through.max(session.used);
        self.cached_bytes += session.cost();
        self.sessions.insert(client, session);
        self.mark_changed(client);
    }

    /// Returns the response to a command that must not be applied, or `None` if it must be.
    fn check(
        &mut self,
        index: LogIndex,
        client: ClientId,
        seq: u64,
        below: u64,
        window: u64,
    ) -> Option<SessionResponse> {
        let Some((session, cached_bytes)) = self.mark_used(index, client) else {
            return Some(SessionResponse::Expired);
        };
        session.below = session.below.max(below);
        while let Some(oldest) = session.done.first_key()
            && oldest < below
        {
            *cached_bytes -= cost(session.done.remove(&oldest).flatten().as_ref());
        }
        match session.done.get(&seq) {
            Some(Some(response)) => Some(SessionResponse::Done(response.clone())),
            Some(None) => Some(SessionResponse::Stale),
            // The number is lower than all kept ones, so the command was applied, or the client has
            // given it up. This late copy is not applied in either case.
            None if seq < session.below => Some(SessionResponse::Stale),
            None if seq - session.below >= window => Some(SessionResponse::Ahead),
            None => None,
        }
    }

    /// Advances the clock, which never goes back. The clocks of servers differ, and an expired
    /// session must stay expired.
    fn advance(&mut self, time: u64) {
        self.clock = self.clock.max(time);
        self.expire();
    }

    fn expire(&mut self) {
        while self.clock - self.all_used_since > self.limits.ttl_ms {
            self.sort();
            let Some((_, &client)) = self.by_use.first_key_value() else {
                return;
            };
            self.all_used_since = self.sessions[&client].used_at;
            if self.clock - self.all_used_since > self.limits.ttl_ms {
                self.evict(client);
            }
        }
    }

    /// Evicts the least recently used sessions until there are at most `most`.
    fn evict_down_to(&mut self, most: u32) {
        self.sort();
        while self.sessions.len() > most as usize
            && let Some((_, &client)) = self.by_use.first_key_value()
        {
            self.evict(client);
        }
    }

    /// Enforces the limit on kept responses. Durable sessions lose responses, those with the
    /// largest responses first. If that is not enough, the least recently used of the other
    /// sessions are evicted; `current` is not evicted but loses its responses.
    fn enforce_cache_limit(&mut self, current: Option<ClientId>) {
        if self.cached_bytes > self.limits.cached_bytes {
            self.drop_responses();
        }
        while self.cached_bytes > self.limits.cached_bytes
            && let Some(client) = self.least_recently_used()
        {
            if Some(client) != current {
                self.evict(client);
            } else if let Some(session) = self.sessions.get_mut(&client) {
                self.cached_bytes -= session.cost();
                session
                    .done
                    .values_mut()
                    .for_each(|response| *response = None);
                self.cached_bytes += session.cost();
                break;
            }
        }
    }

    /// Returns the least recently used session that is not protected.
    fn least_recently_used(&mut self) -> Option<ClientId> {
        self.sort();
        let is_protected = |client| self.sessions.get(client).is_some_and(Session::is_protected);
        self.by_use
            .values()
            .find(|client| !is_protected(*client))
            .copied()
    }

    /// Drops responses of protected sessions, starting with the largest sessions and in each with the
    /// oldest responses. It frees an eighth more than necessary, because it examines all sessions.
    fn drop_responses(&mut self) {
        let enough = self.limits.cached_bytes - self.limits.cached_bytes / 8;
        let kept = self.sessions.iter().filter(|(_, s)| s.is_protected());
        let mut holders: Vec<_> = kept.map(|(client, s)| (s.cost(), *client)).collect();
        holders.sort_unstable_by(|one, other| other.cmp(one));
        let holders = holders.into_iter().filter(|(cost, _)| *cost > 0);
        for (_, client) in holders {
            if self.cached_bytes <= enough {
                return;
            }
            self.mark_changed(client);
            let Some(session) = self.sessions.get_mut(&client) else {
                continue;
            };
            for response in session.done.values_mut() {
                if self.cached_bytes <= enough {
                    return;
                }
                self.cached_bytes -= cost(response.take().as_ref());
            }
        }
    }

    /// Marks a session as used at `index`, and returns it with the size of all kept responses.
    #[inline]
    fn mark_used(&mut self, index: LogIndex, client: ClientId) -> Option<(&mut Session, &mut u64)> {
        let session = self.sessions.get_mut(&client)?;
        if session.used <= self.sorted_through && self.by_use.remove(&session.used).is_some() {
            self.unsorted.push(client);
        }
        session.used = index;
        session.used_at = self.clock;
        if let Some(changed) = &mut self.changed {
            changed.insert(client);
        }
        Some((session, &mut self.cached_bytes))
    }

    fn mark_changed(&mut self, client: ClientId) {
        if let Some(changed) = &mut self.changed {
            changed.insert(client);
        }
    }

    /// Completes the order of use.
    fn sort(&mut self) {
        for client in self.unsorted.drain(..) {
            let used = self.sessions[&client].used;
            self.by_use.insert(used, client);
            self.sorted_through = self.sorted_through.max(used);
        }
    }

    fn evict(&mut self, client: ClientId) {
        self.sort();
        if let Some(session) = self.sessions.remove(&client) {
            self.by_use.remove(&session.used);
            self.by_nonce.remove(&session.nonce);
            self.cached_bytes -= session.cost();
            self.mark_changed(client);
        }
    }

    /// Returns the replicated state. The other fields are derived from it.
    const fn state(&self) -> (SessionLimits, u64, &BTreeMap<ClientId, Session>) {
        (self.limits, self.clock, &self.sessions)
    }

    /// Drops all sessions, as a broken snapshot would.
    #[cfg(feature = "planted")]
    pub(crate) fn forget_sessions(&mut self) {
        *self = Self {
            clock: self.clock,
            ..Self::new(self.limits)
        };
    }

    /// Drops all responses, as a broken snapshot would.
    #[cfg(feature = "planted")]
    pub(crate) fn forget_responses(&mut self) {
        self.cached_bytes = 0;
        self.sessions
            .values_mut()
            .for_each(|session| session.done = QueueMap::default());
    }
}

impl PartialEq for SessionTable {
    fn eq(&self, other: &Self) -> bool {
        self.state() == other.state()
    }
}

impl Hash for SessionTable {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.state().hash(hasher);
    }
}

impl Session {
    /// Returns whether this session is protected: if the response cache is full, it loses responses
    /// and is not evicted.
    const fn is_protected(&self) -> bool {
        self.nonce >> 32 == PROTECTED
    }

    fn cost(&self) -> u64 {
        let costs = self.done.values().map(|response| cost(response.as_ref()));
        costs.sum()
    }
}

/// Returns the size of a kept response, or 0 if it was dropped. The window limits the number of
/// dropped ones.
fn cost(response: Option<&Bytes>) -> u64 {
    response.map_or(0, |response| response.len() as u64 + OVERHEAD)
}
