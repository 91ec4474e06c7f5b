//! The check of a replay against the comparisons in the log.
//!
//! A replay lasts from the start of a node until it has caught up. At a comparison, the node then
//! hashes its state for itself, and compares that with the digest of the majority in the verdict.
//! Another digest stops the node. If its `VERSION` differs, too, it only warns, because the state
//! may have another type.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_core::LogIndex;

use crate::failure::OTHER_HISTORY;

/// The time for digests after which a replay leaves out most comparisons.
const BUDGET: Duration = Duration::from_secs(1);

/// The part of an engine that checks its replay.
#[derive(Default)]
pub(super) struct History {
    /// Whether the state is rebuilt from the log, and no entry of it was skipped.
    pub(super) is_checked: bool,
    /// The digests of this node at the comparisons whose verdicts are still to come.
    pub(super) digests: BTreeMap<LogIndex, u64>,
    /// The last entry at which the replay has hashed the state, and the time for all its digests.
    pub(super) hashed: LogIndex,
    pub(super) spent: Duration,
    pub(super) has_warned: bool,
}

impl History {
    /// Returns whether to hash the state at `index`. Beyond the budget, the distance to the end
    /// must have fallen to a quarter, so a million entries need ten more digests.
    pub(super) fn may_hash(&self, index: LogIndex, end: LogIndex) -> bool {
        let rest = |from: LogIndex| end.0.saturating_sub(from.0);
        self.spent < BUDGET || rest(index) <= rest(self.hashed) / 4
    }
}

/// Returns the reason why a node stops at a verdict, and the cures.
pub(super) fn refusal(LogIndex(verdict): LogIndex) -> String {
    format!(
        "{OTHER_HISTORY} than the one recorded in entry {verdict}: \
         this release changes an old command or the type of the state, or `apply` depends on \
         a clock or a skipped field. \
         Start the earlier release, or raise `VERSION` and keep the old effect for a lower \
         `cx.version()`; delete the database of a durable state first. \
         To accept the new state, start all nodes with `skip_entry({verdict})`"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replay_beyond_its_budget_hashes_few_states_and_the_last() {
        let end = LogIndex(1_000_000);
        let mut history = History {
            spent: BUDGET,
            ..History::default()
        };
        let mut count = 0;
        for index in (0..=end.0).step_by(4).map(LogIndex) {
            if history.may_hash(index, end) {
                history.hashed = index;
                count += 1;
            }
        }
        assert!(count <= 10, "{count}");
        assert_eq!(history.hashed, end);
    }
}
