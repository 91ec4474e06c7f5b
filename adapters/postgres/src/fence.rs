//! The check of a fencing token in the application's transaction. Its rule is in `check.sql`.

use async_trait::async_trait;
use synod_lock::{Fence, Stale, Strength, Token};

use crate::error::{LOCKS, SqlError};
use crate::sql::{Param, Transaction};
use crate::tables::LockTables;

const STALE: &str = "SY001";

/// The check of a [`Fence`] from any store, for data in PostgreSQL.
///
/// - **Check first, and outside of savepoints.** A rollback to a savepoint undoes the check. A
///   holder that hangs before its check keeps the rows that it has already locked.
/// - **Take all locks of one name from the same store.** The check treats the greater token as the
///   later holder, even if that token comes from another store, or if a `BestEffort` store has
///   issued its tokens out of order. Tokens must be below 2^63.
/// - **The checked transactions of one lock run one at a time.** This includes the transactions of
///   a single holder, of shared holders, and of the holders of a semaphore's permits. Each waits
///   for at most `lock_timeout` (60 s if unset). A transaction whose fence is not exclusive may be
///   idle for at most `idle_in_transaction_session_timeout` (30 s if unset).
/// - **Terminating an earlier holder can hit another transaction.** If the holder's transaction
///   ends just as the check terminates its session, the next transaction of that session fails
///   instead. In a pool, that transaction may belong to another client.
///
/// Programs in other languages check a token with this statement, which refuses a stale token with
/// SQLSTATE `SY001`:
///
/// ```sql
/// SELECT synod_fences(convert_to('nightly-report', 'UTF8'), token, is_exclusive)
/// ```
#[async_trait]
pub trait FenceExt: Sync {
    /// Admits the transaction by the rule of [`HighWater::admit`](synod_lock::HighWater::admit). No other transaction passes
    /// a fence of this lock until this one has ended. Call it first, and not inside a savepoint.
    ///
    /// If the transaction of an earlier holder that this one excludes is still open after 100 ms, its session is terminated.
    ///
    /// # Errors
    ///
    /// [`FenceError`]. The server has then aborted the transaction: later statements fail, and `COMMIT` rolls back.
    async fn check(&self, transaction: impl Transaction) -> Result<(), FenceError> {
        self.check_in(&LockTables::default(), transaction).await
    }

    /// Works as [`check`](Self::check) does, on other tables than the default ones.
    async fn check_in(
        &self,
        tables: &LockTables,
        transaction: impl Transaction,
    ) -> Result<(), FenceError>;
}

/// The error of [`FenceExt::check`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FenceError {
    /// A later holder has accessed the database. Stop the work.
    #[error(transparent)]
    Stale(#[from] Stale),
    /// A statement has failed. After a [conflict](SqlError::is_conflict), repeat the transaction.
    #[error("{}", .0.explain(&LOCKS))]
    Sql(SqlError),
}

impl FenceError {
    /// Returns whether the check may have taken effect, or may still.
    #[must_use]
    pub fn may_have_effect(&self) -> bool {
        match self {
            Self::Sql(error) => error.may_have_effect(),
            Self::Stale(_) => false,
        }
    }
}

impl From<SqlError> for FenceError {
    fn from(error: SqlError) -> Self {
        Self::Sql(error)
    }
}

#[async_trait]
impl<S: Strength> FenceExt for Fence<S> {
    async fn check_in(
        &self,
        tables: &LockTables,
        mut transaction: impl Transaction,
    ) -> Result<(), FenceError> {
        let sql = format!(
            "SELECT {}($1, $2::text::bigint, {})",
            tables.fences,
            self.is_exclusive()
        );
        // The server converts the token, so that one beyond `bigint` aborts the transaction, too.
        let token = self.token();
        let params = [
            Param::Bytea(self.name().as_bytes()),
            Param::Text(&token.to_string()),
        ];
        let Err(error) = transaction.fetch(&sql, &params).await else {
            return Ok(());
        };
        Err(match later_token(&error) {
            Some(seen) => Stale { token, seen }.into(),
            None => error.into(),
        })
    }
}

fn later_token(error: &SqlError) -> Option<Token> {
    let text = (error.code() == Some(STALE)).then(|| error.to_string())?;
    let (_, rest) = text.split_once("has seen ")?;
    rest.split(|c: char| !c.is_ascii_digit())
        .next()?
        .parse()
        .ok()
        .map(Token)
}
