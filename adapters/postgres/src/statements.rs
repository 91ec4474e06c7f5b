//! Prepared statements for the transactions of tokio-postgres.

use alloc::collections::BTreeMap;

use async_trait::async_trait;
use tokio_postgres::{Client, Statement};

use crate::client::signed;
use crate::error::SqlError;
use crate::sql::{Param, Rows, Transaction};

/// The statements that this crate has prepared on one connection of tokio-postgres. That driver,
/// unlike sqlx, keeps none, so the server plans each call that gets a plain `&tx`.
///
/// Keep one beside each `Client`: on another connection one call fails, and the next prepares
/// again. A pooler in transaction mode must track prepared statements, or calls fail.
#[derive(Debug, Default)]
pub struct Statements(BTreeMap<String, Statement>);

impl Statements {
    /// Returns the transaction for one call, as in `outbox.add(statements.on(&tx), key, payload)`.
    pub fn on(&mut self, transaction: &tokio_postgres::Transaction<'_>) -> impl Transaction {
        Preparing(self, transaction.client())
    }
}

struct Preparing<'a, 'b>(&'a mut Statements, &'b Client);

#[async_trait]
impl Transaction for Preparing<'_, '_> {
    async fn fetch(&mut self, sql: &str, params: &[Param<'_>]) -> Result<Rows, SqlError> {
        let Self(Statements(prepared), client) = self;
        let (values, types): (Vec<_>, Vec<_>) = signed(sql, params).unzip();
        if !prepared.contains_key(sql) {
            prepared.insert(sql.into(), client.prepare_typed(sql, &types).await?);
        }

        // The session may have lost its statements, by a reconnection or `DISCARD ALL`.
        let rows = client.query(&prepared[sql], &values).await;
        let rows = rows.inspect_err(|_| prepared.clear())?;
        rows.iter().map(|row| Ok(row.try_get(0)?)).collect()
    }
}
