//! The proof that the announced members belong to a history that the cluster has lost.
//!
//! If voters have elected a leader on older copies, the others still announce their members with an
//! index of the lost entries. No later change would count before the log has reached that index.
//!
//! A leader that hears of an index beyond its log may just have been deposed. But if it then commits
//! another entry in the same term, no other leader had committed that index (Raft §5.4).

use synod_core::{LogIndex, Role, Status};

/// The first observation in which this node has led with a log that ends before the announced index.
#[derive(Default)]
pub(super) struct Outrun(Option<Observation>);

#[derive(Clone, Copy)]
struct Observation {
    term: u64,
    last: LogIndex,
    announced: LogIndex,
}

impl Outrun {
    /// Returns whether the index `announced` is proved to be of a lost history.
    pub(super) fn observe(&mut self, status: &Status, announced: LogIndex) -> bool {
        let leads = status.role == Role::Leader;
        self.0
            .take_if(|it| !leads || it.term != status.term || it.announced != announced);
        if leads && status.last < announced {
            self.0.get_or_insert(Observation {
                term: status.term,
                last: status.last,
                announced,
            });
        }
        self.0.is_some_and(|it| status.committed > it.last)
    }
}
