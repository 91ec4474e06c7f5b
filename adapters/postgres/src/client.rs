//! Clients and transactions of tokio-postgres.

use core::error::Error as _;

use async_trait::async_trait;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Error};

use crate::error::SqlError;
use crate::fence::FenceError;
use crate::signature::{Digit, signature};
use crate::sql::{Database, Param, Rows, Transaction};

/// A client neither reconnects nor listens, and stalls with the executor of its connection. Never send `BEGIN` on it.
#[async_trait]
impl Database for Client {
    async fn fetch(&self, sql: &str, params: &[Param<'_>]) -> Result<Rows, SqlError> {
        if self.is_closed() {
            return Err(SqlError::NotSent("the connection is closed".into()));
        }
        let params = Vec::from_iter(signed(sql, params));
        // An unnamed statement takes one round trip, so a pooler cannot change the session between its parts.
        let rows = self.query_typed(sql, &params).await?;
        rows.iter().map(|row| Ok(row.try_get(0)?)).collect()
    }
}

#[async_trait]
impl Transaction for &tokio_postgres::Transaction<'_> {
    async fn fetch(&mut self, sql: &str, params: &[Param<'_>]) -> Result<Rows, SqlError> {
        Database::fetch(self.client(), sql, params).await
    }
}

impl From<Error> for SqlError {
    fn from(error: Error) -> Self {
        match (error.as_db_error(), error.source()) {
            (Some(answer), _) => {
                Self::answer(answer.code().code(), answer.message(), answer.routine())
            }
            (None, Some(cause)) => Self::Unknown(format!("{error}: {cause}")),
            (None, None) => Self::Unknown(error.to_string()),
        }
    }
}

impl From<Error> for FenceError {
    fn from(error: Error) -> Self {
        Self::Sql(error.into())
    }
}

/// A parameter as the driver takes it.
type Typed<'a> = (&'a (dyn ToSql + Sync), Type);

/// Returns the parameters of a statement, followed by its [`signature`].
pub(crate) fn signed<'a>(sql: &str, params: &'a [Param<'_>]) -> impl Iterator<Item = Typed<'a>> {
    let own = params.iter().map(|param| -> Typed<'a> {
        match param {
            Param::Bigint(number) => (number, Type::INT8),
            Param::Bytea(bytes) => (bytes, Type::BYTEA),
            Param::Text(text) => (text, Type::TEXT),
        }
    });
    own.chain(signature(sql).map(|digit| -> Typed<'a> {
        match digit {
            Digit::Boolean => (&false, Type::BOOL),
            Digit::Smallint => (&0_i16, Type::INT2),
            Digit::Integer => (&0_i32, Type::INT4),
            Digit::Bigint => (&0_i64, Type::INT8),
        }
    }))
}
