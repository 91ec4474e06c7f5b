//! A typed table, as a range of the stored rows.
//!
//! The key of a row is the name of its table, and then its [`Key`]. Its value is a hash of 8 bytes,
//! and then the [encoded](crate::encoding) value. The hash covers the key and the
//! [`digest`](crate::encoding::digest) of the value, so it is equal in two releases that encode a
//! value differently. From the entry on that gives the cluster its secret, and so shows that all
//! members can do so, the hash leaves out empty fields, which only one of two releases may have. The
//! limit of new keys begins there, too, and a later entry raises it.

use std::any::type_name;
use std::fmt::{self, Display};
use std::marker::PhantomData;
use std::mem;
use std::ops::{Bound, Range, RangeBounds};
use std::panic::Location;

use serde::Serialize;
use serde::de::DeserializeOwned;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::frozen::HASH_BYTES;
use super::key::after_all;
use super::merge::Row;
use super::schema;
use super::view::{AnyTable, Declaration};
use super::{Error, Key, Transaction, View};
use crate::encoding::{decode, digest, encode_answer, without_empty_fields};

/// The longest key, with the name of its table. The engine takes 64 KiB.
pub(super) const MAX_KEY_BYTES: usize = 32 << 10;

/// The longest key of a new row: a text of 1,024 bytes, with room for the name of its table and
/// further parts. The engine never evicts the top level of a file's index, which has a whole key
/// for each 4 KiB of the level below. With keys of 4 kB, that would be as large as the file.
const MAX_NEW_KEY_BYTES: usize = 1280;

/// That limit until all members know the greater one.
const MAX_SHORT_KEY_BYTES: usize = 256;

/// The longest encoded value.
const MAX_VALUE_BYTES: usize = 64 << 20;

/// A map from keys to values. Declare it as a constant, and list it in
/// [`TABLES`](super::OnTables::TABLES). It exists once it has a row.
///
/// A set in a value must be [known or declared](crate::encoding#lists-and-sets), or the nodes differ.
/// The type of the values may change as [`encoding`](crate::encoding#changes-of-types) allows. A key
/// has up to 1,280 bytes together with the name of the table, so a text of 1,024 bytes fits.
/// [Long keys take memory](crate::manual::using::tables#limits-and-costs). An encoded value has up
/// to 64 MiB.
///
/// Each method may block, and fails if the disk does or the table
/// [has other types](crate::manual::using::tables#mistakes-in-a-schema).
#[must_use]
pub struct Table<K, V> {
    name: &'static str,
    place: &'static Location<'static>,
    /// The first parts of all keys, after [`of`](Self::of).
    fixed: Vec<u8>,
    /// The table from which `of` has selected these rows, with the fixed parts of its key.
    outer: Option<Declaration>,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K, V> Table<K, V> {
    /// Declares a table. Its name is stored with each row, so it must stay the same.
    ///
    /// # Panics
    ///
    /// If the name has more than 64 bytes. For a constant, that is an error of the compiler.
    #[track_caller]
    pub const fn new(name: &'static str) -> Self {
        assert!(name.len() <= 64, "the name of a table has at most 64 bytes");
        Self {
            name,
            place: Location::caller(),
            fixed: Vec::new(),
            outer: None,
            types: PhantomData,
        }
    }

    /// Returns the same table with other types, which needs no entry of its own in
    /// [`TABLES`](super::OnTables::TABLES). It serves a release that
    /// [changes the types](crate::manual::using::tables#changing-the-schema), and so needs both.
    #[expect(clippy::mem_replace_with_default, reason = "`take` is not const")]
    pub const fn retyped<L, W>(mut self) -> Table<L, W> {
        let table = Table {
            name: self.name,
            place: self.place,
            fixed: mem::replace(&mut self.fixed, Vec::new()),
            outer: self.outer.take(),
            types: PhantomData,
        };
        // A constant cannot run a destructor, and nothing is left to free.
        mem::forget(self);
        table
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
            name: self.name,
            place: self.place,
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
        schema::check(view, &table)?;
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
            let key =
                key.ok_or_else(|| schema::mistaken(view, &table, "a key has another type"))?;
            Ok((key, read_value(&table, view, &value)?))
        })
    }

    /// Sets the value of a key. This also fails if either is beyond its limit, or if the value
    /// cannot be decoded again.
    pub fn insert(&self, tx: &mut Transaction, key: &K, value: &V) -> Result<(), Error> {
        let name = self.name;
        let refuse =
            |why: &dyn Display| Error(format!("cannot insert into the table {name:?}: {why}"));
        let key = self.stored_key(key);
        let encoded = encode_answer(value).map_err(|why| refuse(&why))?;
        let new_limit = match tx.has_short_keys {
            true => MAX_SHORT_KEY_BYTES,
            false => MAX_NEW_KEY_BYTES,
        };
        let has_new_limit = tx.has_secret
            && key.len() > new_limit
            && (key.len() > MAX_KEY_BYTES || tx.get(&key)?.is_none());
        let key_limit = if has_new_limit {
            new_limit
        } else {
            MAX_KEY_BYTES
        };
        for (what, bytes, limit) in [
            ("key", key.len(), key_limit),
            ("value", encoded.len(), MAX_VALUE_BYTES),
        ] {
            if bytes > limit {
                return Err(refuse(&format_args!(
                    "the {what} has {bytes} bytes, and the limit is {limit}"
                )));
            }
        }

        // Each later command that reads such a row would fail.
        decode::<V>(&encoded).map_err(|why| refuse(&why))?;
        let digest = if tx.has_secret {
            without_empty_fields(|| digest(value))
        } else {
            digest(value)
        };
        let hash = xxh3_64_with_seed(&key, digest.map_err(|why| refuse(&why))?);
        let stored = [&hash.to_le_bytes()[..], &encoded].concat();
        schema::before_insert(tx, self.declaration_through::<K>())?;
        tx.write(&key, Some(stored.into()));
        Ok(())
    }

    /// Removes a key, if the table has it.
    pub fn remove(&self, tx: &mut Transaction, key: &K) {
        let key = self.stored_key(key);
        // The transaction takes note of a mistake, which fails the command.
        let is_allowed = schema::check(tx, &self.declaration_through::<K>()).is_ok();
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

/// Returns the rows of a range, or only the error for another type of key.
fn checked_range<'a>(
    view: &'a View,
    table: &Declaration,
    keys: Range<Vec<u8>>,
) -> impl DoubleEndedIterator<Item = Result<Row, Error>> + use<'a> {
    let mistake = schema::check(view, table).err();
    let rows = mistake.is_none().then(|| view.range(keys));
    (mistake.map(Err).into_iter()).chain(rows.into_iter().flatten())
}

fn read_value<V: DeserializeOwned>(
    table: &Declaration,
    view: &View,
    stored: &[u8],
) -> Result<V, Error> {
    let encoded = stored.get(HASH_BYTES..).unwrap_or_default();
    decode(encoded).map_err(|why| schema::unreadable(view, table, why))
}

impl<K, V> AnyTable for Table<K, V> {
    fn identity(&self) -> (&'static str, &'static Location<'static>) {
        (self.name, self.place)
    }
}

impl<K, V> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Table").field(&self.name).finish()
    }
}
