//! The types with which each table was written, by which a node notices a mistake in a schema.
//!
//! A table has a row with lines of text:
//!
//! | line | content |
//! |---|---|
//! | the first | the [parts of its key](super::Key::write_type) |
//! | `+` and Rust types | a declaration that has inserted a row |
//! | `-` and Rust types | a declaration that has failed a command by a mistake |
//!
//! The hash of that row is 0, because the names of Rust types depend on the build. So the row
//! travels in snapshots without changing a digest, also through release 0.1.5.

use std::collections::BTreeSet;

use lsm_tree::Slice;

use super::frozen::{HASH_BYTES, TYPES};

/// The part of a key whose type is not known. It stands for any parts.
pub(super) const UNKNOWN: &str = "_,";

const WRITER: char = '+';
const MISTAKEN: char = '-';

/// The names and the Rust types of the declarations through which this program has inserted rows.
pub(super) type Writers = BTreeSet<(&'static str, &'static str)>;

/// The name and the types of a [`Table`](super::Table), before any `of`.
#[derive(Clone, Debug)]
pub(super) struct Declaration {
    pub(super) table: &'static str,
    /// The parts of the key.
    pub(super) key: String,
    /// The Rust types of the key and the value.
    pub(super) rust: &'static str,
}

/// The stored types of a table.
#[derive(Clone, Copy)]
pub(super) struct Types<'a>(&'a str);

impl Declaration {
    /// Returns the key of the row with the types of this table.
    pub(super) fn row_key(&self) -> Vec<u8> {
        [TYPES.start, self.table.as_bytes()].concat()
    }

    /// Returns the value of that row after an insert, if it changes.
    pub(super) fn as_writer(&self, stored: Option<Types<'_>>) -> Option<Slice> {
        // The table was empty if it has other keys.
        let stored = stored.filter(|it| it.allows(&self.key));
        let known = stored
            .map(Types::key)
            .filter(|_| self.key.contains(UNKNOWN));
        self.with_line(known.unwrap_or(&self.key), WRITER, stored)
    }

    /// Returns the value of that row after a mistake, unless it has this one already.
    pub(super) fn as_mistaken(&self, stored: Option<Types<'_>>) -> Option<Slice> {
        self.with_line(stored.map_or(UNKNOWN, Types::key), MISTAKEN, stored)
    }

    fn with_line(&self, key: &str, role: char, stored: Option<Types<'_>>) -> Option<Slice> {
        let has_line = stored.is_some_and(|it| it.declarations(role).any(|it| it == self.rust));
        if has_line && stored.map(Types::key) == Some(key) {
            return None;
        }
        let lines = stored.map_or("", |it| &it.0[it.key().len()..]);
        let own = (!has_line).then(|| format!("\n{role}{}", self.rust));
        let text = [key, lines, &own.unwrap_or_default()].concat();
        Some([&[0; HASH_BYTES], text.as_bytes()].concat().into())
    }
}

impl<'a> Types<'a> {
    pub(super) fn read(value: &'a [u8]) -> Option<Self> {
        str::from_utf8(value.get(HASH_BYTES..)?).ok().map(Self)
    }

    pub(super) fn key(self) -> &'a str {
        self.0.lines().next().unwrap_or_default()
    }

    /// Returns whether keys with these parts may be those of the table.
    pub(super) fn allows(self, key: &str) -> bool {
        let (mut own, mut other) = (self.key().split_inclusive(','), key.split_inclusive(','));
        loop {
            match (own.next(), other.next()) {
                (None, None) | (Some(UNKNOWN), _) | (_, Some(UNKNOWN)) => return true,
                (own, other) if own != other => return false,
                _ => {}
            }
        }
    }

    /// Returns the Rust types of a declaration other than `own` that has inserted a row.
    pub(super) fn other_writer(self, own: &Declaration) -> Option<&'a str> {
        self.declarations(WRITER).find(|it| *it != own.rust)
    }

    fn declarations(self, role: char) -> impl Iterator<Item = &'a str> {
        (self.0.lines().skip(1)).filter_map(move |line| line.strip_prefix(role))
    }
}
