//! The record of the messages that a consumer has handled.

use core::fmt::Display;
use core::time::Duration;

use synod_commit::InvalidSetting;
use synod_commit::outbox::{Arrival, check_id, check_name};

use super::codec::interval;
use super::error::OutboxError;
use super::schema::Table;
use crate::sql::{Database, Param, Transaction, delete_in_batches};
use crate::tables::InvalidTable;

const FORMAT: &str = "inbox 1";

const UNINSTALL: &str = "CREATE OR REPLACE FUNCTION {table_uninstall}() RETURNS void LANGUAGE sql
    AS $$DROP TABLE IF EXISTS {table}; DROP FUNCTION {table_require}, {table_uninstall}$$;";

/// The most rows that one statement deletes.
const BATCH: usize = 5000;

/// The ids of the messages that one consumer has handled. It has no connection and no state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Inbox {
    table: Table,
    consumer: String,
}

impl Inbox {
    /// Names the consumer, in the table `synod_inbox`. All processes of one consumer use one name. Each handler that must see
    /// every message has its own.
    ///
    /// # Errors
    ///
    /// [`InvalidSetting`] for a name beyond the [limits](synod_commit::outbox#limits).
    pub fn new(consumer: &str) -> Result<Self, InvalidSetting> {
        check_name("consumer", consumer)?;
        Ok(Self {
            table: Table::known("synod_inbox"),
            consumer: consumer.into(),
        })
    }

    /// Uses another table.
    ///
    /// # Errors
    ///
    /// Those of [`Outbox::new`](super::Outbox::new).
    pub fn table(self, name: &str) -> Result<Self, InvalidTable> {
        let table = Table::new(name)?;
        Ok(Self { table, ..self })
    }

    /// Returns one statement for a migration, as [`Outbox::schema`](super::Outbox::schema) does. It serves all consumers.
    /// `SELECT synod_inbox_uninstall()` deletes the table.
    #[must_use]
    pub fn schema(&self) -> String {
        self.table
            .install(FORMAT, [include_str!("inbox.sql"), "", UNINSTALL])
    }

    /// Executes [`schema`](Self::schema).
    ///
    /// # Errors
    ///
    /// [`OutboxError::Sql`], for example if the role may not create tables.
    pub async fn create(&self, database: impl Database) -> Result<(), OutboxError> {
        database.fetch(&self.schema(), &[]).await?;
        Ok(())
    }

    /// Records a message in the transaction of its effect. The id is a [`MessageId`](synod_commit::outbox::MessageId), its text,
    /// or the unique id of any other producer. If an open transaction has recorded the same id, the call waits for its end.
    ///
    /// After [`Arrival::First`], the transaction commits synchronously, whatever the session's setting is. Otherwise a crash could
    /// undo the effect of a message that the consumer has acknowledged.
    ///
    /// # Errors
    ///
    /// [`OutboxError`]. Above `READ COMMITTED`, a concurrent duplicate is a [conflict](OutboxError::is_conflict).
    pub async fn record(
        &self,
        mut transaction: impl Transaction,
        id: impl Display,
    ) -> Result<Arrival, OutboxError> {
        let id = id.to_string();
        check_id(&id)?;
        let sql = self.table.render(&format!(
            "INSERT INTO {{table}} (consumer, id) SELECT $1, $2 WHERE {{table_require}}('{FORMAT}')
            ON CONFLICT (consumer, id) DO NOTHING
            RETURNING textsend(CASE current_setting('synchronous_commit')
                WHEN 'remote_apply' THEN '' ELSE set_config('synchronous_commit', 'on', true) END)"
        ));
        let params = [Param::Text(&self.consumer), Param::Text(&id)];
        Ok(match transaction.fetch(&sql, &params).await?.len() {
            0 => Arrival::Duplicate,
            _ => Arrival::First,
        })
    }

    /// Deletes the consumer's records that are older than `age`, in short transactions, and returns their number. A duplicate
    /// that arrives afterwards takes effect again, so choose more than the age of the oldest backup that you might restore.
    ///
    /// # Errors
    ///
    /// [`OutboxError::Sql`]. Some records may have been deleted, as after a dropped call.
    pub async fn forget_older_than(
        &self,
        database: &impl Database,
        age: Duration,
    ) -> Result<u64, OutboxError> {
        let sql = self.table.render(&format!(
            "DELETE FROM {{table}} WHERE {{table_require}}('{FORMAT}') AND ctid = ANY (ARRAY(
                SELECT ctid FROM {{table}} WHERE consumer = $1 AND received_at < now() - $2::interval ORDER BY received_at LIMIT {BATCH}
            )) RETURNING ''::bytea"
        ));
        let age = interval(age);
        let params = [Param::Text(&self.consumer), Param::Text(&age)];
        Ok(delete_in_batches(database, &sql, &params, BATCH).await?)
    }
}
