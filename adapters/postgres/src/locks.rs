//! The store: one row for each record.

use alloc::sync::Arc;
use core::fmt;
use core::marker::PhantomData;
use core::time::Duration;

use async_trait::async_trait;
use bytes::{Buf as _, Bytes};
use futures::stream::BoxStream;
use synod_core::Instant;
use synod_store::{BestEffort, Linearizable, Record, Store, StoreError, Strength};

use crate::error::SqlError;
use crate::sql::{Database, Param, Rows, dollar_quote};
use crate::tables::LockTables;

/// How often a statement is repeated after a serialization failure.
const RETRIES: usize = 8;

/// A [`Store`] in a table, for [`synod_lock::open`], ids and the log of XA. Leases expire by the clock
/// of the database.
#[derive(Clone)]
pub struct PostgresLocks<D, S = Linearizable> {
    database: D,
    table: String,
    is_durable: bool,
    strength: PhantomData<S>,
}

impl<D: Database> PostgresLocks<D> {
    /// Creates a store whose writes survive a crash of the server. They commit synchronously whatever the session's setting is,
    /// and requests fail on a server without `fsync` or an unlogged table. A failover must promote a synchronous standby.
    pub fn new(database: D) -> Self {
        Self {
            database,
            table: LockTables::default().locks,
            is_durable: true,
            strength: PhantomData,
        }
    }

    /// Accepts the durability that the server is configured for. Use it with asynchronous failover, or without `fsync`.
    pub fn best_effort(self) -> PostgresLocks<D, BestEffort> {
        PostgresLocks {
            database: self.database,
            table: self.table,
            is_durable: false,
            strength: PhantomData,
        }
    }
}

impl<D: Database, S> PostgresLocks<D, S> {
    /// Uses other tables than the default ones.
    #[must_use]
    pub fn tables(mut self, tables: &LockTables) -> Self {
        self.table.clone_from(&tables.locks);
        self
    }

    async fn fetch(&self, sql: &str, params: &[Param<'_>]) -> Result<Rows, SqlError> {
        for _ in 0..RETRIES {
            match self.database.fetch(sql, params).await {
                Err(error) if error.is_conflict() => {}
                result => return result,
            }
        }
        self.database.fetch(sql, params).await
    }

    /// Returns an expression for a column of the lock `$1`. [`LockTables::after_data_loss`] writes the row with the empty name.
    fn current(&self, column: &str) -> String {
        format!(
            "(SELECT {column} FROM {} WHERE name IN ($1, '') ORDER BY name DESC LIMIT 1)",
            self.table
        )
    }

    fn check_server(
        &self,
        [is_standby, has_fsync, is_logged]: [bool; 3],
    ) -> Result<(), StoreError> {
        let problem = if is_standby {
            "PostgreSQL is a standby: connect to the primary".into()
        } else if self.is_durable && !has_fsync {
            "PostgreSQL has fsync = off, so a crash would repeat tokens: turn it on, or use `best_effort()`".into()
        } else if self.is_durable && !is_logged {
            format!(
                "a crash would empty the table and repeat tokens: run ALTER TABLE {} SET LOGGED, or use `best_effort()`",
                self.table
            )
        } else {
            return Ok(());
        };
        Err(StoreError::Unusable(problem))
    }
}

#[async_trait]
impl<D: Database, S: Strength> Store for PostgresLocks<D, S> {
    type Strength = S;

    async fn read(&self, name: &str) -> Result<Record, StoreError> {
        // Each read checks the server, because a pool may reach another one at any time.
        let sql = format!(
            "SELECT boolsend(pg_is_in_recovery()) || boolsend(current_setting('fsync') = 'on') || boolsend(relpersistence = 'p')
                || int8send((extract(epoch FROM clock_timestamp()) * 1000000)::bigint) || coalesce({}, int8send(0))
            FROM pg_class WHERE oid = {}::regclass",
            self.current("int8send(version) || value"),
            dollar_quote(&self.table),
        );
        let rows = self
            .fetch(&sql, &[Param::Bytea(name.as_bytes())])
            .await
            .map_err(SqlError::of_read)?;
        let (server, record) = decode_read(rows).ok_or_else(|| {
            StoreError::Unusable(
                "`Database::fetch` must return the bytes of the first column of each row".into(),
            )
        })?;
        self.check_server(server).map(|()| record)
    }

    async fn write(&self, name: &str, expected: u64, value: Bytes) -> Result<bool, StoreError> {
        if name.is_empty() {
            // All absent records begin from the row with the empty name.
            return Err(StoreError::Unusable(
                "the name of a record must not be empty".into(),
            ));
        }
        if expected >= i64::MAX.cast_unsigned() {
            // No record has such a version, and the server could not add 1 to it.
            return Ok(false);
        }
        // Both settings end with the statement's transaction. Without the time-out, one locked row would stall the connection.
        let sql = format!(
            "INSERT INTO {} AS stored (name, version, value)
            SELECT $1, $2 + 1, $3 WHERE $2 = coalesce({}, 0) AND set_config('lock_timeout', '1s', true) IS NOT NULL
            ON CONFLICT (name) DO UPDATE SET version = excluded.version, value = excluded.value WHERE stored.version = $2
            RETURNING textsend(CASE WHEN {} AND current_setting('synchronous_commit') <> 'remote_apply'
                THEN set_config('synchronous_commit', 'on', true) ELSE '' END)",
            self.table,
            self.current("version"),
            self.is_durable,
        );
        let params = [
            Param::Bytea(name.as_bytes()),
            Param::Bigint(expected.cast_signed()),
            Param::Bytea(&value),
        ];
        match self.fetch(&sql, &params).await {
            Ok(rows) => Ok(!rows.is_empty()),
            Err(error) if error.is_conflict() => Ok(false),
            Err(error) => Err(error.of_write()),
        }
    }

    async fn names(&self, after: &str, limit: usize) -> Result<Vec<Arc<str>>, StoreError> {
        let sql = format!(
            "SELECT name FROM {} WHERE name > $1 ORDER BY name LIMIT $2",
            self.table
        );
        let params = [
            Param::Bytea(after.as_bytes()),
            Param::Bigint(limit.try_into().unwrap_or(i64::MAX)),
        ];
        let rows = self.fetch(&sql, &params).await.map_err(SqlError::of_read)?;
        Ok(rows
            .iter()
            .map(|name| String::from_utf8_lossy(name).into())
            .collect())
    }

    async fn notify(&self, channel: &str, payload: &str) {
        let params = [Param::Text(channel), Param::Text(payload)];
        // A notification may be lost.
        _ = self
            .fetch("SELECT ''::bytea FROM pg_notify($1, $2)", &params)
            .await;
    }

    fn listen(&self, channel: &str) -> Option<BoxStream<'static, String>> {
        self.database.listen(channel)
    }
}

/// Omits the database, which may show a password.
impl<D, S> fmt::Debug for PostgresLocks<D, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PostgresLocks")
            .field("table", &self.table)
            .finish_non_exhaustive()
    }
}

fn decode_read(mut rows: Rows) -> Option<([bool; 3], Record)> {
    let (mut row, mut server) = (Bytes::from(rows.pop()?), [0; 3]);
    row.try_copy_to_slice(&mut server).ok()?;
    let now = Some(Instant::START + Duration::from_micros(row.try_get_u64().ok()?));
    let version = row.try_get_u64().ok()?;
    Some((
        server.map(|flag| flag != 0),
        Record {
            version,
            value: row,
            now,
        },
    ))
}
