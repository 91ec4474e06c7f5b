//! A typed table, as a range of the stored rows.
//!
//! The key of a row is the name of its table, and then its [`Key`]. Its value is a hash of 8 bytes,
//! and then the [encoded](crate::encoding) value. The hash covers the key and the
//! [`digest`](crate::encoding::digest) of the value, so it is equal in two releases that encode a
//! value differently.

use std::any::type_name;
use std::fmt::{self, Display};
use std::marker::PhantomData;
use std::ops::{Bound, Range, RangeBounds};

use serde::Serialize;
use serde::de::DeserializeOwned;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::frozen::HASH_BYTES;
use super::merge::Row;
use super::schema::Declaration;
use super::{Error, Key, Transaction, View};
use crate::encoding::{decode, digest, encode_answer};
use crate::replicated::UPGRADE;

/// The longest key, with the name of its table. The engine takes 64 KiB.
pub(super) const MAX_KEY_BYTES: usize = 32 << 10;

/// The longest encoded value.
const MAX_VALUE_BYTES: usize = 64 << 20;

/// A map from keys to values. Declare it as a constant; it exists once it has a row.
///
/// A set in a value must be [known or declared](crate::encoding#lists-and-sets), or the nodes differ.
/// The type of the values may change as [`encoding`](crate::encoding#changes-of-types) allows. A key
/// has up to 32 KiB together with the name of the table, and an encoded value up to 64 MiB.
///
/// Each method may block, and fails if the disk does or the table
/// [has other types](crate::manual::using::tables#mistakes-in-a-schema).
#[must_use]
pub struct Table<K, V> {
    name: &'static str,
    /// The first parts of all keys, after [`of`](Self::of).
    fixed: Vec<u8>,
    /// The table from which `of` has selected these rows, with the fixed parts of its key.
    outer: Option<Declaration>,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K, V> Table<K, V> {
    /// Declares a table. Its name is stored with each row, so it must stay the same, and no
    /// other table may have it.
    ///
    /// # Panics
    ///
    /// If the name has more than 64 bytes. For a constant, that is an error of the compiler.
    pub const fn new(name: &'static str) -> Self {
        assert!(name.len() <= 64, "the name of a table has at most 64 bytes");
        Self {
            name,
            fixed: Vec::new(),
            outer: None,
            types: PhantomData,
        }
    }

    fn with_fixed<F: Key, R>(&self, first: &F) -> Table<R, V> {
        let mut fixed = self.fixed.clone();
        first.write(&mut fixed);
        Table {
            fixed,
            outer: Some(self.declaration_through::<F>()),
            ..Table::new(self.name)
        }
    }

    /// Returns the declaration of the whole table, whose key ends with the fixed parts and an `F`.
    fn declaration_through<F: Key>(&self) -> Declaration {
        let mut table = self.outer.clone().unwrap_or_else(|| Declaration {
            table: self.name,
            key: String::new(),
            rust: type_name::<(K, V)>(),
        });
        F::write_type(&mut table.key);
        table
    }

    /// Returns the stored key of a row. With `&()`, that is the beginning of all such keys.
    fn stored_key(&self, key: &impl Key) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.name.len() + self.fixed.len() + 33);
        out.push(self.name.len() as u8);
        out.extend_from_slice(self.name.as_bytes());
        out.extend_from_slice(&self.fixed);
        key.write(&mut out);
        out
    }
}

#[allow(clippy::missing_errors_doc, reason = "stated once for the type")]
impl<K: Key, V: Serialize + DeserializeOwned> Table<K, V> {
    /// Returns the value of a key.
    pub fn get(&self, view: &View, key: &K) -> Result<Option<V>, Error> {
        let table = self.declaration_through::<K>();
        check_key_type(view, &table)?;
        let key = self.stored_key(key);
        if key.len() > MAX_KEY_BYTES {
            return Ok(None);
        }
        let value = view.get(&key)?;
        value.map(|it| read_value(&table, view, &it)).transpose()
    }

