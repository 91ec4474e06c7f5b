//! The table of XA's logs. `xa_log/mirror.sql` says how it takes over from the table of locks.

use crate::error::SqlError;
use crate::locks::PostgresLocks;
use crate::sql::{Database, dollar_quote};
use crate::tables::{InvalidTable, LockTables, quote_table};

/// The table for the logs of XA's transaction managers. Default: `synod_xa_log` on the
/// `search_path`, which takes over the logs in `synod_locks`.
///
/// ```no_run
/// # async fn open(database: impl synod_postgres::Database + Clone) -> Result<(), synod_postgres::SqlError> {
/// let table = synod_postgres::XaLogTable::default();
/// table.create(database.clone()).await?;
/// let builder = synod_commit::xa::Builder::new("orders", table.store(database));
/// # Ok(()) }
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct XaLogTable {
    /// The names for the store, which uses only the first table.
    tables: LockTables,
    schema: String,
}

impl XaLogTable {
    /// Names the table as `table` or `schema.table`. It takes over the logs that managers have kept
    /// in `earlier`, which need not exist. Only one table can take over from each.
    ///
    /// # Errors
    ///
    /// [`InvalidTable`] if a part is empty, exceeds 63 bytes or has a control character.
    pub fn new(name: &str, earlier: &LockTables) -> Result<Self, InvalidTable> {
        let mut tables = earlier.clone();
        tables.locks = quote_table(name)?;
        tables.name = name.into();
        let (log, locks) = (&tables.locks, &earlier.locks);
        let mirror = format!(include_str!("xa_log/mirror.sql"), log = log, locks = locks);
        let install = format!(
            include_str!("xa_log/install.sql"),
            log = log,
            locks = locks,
            log_name = dollar_quote(log),
            locks_name = dollar_quote(locks),
            mirror = dollar_quote(&mirror),
        );
        let schema = format!("DO {};", dollar_quote(&install));
        Ok(Self { tables, schema })
    }

    /// Returns one statement for a migration. Unless the table exists, it creates it with a copy of
    /// the earlier logs, and triggers that keep both copies equal. It may run repeatedly,
    /// concurrently, and beside managers. A transaction around its first run must be
    /// `READ COMMITTED`.
    #[must_use]
    pub fn schema(&self) -> String {
        self.schema.clone()
    }

    /// Executes [`schema`](Self::schema).
    ///
    /// # Errors
    ///
    /// [`SqlError`], for example if the role may not create the table, or does not own the earlier one.
    pub async fn create(&self, database: impl Database) -> Result<(), SqlError> {
        database.fetch(&self.schema, &[]).await.map(drop)
    }

    /// Returns the store for [`Builder::new`](synod_commit::xa::Builder::new). It has no locks.
    pub fn store<D: Database>(&self, database: D) -> PostgresLocks<D> {
        PostgresLocks::new(database).tables(&self.tables)
    }
}

impl Default for XaLogTable {
    fn default() -> Self {
        Self::new("synod_xa_log", &LockTables::default()).expect("the name is valid")
    }
}
