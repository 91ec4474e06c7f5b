//! What each client believes about its session, beside the time at which the session really ends.

use std::collections::{BTreeMap, BTreeSet};

use synod_sim::Fault;
use synod_zookeeper::State;
use synod_zookeeper::wire::SessionId;

use super::context::{Context, ensure};
use super::history::WITNESS;
use super::rules::{DEAD, LEASE, LIVE, LOCK, VERDICT};
use super::setup::{MILLI, Regime, SETTLED, nanos};

/// The time that an expiry may take beyond its time-out: a tick, drift, and a commit.
const EXPIRY_SLACK: u64 = 500 * MILLI;

#[derive(Default)]
pub(crate) struct Sessions {
    lives: BTreeMap<SessionId, Life>,
    open: BTreeSet<SessionId>,
    /// The sessions whose clients have seen that they own the lock, and have not released it.
    holders: BTreeSet<SessionId>,
}

/// The times of a session, on the simulator's clock.
#[derive(Debug)]
struct Life {
    timeout: u64,
    /// Its client may rely on the session until then.
    promised_until: u64,
    /// Since then no client has used it. The reply to its handshake may never arrive.
    abandoned: Option<u64>,
    /// Whether its client has asked for its end.
    is_given_up: bool,
    ended: Option<u64>,
}

impl Sessions {
    pub(crate) fn open(&self) -> &BTreeSet<SessionId> {
        &self.open
    }

    /// Takes note of the sessions that a committed entry has opened and ended.
    pub(crate) fn on_commit(&mut self, cx: &mut Context<'_>, state: &State) {
        let mut ended = std::mem::take(&mut self.open);
        for session in state.sessions().filter(|session| session.node != WITNESS) {
            self.open.insert(session.id);
            if !ended.remove(&session.id) {
                let life = Life {
                    timeout: nanos(session.timeout),
                    promised_until: 0,
                    abandoned: Some(cx.now()),
                    is_given_up: false,
                    ended: None,
                };
                self.lives.insert(session.id, life);
            }
        }
        for id in ended {
            let life = self.lives.get_mut(&id).unwrap();
            life.ended = Some(cx.now());
            life.check_promise(cx, id);
            if life.abandoned.is_none() && !life.is_given_up {
                cx.mark("sessions of live clients expired");
                let is_excused = Regime::of(cx.plan()) == Regime::Chaos && cx.now() < SETTLED;
                ensure(cx, LIVE, is_excused, &(id, life));
            }
        }
    }

    /// Takes note of the answer to a request that the client has sent at the time `sent`.
    pub(crate) fn on_answer(&mut self, cx: &mut Context<'_>, id: SessionId, sent: u64) {
        let life = self.lives.get_mut(&id).unwrap();
        // One node's clock may be slow, and another's fast.
        let drift = life.timeout / 1_000_000 * 2 * cx.plan().drift_ppm;
        life.promised_until = sent + life.timeout - drift;
        life.abandoned = None;
        life.check_promise(cx, id);
        if self.holders.contains(&id) {
            self.check_lock(cx);
        }
    }

    /// Takes note that a server has told the client of the end of its session.
    pub(crate) fn on_verdict(&self, cx: &mut Context<'_>, id: SessionId) {
        ensure(cx, VERDICT, !self.open.contains(&id), &id);
    }

    /// Takes note that no client uses the session any more. It must still last as promised.
    pub(crate) fn abandon(&mut self, cx: &Context<'_>, id: SessionId) {
        self.lives.get_mut(&id).unwrap().abandoned = Some(cx.now());
        self.unlock(id);
    }

    /// Takes note that the client asks for the end of its session.
    pub(crate) fn give_up(&mut self, id: SessionId) {
        self.lives.get_mut(&id).unwrap().is_given_up = true;
        self.unlock(id);
    }

    pub(crate) fn holds_lock(&self, id: SessionId) -> bool {
        self.holders.contains(&id)
    }

    pub(crate) fn lock(&mut self, cx: &mut Context<'_>, id: SessionId) {
        if self.holders.insert(id) {
            cx.mark("locks taken");
            if self.holders.len() > 1 {
                cx.mark("locks taken before the last holder knows of its expiry");
            }
            self.check_lock(cx);
        }
    }

    pub(crate) fn unlock(&mut self, id: SessionId) {
        self.holders.remove(&id);
    }

    /// A holder relies on the lock for as long as on its session, even without a connection.
    fn check_lock(&self, cx: &mut Context<'_>) {
        let holders = self.holders.iter().map(|id| (id, &self.lives[id]));
        let relying: Vec<_> = holders
            .filter(|(_, life)| cx.now() < life.promised_until)
            .collect();
        ensure(cx, LOCK, relying.len() <= 1 || clocks_jump(cx), &relying);
    }

    /// Checks that abandoned sessions expire, if the cluster has been steady since `steady_since`.
    pub(crate) fn check_expiries(&self, cx: &mut Context<'_>, steady_since: u64) {
        // The leader takes four thirds of the time-out for a session whose node has crashed. A node
        // that stalls takes two time-outs, and does not count all of the time.
        let thirds = match Regime::of(cx.plan()) {
            Regime::Chaos | Regime::Failovers | Regime::Blackouts => 4,
            Regime::Flapping => 18,
        };
        for id in &self.open {
            let life = &self.lives[id];
            if let Some(abandoned) = life.abandoned {
                let due = abandoned.max(steady_since) + life.timeout / 3 * thirds + EXPIRY_SLACK;
                ensure(cx, DEAD, cx.now() < due, &(id, life, steady_since));
            }
        }
    }
}

impl Life {
    fn check_promise(&self, cx: &mut Context<'_>, id: SessionId) {
        let is_kept = self.is_given_up || self.ended.is_none_or(|at| at >= self.promised_until);
        ensure(cx, LEASE, is_kept || clocks_jump(cx), &(id, self));
    }
}

/// A clock that jumps forwards shortens time-outs, as in ZooKeeper.
fn clocks_jump(cx: &Context<'_>) -> bool {
    cx.plan().faults.kinds.contains(&Fault::Jump)
}
