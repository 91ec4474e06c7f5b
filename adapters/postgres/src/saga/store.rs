//! The store: one row for each saga.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use core::fmt;
use core::panic::AssertUnwindSafe;
use core::time::Duration;

use async_trait::async_trait;
use futures::lock::Mutex;
use futures::stream::{self, BoxStream, StreamExt as _};
use synod_commit::saga::Error;
use synod_commit::saga::store::{Change, NewSaga, Row, SagaStore, State};

use super::sql::{ADVICE, DURABLY, ROW, bigint, decode_number, decode_rows, micros};
use super::table::{SagaTable, insert_params};
use crate::error::{LOCK_NOT_AVAILABLE, READ_ONLY, SqlError};
use crate::history::{ATTEMPTS, CLOCK, Finding, KEY, guard, is_changed, keeps_changing};
use crate::outbox::codec::{array, hex};
use crate::sql::{Database, Param, Private, Rows, fetch_repeating};

/// A condition that is true. Without its time-out, one locked row would stall all sagas on the connection.
const LIMIT_LOCK_WAIT: &str = "set_config('lock_timeout', '1s', true) IS NOT NULL";

/// A store for [`synod_commit::saga::open`]. Leases and backoffs end by the clock of the database.
///
/// A runner claims, renews and listens on a [private connection](Database::private), so neither a
/// backlog of writes nor a full pool ends its leases.
#[derive(Clone)]
pub struct PostgresSagas<D> {
    database: D,
    table: SagaTable,
    private: Private,
    /// The last mark that a claim has seen in the table.
    mark: Arc<AssertUnwindSafe<Mutex<Option<Finding>>>>,
}

impl<D: Database> PostgresSagas<D> {
    /// Creates a store in the default table.
    pub fn new(database: D) -> Self {
        Self {
            database,
            table: SagaTable::default(),
            private: Private::default(),
            mark: Arc::default(),
        }
    }

    /// Uses another table.
    #[must_use]
    pub fn table(mut self, table: &SagaTable) -> Self {
        self.table.clone_from(table);
        self.mark = Arc::default();
        self
    }

    fn private(&self) -> &dyn Database {
        self.private.of(&self.database).unwrap_or(&self.database)
    }

    async fn fetch(&self, sql: &str, params: &[Param<'_>]) -> Result<Rows, Error> {
        let rows = fetch_repeating(&self.database, sql, params).await;
        rows.map_err(classify)
    }

    /// Returns the mark if it is up to date, and otherwise tries to write it. Its row looks like a
    /// saga that has ended in the far future, so no client lists or purges it.
    async fn update_mark(&self) -> Result<Option<Finding>, SqlError> {
        let table = &self.table.name;
        let finding = Finding::read(self.private(), table, "id").await?;
        if finding.is_stored() {
            return Ok(Some(finding));
        }
        let sql = format!(
            "INSERT INTO {table} AS mark (id, fingerprint, version, state, started_at, due_at, value)
            SELECT {KEY}, 0, 0, 'ended', '9999-01-01', '9999-01-01', $1 WHERE {} AND {LIMIT_LOCK_WAIT}
            ON CONFLICT (id) DO UPDATE SET value = $1 WHERE mark.value = $2 RETURNING ''::bytea",
            guard(table, "$3")
        );
        let (value, signs) = (finding.value(), finding.signs());
        let params = [
            Param::Bytea(&value),
            Param::Bytea(&finding.stored),
            Param::Text(&signs),
        ];
        fetch_repeating(self.private(), &sql, &params).await?;
        Ok(None)
    }

    /// Claims rows under a mark that the table has had.
    async fn claim_under(
        &self,
        mark: &Finding,
        fingerprints: &[u64],
        limit: usize,
        lease: Duration,
    ) -> Result<Rows, SqlError> {
        // A call may still run under a lost lease.
        if mark.since_loss().is_some_and(|time| time < lease) {
            return Ok(Vec::new());
        }
        // If a crash undoes the claim, the runner's first write fails on the version. So the commit need not wait.
        let sql = format!(
            "UPDATE {table} SET version = greatest(version + 1, {CLOCK}), due_at = statement_timestamp() + $3 * interval '1 us'
            WHERE {guard} AND id = ANY(ARRAY(
                SELECT id FROM {table} WHERE state = 'active' AND due_at <= statement_timestamp()
                    AND fingerprint = ANY($1::bigint[])
                ORDER BY due_at LIMIT $2 FOR UPDATE SKIP LOCKED))
            RETURNING {ROW} || textsend(left(set_config('synchronous_commit', 'off', true), 0))",
            table = self.table.name,
            guard = guard(&self.table.name, "$4"),
        );
        let signed = array(fingerprints.iter().map(|n| Some(n.cast_signed())));
        let signs = mark.signs();
        let params = [
            Param::Text(&signed),
            bigint(limit),
            micros(lease),
            Param::Text(&signs),
        ];
        fetch_repeating(self.private(), &sql, &params).await
    }
}

#[async_trait]
impl<D: Database> SagaStore for PostgresSagas<D> {
    async fn insert(&self, saga: &NewSaga) -> Result<bool, Error> {
        let (sql, value) = (self.table.insert(LIMIT_LOCK_WAIT), saga.value());
        let rows = self.fetch(&sql, &insert_params(saga, &value)).await?;
        Ok(!rows.is_empty())
    }