    /// Returns the rows whose keys are in a range, in their order. Use `rev` for the other direction,
    /// and `take` for a page. It reads only the rows that you take.
    pub fn range<'a, R: RangeBounds<K>>(
        &self,
        view: &'a View,
        keys: R,
    ) -> impl DoubleEndedIterator<Item = Result<(K, V), Error>> + use<'a, K, V, R> {
        let (table, prefix_bytes) = (self.declaration_through::<K>(), self.stored_key(&()).len());
        checked_range(view, &table, self.stored_range(&keys)).map(move |row| {
            let (key, value) = row?;
            let mut rest = &key[prefix_bytes..];
            let key = K::read(&mut rest).filter(|_| rest.is_empty());
            let key = key.ok_or_else(|| unreadable(&table, view, "its key has another type"))?;
            Ok((key, read_value(&table, view, &value)?))
        })
    }

    /// Sets the value of a key. This also fails if either is beyond its limit, or if the value
    /// cannot be decoded again.
    pub fn insert(&self, tx: &mut Transaction, key: &K, value: &V) -> Result<(), Error> {
        let (name, table) = (self.name, self.declaration_through::<K>());
        check_key_type(tx, &table)?;
        let refuse =
            |why: &dyn Display| Error(format!("cannot insert into the table {name:?}: {why}"));
        let key = self.stored_key(key);
        let encoded = encode_answer(value).map_err(|why| refuse(&why))?;
        for (what, bytes, limit) in [
            ("key", key.len(), MAX_KEY_BYTES),
            ("value", encoded.len(), MAX_VALUE_BYTES),
        ] {
            if bytes > limit {
                return Err(refuse(&format_args!(
                    "the {what} has {bytes} bytes, and the limit is {limit}"
                )));
            }
        }

        // Each later command that reads such a row would stop all nodes.
        decode::<V>(&encoded).map_err(|why| refuse(&why))?;
        let hash = xxh3_64_with_seed(&key, digest(value).map_err(|why| refuse(&why))?);
        let stored = [&hash.to_le_bytes()[..], &encoded].concat();
        tx.write(&key, Some(stored.into()));
        if tx.stores_types
            && let Some(types) = table.as_writer(tx.types(&table), &tx.build)
        {
            tx.write(&table.row_key(), Some(types));
        }
        Ok(())
    }

    /// Removes a key, if the table has it.
    pub fn remove(&self, tx: &mut Transaction, key: &K) {
        let key = self.stored_key(key);
        // The transaction takes note of a mistake, which fails the command.
        let is_allowed = check_key_type(tx, &self.declaration_through::<K>()).is_ok();
        if is_allowed && key.len() <= MAX_KEY_BYTES {
            tx.write(&key, None);
        }
    }

    /// Removes the first rows of a range, but at most `most`, and returns their number. If that is
    /// `most`, more rows may remain, and [a timer](crate::manual::using::tables#removing-rows) can
    /// take the next step. All other commands wait for this one, so take a few thousand rows at once.
    pub fn remove_range(
        &self,
        tx: &mut Transaction,
        keys: impl RangeBounds<K>,
        most: usize,
    ) -> Result<usize, Error> {
        let rows = checked_range(
            tx,
            &self.declaration_through::<K>(),
            self.stored_range(&keys),
        );
        // A copy keeps no block of the engine in memory.
        let keys = rows.take(most).map(|row| row.map(|(key, _)| key.to_vec()));
        let keys = keys.collect::<Result<Vec<_>, _>>()?;
        keys.iter().for_each(|key| tx.write(key, None));
        Ok(keys.len())
    }

    fn stored_range(&self, keys: &impl RangeBounds<K>) -> Range<Vec<u8>> {
        let successor = |key| [self.stored_key(key), vec![0]].concat();
        let mut start = match keys.start_bound() {
            Bound::Included(key) => self.stored_key(key),
            Bound::Excluded(key) => successor(key),
            Bound::Unbounded => self.stored_key(&()),
        };
        let mut end = match keys.end_bound() {
            Bound::Included(key) => successor(key),
            Bound::Excluded(key) => self.stored_key(key),
            Bound::Unbounded => after_all(self.stored_key(&())),
        };
        // These bytes decide the order beside each key that can be stored.
        start.truncate(MAX_KEY_BYTES + 1);
        end.truncate(MAX_KEY_BYTES + 1);
        start.clone()..end.max(start)
    }
}

