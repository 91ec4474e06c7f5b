//! Accounts in two databases. This is the part to copy.

use core::time::Duration;

use synod::Client;
use synod::store::Records;
use synod_commit::TokioClock;
use synod_commit::xa::{Builder, Manager, Outcome, Party};
use synod_mysql::MariaDbXa;
use synod_postgres::{Connector, PostgresLocks, PostgresXa};
use tokio_postgres::NoTls;

use crate::{Error, Result};

pub(crate) struct Bank {
    pub(crate) manager: Manager,
    checking: Party<PostgresXa>,
    savings: Party<MariaDbXa>,
}

impl Bank {
    /// Keeps the log of the transactions on the synod cluster at `store`, or else in PostgreSQL.
    pub(crate) async fn open(postgres: &str, mariadb: &str, store: Option<&str>) -> Result<Self> {
        let checking = Party::new("checking", PostgresXa::from_url(postgres, NoTls)?);
        let savings = Party::new("savings", MariaDbXa::from_url(mariadb)?);
        let builder = match store {
            Some(servers) => {
                Builder::new("bank", Client::<Records>::connect("bank", servers).await?)
            }
            None => Builder::new(
                "bank",
                PostgresLocks::new(Connector::new(postgres.parse()?, NoTls)),
            ),
        };
        // The lease is short, so that the demonstration is. Keep the default in production.
        let builder = builder
            .party(&checking)
            .party(&savings)
            .lease(Duration::from_secs(1));
        let (manager, driver) = builder.open(TokioClock::new()).await?;
        tokio::spawn(driver.run());
        Ok(Self {
            manager,
            checking,
            savings,
        })
    }

    /// Moves money from a checking account to a savings account. All transactions use the databases in this order, since
    /// neither would notice a deadlock over both.
    pub(crate) async fn transfer(
        &self,
        name: &str,
        from: i32,
        to: i32,
        amount: i64,
    ) -> Outcome<(), Error> {
        let transfer = self.manager.transaction(async |tx| {
            let checking = tx.on(&self.checking).await?;
            checking
                .execute(
                    "UPDATE accounts SET balance = balance - $1 WHERE id = $2",
                    &[&amount, &from],
                )
                .await?;
            checking
                .execute("INSERT INTO transfers VALUES ($1)", &[&name])
                .await?;
            let savings = tx.on(&self.savings).await?;
            savings
                .execute(
                    "UPDATE accounts SET balance = balance + ? WHERE id = ?",
                    (amount, to),
                )
                .await?;
            savings
                .execute("INSERT INTO transfers VALUES (?)", (name,))
                .await?;
            Ok(())
        });
        transfer.await
    }

    /// Adds up all accounts. Without the locks, it could see one half of a transfer.
    pub(crate) async fn total(&self) -> Outcome<i64, Error> {
        let audit = self.manager.transaction(async |tx| {
            let checking = tx
                .on(&self.checking)
                .await?
                .query("SELECT balance FROM accounts ORDER BY id FOR UPDATE", &[])
                .await?;
            let savings: Vec<i64> = tx
                .on(&self.savings)
                .await?
                .query("SELECT balance FROM accounts FOR UPDATE", ())
                .await?;
            Ok(checking.iter().map(|row| row.get(0)).chain(savings).sum())
        });
        audit.await
    }
}