    async fn read(&self, id: &str) -> Result<Option<Row>, Error> {
        let params = [Param::Bytea(id.as_bytes())];
        Ok(decode_rows(self.fetch(&self.table.select(), &params).await?)?.pop())
    }

    async fn claim(
        &self,
        fingerprints: &[u64],
        limit: usize,
        lease: Duration,
    ) -> Result<Vec<Row>, Error> {
        for _ in 0..ATTEMPTS {
            let known = self.mark.lock().await.clone();
            // Read before the ages of the rows, or a slow claim would make them seem younger than the loss.
            let since_loss = known.as_ref().and_then(Finding::since_loss);
            let attempt = match &known {
                Some(mark) => match self.claim_under(mark, fingerprints, limit, lease).await {
                    Ok(rows) => {
                        let mut rows = decode_rows(rows)?;
                        if let Some(time) = since_loss {
                            rows.iter_mut().for_each(|row| row.after_loss(time));
                        }
                        return Ok(rows);
                    }
                    Err(error) => Err(error),
                },
                None => self.update_mark().await,
            };
            *self.mark.lock().await = match attempt {
                Err(error) if is_changed(&error) => None,
                attempt => attempt.map_err(classify)?,
            };
        }
        Err(classify(keeps_changing()))
    }

    async fn update(&self, id: &str, version: u64, change: &Change) -> Result<Option<u64>, Error> {
        let sql = format!(
            "UPDATE {} SET version = greatest(version + 1, {CLOCK}), state = $3,
                due_at = statement_timestamp() + $4 * interval '1 us', value = $5
            WHERE id = $1 AND version = $2 AND {LIMIT_LOCK_WAIT} RETURNING int8send(version) || {DURABLY}",
            self.table.name
        );
        let params = [
            Param::Bytea(id.as_bytes()),
            Param::Bigint(version.cast_signed()),
            Param::Text(match change.state {
                State::Active => "active",
                State::Parked => "parked",
                State::Ended => "ended",
            }),
            micros(change.due_in),
            Param::Bytea(&change.value),
        ];
        let rows = self.fetch(&sql, &params).await?;
        rows.first().map(|row| decode_number(row)).transpose()
    }

    async fn list(&self, idle: Duration, after: &str, limit: usize) -> Result<Vec<Row>, Error> {
        // The ids are read first. A scan in the order of ids would read all sagas that have ended.
        let sql = format!(
            "WITH listed AS MATERIALIZED (SELECT id FROM {table} WHERE state = 'parked'
                OR state = 'active' AND ($1 = 0 OR due_at <= statement_timestamp() - $1 * interval '1 us'))
            SELECT {ROW} FROM {table} WHERE id = ANY(ARRAY(SELECT id FROM listed WHERE id > $2 ORDER BY id LIMIT $3))
            ORDER BY id",
            table = self.table.name
        );
        let params = [micros(idle), Param::Bytea(after.as_bytes()), bigint(limit)];
        decode_rows(self.fetch(&sql, &params).await?)
    }