impl<A: Key, B, V> Table<(A, B), V> {
    /// Returns the rows whose keys begin with `first`, as a table of the rest of their keys.
    pub fn of(&self, first: &A) -> Table<B, V> {
        self.with_fixed(first)
    }
}

impl<A: Key, B, C, V> Table<(A, B, C), V> {
    /// Returns the rows whose keys begin with `first`, as a table of the rest of their keys.
    pub fn of(&self, first: &A) -> Table<(B, C), V> {
        self.with_fixed(first)
    }
}

impl<A: Key, B, C, D, V> Table<(A, B, C, D), V> {
    /// Returns the rows whose keys begin with `first`, as a table of the rest of their keys.
    pub fn of(&self, first: &A) -> Table<(B, C, D), V> {
        self.with_fixed(first)
    }
}

/// Returns the first key that follows all keys with this prefix.
fn after_all(mut prefix: Vec<u8>) -> Vec<u8> {
    let last = prefix.iter().rposition(|byte| *byte < 0xff);
    let last = last.expect("the length of the name is less");
    prefix.truncate(last + 1);
    prefix[last] += 1;
    prefix
}

/// Returns the rows of a range, or only the error for another type of key.
fn checked_range<'a>(
    view: &'a View,
    table: &Declaration,
    keys: Range<Vec<u8>>,
) -> impl DoubleEndedIterator<Item = Result<Row, Error>> + use<'a> {
    let mistake = check_key_type(view, table).err();
    let rows = mistake.is_none().then(|| view.range(keys));
    (mistake.map(Err).into_iter()).chain(rows.into_iter().flatten())
}

/// Fails if the table has rows whose keys are of another type. An empty table may change its type.
fn check_key_type(view: &View, table: &Declaration) -> Result<(), Error> {
    let Some(stored) = view.types(table).filter(|it| !it.allows(&table.key)) else {
        return Ok(());
    };
    let prefix = Table::<(), ()>::new(table.table).stored_key(&());
    let first = view.range(prefix.clone()..after_all(prefix)).next();
    let [stored, own] = [stored.key(), &table.key].map(|it| it.trim_end_matches(','));
    first.transpose()?.map_or(Ok(()), |_| {
        let why = format_args!("its keys are ({stored}), and this declaration has ({own})");
        Err(mistaken(table, view, why))
    })
}

fn read_value<V: DeserializeOwned>(
    table: &Declaration,
    view: &View,
    stored: &[u8],
) -> Result<V, Error> {
    let encoded = stored.get(HASH_BYTES..).unwrap_or_default();
    decode(encoded).map_err(|why| unreadable(table, view, why))
}

/// Takes note of a row that cannot be read. If only this declaration has written the table, a later
/// release may have changed its types, and other nodes may read the row.
fn unreadable(table: &Declaration, view: &View, why: impl Display) -> Error {
    match view
        .types(table)
        .and_then(|it| it.other_writers(table).next())
    {
        Some((_, other)) => mistaken(table, view, format_args!("it has rows of {other}: {why}")),
        None => view.fail(format_args!(
            "cannot read a row of the table {:?}: {why}; {UPGRADE}",
            table.table
        )),
    }
}

/// Takes note of an access with other types than the table has.
fn mistaken(table: &Declaration, view: &View, why: impl Display) -> Error {
    let error = Error(format!(
        "cannot use the table {:?} as {}: {why}; give each table a name of its own, and a new name \
         if its types change",
        table.table, table.rust
    ));
    view.mistake.get_or_init(|| (table.clone(), error.clone()));
    error
}

impl<K, V> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Table").field(&self.name).finish()
    }
}
