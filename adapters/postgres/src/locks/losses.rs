//! The precautions of a store whose database may have lost commits: greater tokens, and a wait for
//! the lost leases.

use alloc::sync::Arc;
use core::panic::AssertUnwindSafe;
use core::time::Duration;

use futures::lock::Mutex;

use super::PostgresLocks;
use crate::error::SqlError;
use crate::history::{ATTEMPTS, CLOCK, Finding, KEY, guard, is_changed, keeps_changing};
use crate::sql::{Database, dollar_quote, hex};

const LOST: &str = "the database was restored or has failed over, and may have lost commits: new leases wait for the lost ones, \
    counters skip ahead, and undecided branches of XA need an operator";

/// The name and the length of a lease.
pub(super) type Lease = (Arc<str>, Duration);

/// The last mark that a store has seen in its table. Callers that arrive during an update share it.
#[derive(Default)]
pub(super) struct KnownMark(AssertUnwindSafe<Mutex<Option<Arc<Finding>>>>);

impl KnownMark {
    pub(super) async fn forget(&self) {
        *self.0.lock().await = None;
    }
}

impl<D: Database, S> PostgresLocks<D, S> {
    /// Returns a mark that the table has had, and that has these leases.
    pub(super) async fn mark(&self, leases: &[Option<Lease>]) -> Result<Arc<Finding>, SqlError> {
        let mut known = self.session.mark.0.lock().await;
        let covers = |mark: &&Arc<Finding>| {
            (leases.iter().flatten()).all(|(name, length)| mark.has_lease(name, *length))
        };
        if let Some(mark) = known.as_ref().filter(covers) {
            return Ok(Arc::clone(mark));
        }
        let (mut failures, mut last) = (0, None);
        while failures < ATTEMPTS {
            match self.update_mark(leases).await {
                Ok(mark) if mark.is_stored() => {
                    return Ok(Arc::clone(known.insert(Arc::new(mark))));
                }
                Ok(mark) => {
                    // Any number of clients may add their leases first. That ends, because the
                    // leases of a mark only grow, and have a limit.
                    let is_overtaken = last.is_some_and(|last: Finding| {
                        last.signs() == mark.signs() && last.stored != mark.stored
                    });
                    failures += u32::from(!is_overtaken);
                    last = Some(mark);
                }
                Err(error) if is_changed(&error) => failures += 1,
                // The caller's own statement was not sent.
                Err(error) if error.may_have_effect() => {
                    return Err(SqlError::NotSent(error.to_string()));
                }
                Err(error) => return Err(error),
            }
        }
        Err(keeps_changing())
    }

    /// Returns the time for which a new lease must wait. A lost one has begun before the loss was
    /// noticed, and is taken to be as long as this one or as the longest earlier one.
    pub(super) fn delay(&self, mark: &Finding, lease: Option<&Lease>) -> Option<Duration> {
        let (name, length) = lease.filter(|_| self.is_strict)?;
        let longest = mark.longest_lease(name).max(*length);
        longest.checked_sub(mark.since_loss()?)
    }

    /// Reads the mark, and tries to write it unless it is up to date.
    async fn update_mark(&self, leases: &[Option<Lease>]) -> Result<Finding, SqlError> {
        let table = &self.tables.locks;
        let mut finding = Finding::read(self.checked().await?, table, "name").await?;
        for (name, length) in leases.iter().flatten() {
            finding.add_lease(name, *length);
        }
        if finding.is_stored() {
            return Ok(finding);
        }
        let body = format!(
            include_str!("mark.sql"),
            table = table,
            table_name = dollar_quote(table),
            key = KEY,
            clock = CLOCK,
            guard = guard(table, &dollar_quote(&finding.signs())),
            stored = dollar_quote(&hex(&finding.stored)),
            value = dollar_quote(&hex(&finding.value())),
            raises = finding.is_first_use || finding.is_loss,
            is_loss = finding.is_loss,
        );
        let statement = format!("DO {}", dollar_quote(&body));
        self.fetch(&statement, &[]).await?;
        if finding.is_loss && self.is_strict {
            self.report("lost_commits", LOST);
        }
        Ok(finding)
    }
}
