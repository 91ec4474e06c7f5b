//! The table of sagas, and the start in the application's transaction.

use bytes::Bytes;
use synod_commit::saga::store::NewSaga;
use synod_commit::saga::{Error, Plan};

use super::sql::{ADVICE, DURABLY, ROW, create_table, decode_rows};
use crate::error::SqlError;
use crate::history::CLOCK;
use crate::sql::{Database, Param, Transaction};
use crate::tables::{InvalidTable, quote_table, render};

const COLUMNS: &str = "
    id bytea PRIMARY KEY,
    fingerprint bigint NOT NULL,
    -- At least the time in microseconds, so that neither a purge nor a restore lets it repeat.
    version bigint NOT NULL,
    state text NOT NULL CHECK (state IN ('active', 'parked', 'ended')),
    started_at timestamptz NOT NULL,
    due_at timestamptz NOT NULL,
    value bytea NOT NULL,
    -- The index for claims, lists and purges.
    UNIQUE (state, due_at, id)
";

/// The table of sagas. Default: `synod_sagas` on the `search_path`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SagaTable {
    pub(super) name: String,
    unquoted: String,
}

/// The error of [`SagaTable::start`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The saga was not started, and the transaction can continue.
    #[error(transparent)]
    Saga(#[from] Error),
    /// A statement has failed. After a [conflict](SqlError::is_conflict), repeat the transaction.
    #[error("{}", .0.explain(&ADVICE))]
    Sql(SqlError),
}

impl StartError {
    /// Returns whether the call may have written in the transaction.
    #[must_use]
    pub fn may_have_effect(&self) -> bool {
        match self {
            Self::Sql(error) => error.may_have_effect(),
            Self::Saga(_) => false,
        }
    }
}

impl SagaTable {
    /// Names the table, as `table` or `schema.table`.
    ///
    /// # Errors
    ///
    /// [`InvalidTable`], as for [`LockTables::new`](crate::LockTables::new).
    pub fn new(name: &str) -> Result<Self, InvalidTable> {
        Ok(Self {
            name: quote_table(name)?,
            unquoted: name.into(),
        })
    }

    /// Returns one statement for a migration. It creates the table, a trigger that wakes the
    /// runners, and the view whose name ends in `_status`. It may run repeatedly, concurrently, and
    /// beside runners.
    ///
    /// Sagas need only the table. The statement omits the rest with a warning when the role does
    /// not own the table, or a lock takes more than 1 s. It keeps any object with the view's name.
    /// A table whose name exceeds 56 bytes has no further objects.
    #[must_use]
    pub fn schema(&self) -> String {
        let objects = render(&self.unquoted, include_str!("objects.sql"));
        create_table(&self.name, COLUMNS, &objects.unwrap_or_default())
    }

    /// Executes [`schema`](Self::schema).
    ///
    /// # Errors
    ///
    /// [`SqlError`], for example if the table is missing and the role may not create it.
    pub async fn create(&self, database: impl Database) -> Result<(), SqlError> {
        database.fetch(&self.schema(), &[]).await.map(drop)
    }

    /// Works as [`Sagas::start`](synod_commit::saga::Sagas::start) does, but only if the
    /// transaction commits. Its `COMMIT` wakes the runners. After a two-phase commit, their next
    /// poll finds it.
    ///
    /// # Errors
    ///
    /// [`StartError`].
    pub async fn start(
        &self,
        mut transaction: impl Transaction,
        plan: impl AsRef<Plan>,
        id: &str,
        input: impl Into<Bytes>,
    ) -> Result<bool, StartError> {
        let saga = NewSaga::new(plan.as_ref(), id, input.into())?;
        let (insert, value) = (self.insert("true"), saga.value());
        let params = insert_params(&saga, &value);
        let is_new = !transaction.fetch(&insert, &params).await?.is_empty();
        if !is_new {
            let rows = transaction.fetch(&self.select(), &params[..1]).await?;
            saga.check_repeats(decode_rows(rows)?.pop())?;
        }
        Ok(is_new)
    }

    /// Returns the statement for [`insert_params`]. It locks no existing row, because that would stall the saga's runner.
    pub(super) fn insert(&self, condition: &str) -> String {
        format!(
            "INSERT INTO {} (id, fingerprint, version, state, started_at, due_at, value)
            SELECT $1, $2, {CLOCK}, 'active', statement_timestamp(), statement_timestamp(), $3 WHERE {condition}
            ON CONFLICT (id) DO NOTHING RETURNING {DURABLY}",
            self.name
        )
    }

    pub(super) fn select(&self) -> String {
        format!("SELECT {ROW} FROM {} WHERE id = $1", self.name)
    }
}

pub(super) fn insert_params<'a>(saga: &'a NewSaga, value: &'a [u8]) -> [Param<'a>; 3] {
    [
        Param::Bytea(saga.id().as_bytes()),
        Param::Bigint(saga.fingerprint().cast_signed()),
        Param::Bytea(value),
    ]
}

impl From<SqlError> for StartError {
    fn from(error: SqlError) -> Self {
        Self::Sql(error)
    }
}

impl Default for SagaTable {
    fn default() -> Self {
        Self::new("synod_sagas").expect("the default name is valid")
    }
}
