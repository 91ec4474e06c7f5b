//! The proof that the announced members belong to a history that the cluster has lost.
//!
//! If voters have elected a leader on older copies, the others still announce their members with an
//! index of the lost entries. No later change would count before the log has reached that index.
//!
//! A leader that hears of an index beyond its log may just have been deposed. But if it then commits
//! another entry in the same term, no other leader had committed that index (Raft §5.4).

use synod_core::{LogIndex, Role, Status};

#[derive(Clone, Copy, Default)]
pub(super) enum Outrun {
    #[default]
    Unsuspected,
    /// This node has led in `term` with a log up to `last`, which is before `announced`.
    Suspected {
        term: u64,
        last: LogIndex,
        announced: LogIndex,
    },
    /// The members with this index are older than those in the log of this node. That also holds in
    /// later terms, of which Multi-Paxos begins one with each change of the voters.
    Proved(LogIndex),
}

impl Outrun {
    /// Returns whether the members with this `index` are proved to be outdated by the log.
    pub(super) fn observe(&mut self, status: &Status, index: LogIndex) -> bool {
        let leads = status.role == Role::Leader;
        *self = match *self {
            Self::Proved(announced) if announced == index => Self::Proved(index),
            Self::Suspected {
                term,
                last,
                announced,
            } if leads && term == status.term && announced == index => {
                if status.committed > last {
                    Self::Proved(index)
                } else {
                    *self
                }
            }
            _ if leads && status.last < index => Self::Suspected {
                term: status.term,
                last: status.last,
                announced: index,
            },
            _ => Self::Unsuspected,
        };
        matches!(self, Self::Proved(_))
    }

    /// Returns the index that outbids a proved one. The proof then holds for that one, too.
    pub(super) const fn outbid(&mut self, index: LogIndex) -> LogIndex {
        *self = Self::Proved(index.next());
        index.next()
    }
}
