//! The facts of a run that no single client or server knows.

use bytes::Bytes;
use synod_core::LogIndex;
use synod_zookeeper::wire::Zxid;

use super::context::Context;
use super::history::History;
use super::sessions::Sessions;
use super::setup::{Ensemble, Regime, SETTLED};

pub(crate) struct Oracle {
    pub(crate) history: History,
    pub(crate) sessions: Sessions,
    /// The greatest zxid that any client has seen.
    pub(crate) seen: Zxid,
    /// For each node, the end of its last downtime or isolation.
    pub(crate) back_at: Vec<u64>,
}

impl Oracle {
    pub(crate) fn new(ensemble: &Ensemble, nodes: usize) -> Self {
        Self {
            history: History::new(ensemble),
            sessions: Sessions::default(),
            seen: Zxid::default(),
            back_at: vec![0; nodes],
        }
    }

    /// Takes note of an entry that a node has learned to be committed.
    pub(crate) fn on_commit(&mut self, cx: &mut Context<'_>, index: LogIndex, entry: &Bytes) {
        if index > self.history.last_index() {
            cx.decided();
            self.history.extend(index, entry);
            self.sessions.on_commit(cx, self.history.state_at(index));
        }
    }

    /// Returns whether `node` must keep a connection that it has had since the time `since`.
    pub(crate) fn must_keep(&self, cx: &Context<'_>, node: usize, since: u64) -> bool {
        let is_mild = match Regime::of(cx.plan()) {
            Regime::Failovers | Regime::Flapping => true,
            Regime::Chaos | Regime::Blackouts => cx.now() >= SETTLED,
        };
        is_mild && self.back_at[node] <= since
    }
}
