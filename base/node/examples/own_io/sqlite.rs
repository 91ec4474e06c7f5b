//! A log in SQLite: pass [`open`] to `KeyValueStorage::open`.

use std::{ops::RangeInclusive, path::Path};

use synod_node::key_value::{Edit, Key, KeyValue, Result, Visit};

pub(crate) struct Sqlite(pub(crate) rusqlite::Connection);

pub(crate) fn open(directory: &Path) -> Result<Sqlite> {
    let db = rusqlite::Connection::open(directory.join("log.db"))?;
    // A write waits for other readers. With an exclusive lock, SQLite would miss a deleted file.
    db.pragma_update(None, "busy_timeout", i32::MAX)?;
    // In the mode WAL, SQLite silently undoes all transactions from a damaged one on.
    db.execute_batch(
        "PRAGMA journal_mode = TRUNCATE;
         PRAGMA synchronous = FULL; PRAGMA fullfsync = ON;
         CREATE TABLE IF NOT EXISTS log (key BLOB PRIMARY KEY, value BLOB)",
    )?;
    Ok(Sqlite(db))
}

impl KeyValue for Sqlite {
    fn scan(&mut self, keys: RangeInclusive<Key>, visit: Visit<'_>) -> Result {
        let sql = "SELECT key, value FROM log WHERE key BETWEEN ? AND ? ORDER BY key";
        let mut select = self.0.prepare_cached(sql)?;
        let mut rows = select.query(keys.into_inner())?;
        while let Some(row) = rows.next()?
            && visit(row.get_ref(0)?.as_blob()?, row.get_ref(1)?.as_blob()?)
        {}
        Ok(())
    }

    fn write(&mut self, edits: Vec<Edit>) -> Result {
        let tx = self.0.transaction()?;
        let put = "REPLACE INTO log VALUES (?, ?)";
        let delete = "DELETE FROM log WHERE key BETWEEN ? AND ?";
        for edit in edits {
            match edit {
                Edit::Put(key, value) => tx.prepare_cached(put)?.execute((key, value))?,
                Edit::Delete(keys) => tx.prepare_cached(delete)?.execute(keys.into_inner())?,
            };
        }
        Ok(tx.commit()?)
    }
}
