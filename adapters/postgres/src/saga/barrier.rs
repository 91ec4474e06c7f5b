//! The barrier row in the participant's transaction.

use core::time::Duration;

use bytes::Bytes;
use synod_commit::saga::barrier::{OutOfOrder, State, Verdict};
use synod_commit::saga::{MAX_RESULT_BYTES, Phase, StepError};

use super::sql::{ADVICE, DURABLY, create_table, micros};
use crate::error::SqlError;
use crate::sql::{Database, Param, Transaction};
use crate::tables::{InvalidTable, quote_table};

const MAX_KEY_BYTES: usize = 512;
const PURGE_ROWS: usize = 1000;
const STATES: [State; 4] = [
    State::Absent,
    State::Done,
    State::Compensated,
    State::Confirmed,
];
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

/// The answer of a barrier to a call.
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use = "only `Verdict::Run` allows changes"]
#[non_exhaustive]
pub struct Entry {
    /// The participant's duty.
    pub verdict: Verdict,
    /// The result that the action has [recorded](Barrier::record), or no bytes.
    pub result: Bytes,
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
        create_table(&self.table, COLUMNS)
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
        if !(1..=MAX_KEY_BYTES).contains(&key.len()) {
            return Err(BarrierError::Invalid(format!(
                "the key has {} bytes, and must have 1 to {MAX_KEY_BYTES}",
                key.len()
            )));
        }
        let next = |mut state: State| {
            let _out_of_order_keeps_the_state = state.enter(phase);
            name(state)
        };
        let cases = STATES.map(|state| format!("WHEN '{}' THEN '{}'", name(state), next(state)));
        // The insertion comes first, because a read would not wait for an uncommitted action.
        let sql = format!(
            "INSERT INTO {} AS stored (key, state) VALUES ($1, '{}')
            ON CONFLICT (key) DO UPDATE SET previous = stored.state, state = CASE stored.state {} ELSE stored.state END
            RETURNING textsend(previous || ' ') || result || {DURABLY}",
            self.table,
            next(State::Absent),
            cases.join(" "),
        );
        let params = [Param::Bytea(key.as_bytes())];
        let row = transaction.fetch(&sql, &params).await?.concat();
        for mut state in STATES {
            if let Some([b' ', result @ ..]) = row.strip_prefix(name(state).as_bytes()) {
                let (verdict, result) = (state.enter(phase)?, Bytes::copy_from_slice(result));
                return Ok(Entry { verdict, result });
            }
        }
        Err(BarrierError::Invalid(format!(
            "the row of the key {key:?} has an unknown state"
        )))
    }

    /// Stores the result of an action that runs in this transaction. All later calls get it, so a compensation has it even if
    /// the action's answer was lost.
    ///
    /// # Errors
    ///
    /// [`BarrierError`], also if the action was a repetition, or the result exceeds [`MAX_RESULT_BYTES`].
    pub async fn record(
        &self,
        transaction: impl Transaction,
        key: &str,
        result: &[u8],
    ) -> Result<(), BarrierError> {
        if result.len() > MAX_RESULT_BYTES {
            return Err(BarrierError::Invalid(format!(
                "the result has {} bytes, the limit is {MAX_RESULT_BYTES}",
                result.len()
            )));
        }
        self.end_action(transaction, key, State::Done, result).await
    }

    /// Makes the refusal of an action final, as a [pivot](synod_commit::saga::Step::pivot) requires. Call it after
    /// [`Verdict::Run`] instead of doing the work, and commit. All later actions with this key are out of order.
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
        let limit = "SELECT textsend(extract(epoch FROM statement_timestamp() - $1 * interval '1 us')::text)";
        let limit = database.fetch(limit, &[micros(retention)]).await?.concat();
        let params = [Param::Text(&String::from_utf8_lossy(&limit))];
        let sql = format!(
            "DELETE FROM {table} WHERE key = ANY(ARRAY(
                SELECT key FROM {table} WHERE created_at < to_timestamp($1::float8) LIMIT {PURGE_ROWS} FOR UPDATE SKIP LOCKED))
            RETURNING ''::bytea",
            table = self.table
        );
        let mut total = 0;
        loop {
            let rows = database.fetch(&sql, &params).await;
            let removed = rows
                .map_err(|error| error.after_deleting(total as u64))?
                .len();
            total += removed;
            if removed < PURGE_ROWS {
                return Ok(total);
            }
        }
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
            Param::Text(name(state)),
            Param::Bytea(result),
        ];
        if transaction.fetch(&sql, &params).await?.is_empty() {
            return Err(BarrierError::Invalid(format!(
                "no action with the key {key:?} runs: `enter` must have answered `Run` in this transaction"
            )));
        }
        Ok(())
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

const fn name(state: State) -> &'static str {
    match state {
        State::Absent => "absent",
        State::Done => "done",
        State::Compensated => "compensated",
        State::Confirmed => "confirmed",
    }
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
