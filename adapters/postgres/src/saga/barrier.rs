//! The barrier row in the participant's transaction.

use core::time::Duration;

use synod_commit::InvalidSetting;
use synod_commit::saga::barrier::{Entry, OutOfOrder, State, row};
use synod_commit::saga::{Phase, StepError};

use super::sql::{ADVICE, DURABLY, create_table, micros};
use crate::error::SqlError;
use crate::sql::{Database, Param, Transaction, delete_in_batches};
use crate::tables::{InvalidTable, quote_table};

const PURGE_ROWS: usize = 1000;
const COLUMNS: &str = "
    key bytea PRIMARY KEY,
    state text NOT NULL,
    -- The state before the latest call.
    previous text NOT NULL DEFAULT 'absent',
    result bytea NOT NULL DEFAULT '',
    created_at timestamptz NOT NULL DEFAULT statement_timestamp(),
    -- The index for purges.
    UNIQUE (created_at, key)
";

/// The table by which a participant applies the [rule](synod_commit::saga::barrier) for repeated, empty and late calls.
/// Default: `synod_saga_barriers` on the `search_path`.
///
/// ```
/// use synod_commit::saga::{Call, StepError, barrier::Verdict};
/// use synod_postgres::saga::Barrier;
///
/// async fn release(db: &mut tokio_postgres::Client, call: Call) -> Result<(), StepError> {
///     let tx = db.transaction().await?;
///     let entry = Barrier::default().enter(&tx, &call.key(), call.phase()).await?;
///     if entry.verdict == Verdict::Run {
///         tx.execute("UPDATE stock SET count = count + 1", &[]).await?;
///     }
///     Ok(tx.commit().await?)
/// }
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Barrier {
    table: String,
}

/// The error of a barrier. Roll the transaction back.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BarrierError {
    /// The call must have no effect.
    #[error(transparent)]
    OutOfOrder(#[from] OutOfOrder),
    /// An argument or a row breaks a rule. The text names both.
    #[error("{0}")]
    Invalid(String),
    /// A statement has failed. After a [conflict](SqlError::is_conflict), repeat the transaction.
    #[error("{}", .0.explain(&ADVICE))]
    Sql(SqlError),
}

impl Barrier {
    /// Names the table, as `table` or `schema.table`.
    ///
    /// # Errors
    ///
    /// [`InvalidTable`], as for [`LockTables::new`](crate::LockTables::new).
    pub fn new(table: &str) -> Result<Self, InvalidTable> {
        quote_table(table).map(|table| Self { table })
    }

    /// Returns one statement for a migration. It may run repeatedly and concurrently.
    #[must_use]
    pub fn schema(&self) -> String {
        create_table(&self.table, COLUMNS, "")
    }

    /// Executes [`schema`](Self::schema).
    ///
    /// # Errors
    ///
    /// [`SqlError`], for example if the table is missing and the role may not create it.
    pub async fn create(&self, database: impl Database) -> Result<(), SqlError> {
        database.fetch(&self.schema(), &[]).await.map(drop)
    }

    /// Records a call in the transaction that does its work. Call it first, and not inside a savepoint. Other calls with this
    /// key wait until the transaction has ended, so set `idle_in_transaction_session_timeout`.
    ///
    /// # Errors
    ///
    /// [`BarrierError`], also unless the key has 1 to 512 bytes.
    pub async fn enter(
        &self,
        mut transaction: impl Transaction,
        key: &str,
        phase: Phase,
    ) -> Result<Entry, BarrierError> {
        row::check_key(key).map_err(invalid)?;
        // The insertion comes first, because a read would not wait for an uncommitted action.
        let sql = format!(
            "INSERT INTO {} AS stored (key, state) VALUES ($1, {})
            ON CONFLICT (key) DO UPDATE SET previous = stored.state, state = {}
            RETURNING textsend(previous || ' ') || result || {DURABLY}",
            self.table,
            row::next_state("'absent'", phase),
            row::next_state("stored.state", phase),
        );
        let params = [Param::Bytea(key.as_bytes())];
        let stored = transaction.fetch(&sql, &params).await?.concat();
        Ok(row::entry(key, &stored, phase).map_err(invalid)??)
    }

