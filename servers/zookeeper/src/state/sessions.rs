//! The replicated tables of sessions and origins.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use synod_core::codec::{decode_count, encode_len};
use synod_core::{Decode, DecodeError, Encode, NodeId};

use super::{SessionInfo, State};
use crate::entry::{ConnectionId, Origin, Owner, Password, Timeout};
use crate::tree::Tree;
use crate::wire::{SessionId, Zxid};

/// All sessions, and the origins that own them.
///
/// The table has the latest origin of each node. An earlier origin stays while it owns a session.
#[derive(Clone, Default, Debug)]
pub(crate) struct Sessions {
    sessions: BTreeMap<SessionId, Session>,
    origins: BTreeMap<Origin, OriginRow>,
}

/// The replicated part of a session.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Session {
    pub(crate) timeout: Timeout,
    pub(crate) password: Password,
    pub(crate) owner: Owner,
}

/// The progress of an origin, and the sessions that it owns.
#[derive(Clone, Default, Debug)]
pub(crate) struct OriginRow {
    /// The number of the only batch that may be applied next.
    pub(crate) next_batch: u64,
    /// In the order in which they expire if the origin falls silent.
    sessions: BTreeSet<(Timeout, SessionId)>,
}

impl OriginRow {
    pub(crate) fn session_count(&self) -> usize {
        self.sessions.len()
    }

    pub(crate) fn shortest_timeout(&self) -> Option<Timeout> {
        self.sessions.first().map(|&(timeout, _)| timeout)
    }

    /// Returns the sessions whose time-out is at most `limit`.
    pub(super) fn sessions_within(&self, limit: Timeout) -> Vec<SessionId> {
        let within = self.sessions.range(..=(limit, SessionId(i64::MAX)));
        within.map(|&(_, id)| id).collect()
    }
}

impl Sessions {
    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (SessionId, &Session)> {
        self.sessions.iter().map(|(&id, session)| (id, session))
    }

    pub(crate) fn owner(&self, id: SessionId) -> Option<Owner> {
        self.session(id).map(|session| session.owner)
    }

    pub(super) fn session(&self, id: SessionId) -> Option<&Session> {
        self.sessions.get(&id)
    }

    pub(crate) fn origins(&self) -> impl Iterator<Item = (Origin, &OriginRow)> {
        self.origins.iter().map(|(&origin, row)| (origin, row))
    }

    pub(crate) fn origin(&self, origin: Origin) -> Option<&OriginRow> {
        self.origins.get(&origin)
    }

    /// Returns the only origin of `node` whose batches are applied.
    pub(crate) fn latest_origin(&self, node: NodeId) -> Option<Origin> {
        let generation = u64::MAX;
        let (&origin, _) = self
            .origins
            .range(..=Origin { node, generation })
            .next_back()?;
        (origin.node == node).then_some(origin)
    }

    /// Makes `origin` the latest of its node, and returns `true`, if it is later than all others.
    pub(super) fn register(&mut self, origin: Origin) -> bool {
        let earlier = self.latest_origin(origin.node);
        if earlier >= Some(origin) {
            return false;
        }
        self.origins.insert(origin, OriginRow::default());
        if let Some(earlier) = earlier {
            self.remove_if_unused(earlier);
        }
        true
    }

    /// Returns the number of the next batch of `origin`, unless a later origin has displaced it.
    pub(super) fn next_batch_mut(&mut self, origin: Origin) -> Option<&mut u64> {
        let is_latest = self.latest_origin(origin.node) == Some(origin);
        let row = self.origins.get_mut(&origin).filter(|_| is_latest)?;
        Some(&mut row.next_batch)
    }

    /// Adds a session, or replaces it.
    pub(super) fn insert(&mut self, id: SessionId, session: Session) {
        self.remove(id);
        let row = self.origins.entry(session.owner.origin).or_default();
        row.sessions.insert((session.timeout, id));
        self.sessions.insert(id, session);
    }

    pub(super) fn remove(&mut self, id: SessionId) -> Option<Session> {
        let session = self.sessions.remove(&id)?;
        let row = self.origins.get_mut(&session.owner.origin);
        let row = row.expect("an origin stays while it owns a session");
        row.sessions.remove(&(session.timeout, id));
        self.remove_if_unused(session.owner.origin);
        Some(session)
    }

    fn remove_if_unused(&mut self, origin: Origin) {
        let is_latest = self.latest_origin(origin.node) == Some(origin);
        if !is_latest && self.origins[&origin].sessions.is_empty() {
            self.origins.remove(&origin);
        }
    }
}

impl SessionInfo {
    /// The `node` of a session from ZooKeeper's files, until its client resumes it.
    pub const IMPORTED: NodeId = NodeId(u64::MAX);
}

impl State {
    /// Returns the sessions from ZooKeeper's files, also those that their clients have resumed.
    /// A client that knows such an id can compute the password.
    pub fn imported_sessions(&self) -> impl Iterator<Item = SessionId> {
        let all = self.sessions.iter();
        all.filter_map(|(id, it)| it.password.matches(derived_password(id)).then_some(id))
    }

    /// Returns the state of ZooKeeper's files, with the time-outs of sessions in milliseconds.
    ///
    /// The sessions belong to an origin that never logs a batch. So the leader expires each that
    /// its client has not resumed within its time-out.
    pub(crate) fn imported(tree: Tree, zxid: Zxid, timeouts: BTreeMap<SessionId, i32>) -> Self {
        let node = SessionInfo::IMPORTED;
        let origin = Origin {
            node,
            generation: 0,
        };
        let mut sessions = Sessions::default();
        for (id, millis) in timeouts {
            let connection = ConnectionId(id.0.cast_unsigned());
            let session = Session {
                timeout: Timeout { millis },
                password: derived_password(id),
                owner: Owner { origin, connection },
            };
            sessions.insert(id, session);
        }
        Self {
            tree,
            sessions,
            zxid,
            ..Self::default()
        }
    }
}

/// Returns the password that ZooKeeper gives a session: the first bytes of `java.util.Random`,
/// seeded with the id and a constant. Anyone can compute it, so new sessions get a random one.
fn derived_password(id: SessionId) -> Password {
    const MULTIPLIER: u64 = 0x5_deec_e66d;
    let mut seed = id.0.cast_unsigned() ^ 0xb341_5c00 ^ MULTIPLIER;
    let mut password = [0; 16];
    for word in password.as_chunks_mut().0 {
        seed = seed.wrapping_mul(MULTIPLIER).wrapping_add(11);
        *word = ((seed >> 16) as u32).to_le_bytes();
    }
    Password(password)
}

impl Encode for Sessions {
    fn encode(&self, out: &mut BytesMut) {
        encode_len(self.origins.len(), out);
        for (origin, row) in self.origins() {
            (origin, row.next_batch).encode(out);
        }
        encode_len(self.len(), out);
        for (id, &session) in self.iter() {
            (id, session).encode(out);
        }
    }
}

impl Decode for Sessions {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let mut table = Self::default();
        for _ in 0..decode_count(input, "the origins")? {
            let row = table.origins.entry(Origin::decode(input)?).or_default();
            row.next_batch = u64::decode(input)?;
        }
        for _ in 0..decode_count(input, "the sessions")? {
            table.insert(SessionId::decode(input)?, Session::decode(input)?);
        }
        Ok(table)
    }
}

synod_core::codec! {
    struct Session { timeout, password, owner };
}
