//! The types with which each table was written, by which a node notices a mistake in a schema.
//!
//! A table has a row with lines of text:
//!
//! | line | content |
//! |---|---|
//! | the first | the [parts of its key](super::Key::write_type) |
//! | `+`, a build, a blank and Rust types | a declaration that has inserted a row, and the last build that has done so |
//! | `-` and the same | a declaration that has failed a command by a mistake |
//!
//! The hash of that row is 0, because the names of Rust types depend on the build. So the row
//! travels in snapshots without changing a digest, also through release 0.1.5.

use lsm_tree::Slice;

use super::frozen::{HASH_BYTES, TYPES};

/// The part of a key whose type is not known. It stands for any parts.
pub(super) const UNKNOWN: &str = "_,";

const WRITER: char = '+';
const MISTAKEN: char = '-';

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

    /// Returns the value of that row after an insert by this build, if it changes.
    pub(super) fn as_writer(&self, stored: Option<Types<'_>>, build: &str) -> Option<Slice> {
        // The table was empty if it has other keys.
        let stored = stored.filter(|it| it.allows(&self.key));
        let known = stored
            .map(Types::key)
            .filter(|_| self.key.contains(UNKNOWN));
        let key = known.unwrap_or(&self.key);
        let is_noted = |it: Types<'_>| {
            it.key() == key && it.declarations(WRITER).any(|it| it == (build, self.rust))
        };
        (!stored.is_some_and(is_noted)).then(|| self.with_line(key, WRITER, build, stored))
    }

    /// Returns the value of that row after a mistake, unless it has this one already.
    pub(super) fn as_mistaken(&self, stored: Option<Types<'_>>, build: &str) -> Option<Slice> {
        let key = stored.map_or(UNKNOWN, Types::key);
        let is_noted = |it: Types<'_>| it.declarations(MISTAKEN).any(|(_, it)| it == self.rust);
        (!stored.is_some_and(is_noted)).then(|| self.with_line(key, MISTAKEN, build, stored))
    }

    fn with_line(&self, key: &str, role: char, build: &str, stored: Option<Types<'_>>) -> Slice {
        let own = format!("{role}{build} {}", self.rust);
        let is_other = |line: &&str| read_line(line, role).is_none_or(|(_, it)| it != self.rust);
        let others = stored.iter().flat_map(|it| it.0.lines().skip(1));
        let lines = [key].into_iter().chain(others.filter(is_other));
        let text = Vec::from_iter(lines.chain([&own[..]])).join("\n");
        [&[0; HASH_BYTES], text.as_bytes()].concat().into()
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

    /// Returns the builds and the Rust types of the other declarations that have inserted a row.
    pub(super) fn other_writers(
        self,
        own: &Declaration,
    ) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.declarations(WRITER).filter(|(_, it)| *it != own.rust)
    }

    fn declarations(self, role: char) -> impl Iterator<Item = (&'a str, &'a str)> {
        (self.0.lines().skip(1)).filter_map(move |line| read_line(line, role))
    }
}

/// Returns the build and the Rust types of a line with this role.
fn read_line(line: &str, role: char) -> Option<(&str, &str)> {
    line.strip_prefix(role)?.split_once(' ')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_types_of_a_table_have_these_bytes() {
        let declare = |key: &str, rust| Declaration {
            table: "t",
            key: key.into(),
            rust,
        };
        let (first, second) = (declare("u64,", "(u64, A)"), declare("i64,", "(i64, A)"));
        let row = first.as_writer(None, "a1").unwrap();
        assert_eq!(first.as_writer(Types::read(&row), "a1"), None);
        let row = second.as_mistaken(Types::read(&row), "a1").unwrap();
        assert_eq!(second.as_mistaken(Types::read(&row), "b2"), None);
        let row = first.as_writer(Types::read(&row), "b2").unwrap();
        assert_eq!(first.row_key(), b"at");
        assert_eq!(row, b"\0\0\0\0\0\0\0\0u64,\n-a1 (i64, A)\n+b2 (u64, A)");
    }
}