    /// Stores the result of an action that runs in this transaction. All later calls get it, so a compensation has it even if
    /// the action's answer was lost.
    ///
    /// # Errors
    ///
    /// [`BarrierError`], also if the action was a repetition, or the result exceeds
    /// [`MAX_RESULT_BYTES`](synod_commit::saga::MAX_RESULT_BYTES).
    pub async fn record(
        &self,
        transaction: impl Transaction,
        key: &str,
        result: &[u8],
    ) -> Result<(), BarrierError> {
        row::check_result(result).map_err(invalid)?;
        self.end_action(transaction, key, State::Done, result).await
    }

    /// Makes the refusal of an action final, as a [pivot](synod_commit::saga::Step::pivot) requires. Call it after
    /// [`Verdict::Run`](synod_commit::saga::barrier::Verdict::Run)
    /// instead of doing the work, and commit. All later actions with this key are out of order.
    ///
    /// # Errors
    ///
    /// [`BarrierError`], also if the action was a repetition.
    pub async fn refuse(
        &self,
        transaction: impl Transaction,
        key: &str,
    ) -> Result<(), BarrierError> {
        self.end_action(transaction, key, State::Compensated, &[])
            .await
    }

    /// Deletes the rows that are older than `retention`, and returns their number.
    ///
    /// **Pass a current answer of [`Sagas::barrier_retention`](synod_commit::saga::Sagas::barrier_retention)**, the greatest of
    /// all stores whose sagas call this participant. Without its row, a compensation would skip its work, and a late action would
    /// run.
    ///
    /// # Errors
    ///
    /// [`SqlError`]. Some rows may have been deleted.
    pub async fn purge(
        &self,
        database: &impl Database,
        retention: Duration,
    ) -> Result<usize, SqlError> {
        // The limit stays fixed during all batches, or a long purge would reach the rows of open sagas.
        let limit = "SELECT textsend(extract(epoch FROM statement_timestamp() - $1 * interval '1 us')::numeric::text)";
        let limit = database.fetch(limit, &[micros(retention)]).await?.concat();
        let params = [Param::Text(&String::from_utf8_lossy(&limit))];
        let sql = format!(
            "DELETE FROM {table} WHERE key = ANY(ARRAY(
                SELECT key FROM {table} WHERE created_at < to_timestamp($1::float8) LIMIT {PURGE_ROWS} FOR UPDATE SKIP LOCKED))
            RETURNING ''::bytea",
            table = self.table
        );
        Ok(delete_in_batches(database, &sql, &params, PURGE_ROWS).await? as usize)
    }

    async fn end_action(
        &self,
        mut transaction: impl Transaction,
        key: &str,
        state: State,
        result: &[u8],
    ) -> Result<(), BarrierError> {
        let sql = format!(
            "UPDATE {} SET state = $2, result = $3 WHERE key = $1 AND previous = 'absent' AND state = 'done' RETURNING key",
            self.table
        );
        let params = [
            Param::Bytea(key.as_bytes()),
            Param::Text(row::name(state)),
            Param::Bytea(result),
        ];
        let rows = transaction.fetch(&sql, &params).await?;
        row::check_ended(key, rows.len() as u64).map_err(invalid)
    }
}

impl BarrierError {
    /// Returns whether the call may have written in the transaction. `enter` writes the row of its
    /// key before it knows the earlier state.
    #[must_use]
    pub fn may_have_effect(&self) -> bool {
        match self {
            Self::Sql(error) => error.may_have_effect(),
            Self::OutOfOrder(_) | Self::Invalid(_) => true,
        }
    }

    /// Returns a refusal for a call that is out of order, and an unknown outcome for any other error. A pivot needs it to
    /// repeat its refusal.
    #[must_use]
    pub fn into_step_error(self) -> StepError {
        match self {
            Self::OutOfOrder(error) => StepError::refused(error.to_string()),
            Self::Invalid(_) | Self::Sql(_) => self.into(),
        }
    }
}

fn invalid(error: InvalidSetting) -> BarrierError {
    BarrierError::Invalid(error.to_string())
}

impl From<SqlError> for BarrierError {
    fn from(error: SqlError) -> Self {
        Self::Sql(error)
    }
}

impl Default for Barrier {
    fn default() -> Self {
        let table = "synod_saga_barriers".into();
        Self { table }
    }
}