    async fn purge(&self, idle: Duration, limit: usize) -> Result<usize, Error> {
        let sql = format!(
            "DELETE FROM {table} WHERE id = ANY(ARRAY(
                SELECT id FROM {table} WHERE state = 'ended' AND due_at <= statement_timestamp() - $1 * interval '1 us'
                LIMIT $2 FOR UPDATE SKIP LOCKED))
            RETURNING ''::bytea",
            table = self.table.name
        );
        let params = [micros(idle), bigint(limit)];
        Ok(self.fetch(&sql, &params).await?.len())
    }

    async fn oldest(&self, idle: Duration) -> Result<Duration, Error> {
        let sql = format!(
            "SELECT int8send(greatest(0, extract(epoch FROM max(statement_timestamp() - started_at)) * 1000000)::bigint)
            FROM {} WHERE state IN ('active', 'parked')
                OR state = 'ended' AND due_at > statement_timestamp() - $1 * interval '1 us'",
            self.table.name
        );
        let rows = self.fetch(&sql, &[micros(idle)]).await?;
        decode_number(&rows.concat()).map(Duration::from_micros)
    }

    fn can_renew(&self) -> bool {
        true
    }

    async fn renew(&self, rows: &[(&str, u64)], lease: Duration) -> Result<Vec<bool>, Error> {
        // If a crash undid a renewal, another runner could claim a saga whose call still runs.
        let sql = format!(
            "UPDATE {table} SET due_at = greatest(due_at, statement_timestamp() + $3 * interval '1 us')
            WHERE id = ANY(ARRAY(SELECT id FROM {table}
                WHERE (id, version) IN (SELECT * FROM unnest($1::bytea[], $2::bigint[])) FOR UPDATE SKIP LOCKED))
            RETURNING int8send(version) || id || {DURABLY}",
            table = self.table.name
        );
        let ids = array(rows.iter().map(|(id, _)| Some(hex(id.as_bytes()))));
        let versions = array(rows.iter().map(|(_, version)| Some(version.cast_signed())));
        let params = [Param::Text(&ids), Param::Text(&versions), micros(lease)];
        let renewed = fetch_repeating(self.private(), &sql, &params).await;
        let renewed = BTreeSet::from_iter(renewed.map_err(classify)?);
        let key = |(id, version): &(&str, u64)| [&version.to_be_bytes(), id.as_bytes()].concat();
        Ok(rows.iter().map(|row| renewed.contains(&key(row))).collect())
    }

    async fn since_loss(&self) -> Result<Option<Duration>, Error> {
        for _ in 0..ATTEMPTS {
            match self.update_mark().await {
                Ok(Some(mark)) => return Ok(mark.since_loss()),
                Err(error) if !is_changed(&error) => return Err(classify(error)),
                Ok(None) | Err(_) => {}
            }
        }
        Err(classify(keeps_changing()))
    }

    fn notifications(&self) -> BoxStream<'static, ()> {
        let payloads = stream::iter(self.private().listen("synod_sagas"));
        payloads.flatten().map(drop).boxed()
    }
}

fn classify(error: SqlError) -> Error {
    let text = error.explain(&ADVICE);
    match error.code() {
        Some(LOCK_NOT_AVAILABLE) => Error::Unavailable(format!(
            "{text}: end the transaction that has locked the row of this saga"
        )),
        // A failover ends without an operator, so `wait` must continue.
        Some(READ_ONLY) => Error::Unavailable(text),
        _ if error.needs_operator() => Error::Unusable(text),
        _ if error.may_have_effect() => Error::Unknown(text),
        _ => Error::Unavailable(text),
    }
}

impl<D> fmt::Debug for PostgresSagas<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PostgresSagas").field(&self.table).finish()
    }
}
