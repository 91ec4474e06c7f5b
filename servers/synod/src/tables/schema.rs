//! The types with which each table was written, and what follows from an access with other types.
//!
//! A table has a row with lines of text:
//!
//! | line | content |
//! |---|---|
//! | the first | the [parts of its key](super::Key::write_type) |
//! | `+` and Rust types | a declaration that has inserted a row |
//! | `-`, a number and Rust types | a declaration that has failed a command under that list of builds |
//!
//! The hash of that row is 0, because the names of Rust types depend on the build. So the row
//! travels in snapshots without changing a digest, also through release 0.1.5.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::panic::Location;

use lsm_tree::Slice;

use super::frozen::{HASH_BYTES, TYPES};
use super::key::{self, UNKNOWN, after_all};
use super::view::Declaration;
use super::{Error, Transaction, View};
use crate::api::{Step, TypeCheck};
use crate::replicated::UPGRADE;

const WRITER: char = '+';
const MISTAKEN: char = '-';

const ADVICE: &str = "give each table a name of its own, and for other types copy its rows to a new table in a new `VERSION`";

/// The first declaration of each table through which this process has inserted a row, since the
/// cluster has its present version.
#[derive(Default)]
pub(super) struct Writers {
    version: u32,
    /// The place is `None` once the node has warned of a second one.
    first: BTreeMap<&'static str, (&'static str, Option<&'static Location<'static>>)>,
}

impl Writers {
    /// Ends a command, and returns its mistake, which fails it. That is right only if it fails on all
    /// nodes. Otherwise this returns an error, which stops the node.
    ///
    /// | case | the other nodes | so |
    /// |---|---|---|
    /// | the declaration has failed a command under this list of builds | have it, too | the command fails |
    /// | the log lists this build | have its types, unless a release changes the effect | the command fails |
    /// | this process has inserted through another declaration | have both, too | the command fails |
    /// | otherwise | may have applied the command with the earlier types | the node stops |
    pub(super) fn judge(
        &mut self,
        tx: &mut Transaction,
        step: &mut Step,
    ) -> Result<Option<Error>, String> {
        if std::mem::replace(&mut self.version, step.version) != step.version {
            self.first.clear();
        }
        for table in tx.writers.drain(..) {
            self.add(&table, step);
        }
        let Some((table, why)) = tx.view.mistake.take() else {
            return Ok(None);
        };
        tx.roll_back();
        let (key, lines) = stored(tx, &table);
        let mistake = &format!("{} {}", step.builds_since.0, table.rust);
        if !declarations(lines, MISTAKEN).any(|it| it == mistake) {
            let has_both = (self.first.get(table.name)).is_some_and(|(it, _)| *it != table.rust);
            if step.type_check != TypeCheck::Listed && !has_both {
                return Err(format!(
                    "{why}; another build may have applied this command, so this node stops; leave the \
                     others running, and follow \"Mistakes in a schema\" in the manual"
                ));
            }
            let row = with_line(key, lines, MISTAKEN, mistake);
            tx.write(&row_key(&table), Some(row));
            tx.keep();
            step.needs_this_build = true;
            step.mistake = Some(format!(
                "has failed the command of entry {}: {why}",
                step.index.0
            ));
        }
        Ok(Some(why))
    }

    /// Warns of a second declaration. With equal keys, no row shows that it means another table.
    fn add(&mut self, table: &Declaration, step: &mut Step) {
        let Declaration { name, place, .. } = *table;
        let (_, first) = self.first.entry(name).or_insert((table.rust, Some(place)));
        if let Some(first) = first.take_if(|it| *it != place) {
            step.mistake = Some(format!(
                "inserts into the table {name:?} through two declarations, at {first} and {place}; \
                 declare it once, or {ADVICE}"
            ));
        }
    }
}

/// Fails if the table has rows whose keys are of another type. An empty table may change its type.
pub(super) fn check(view: &View, table: &Declaration) -> Result<(), Error> {
    let (stored, _) = stored(view, table);
    if key::are_alike(stored, &table.key) || outer_keys(view, table)?.is_empty() {
        return Ok(());
    }
    let [stored, own] = [stored, &table.key].map(|it| it.trim_end_matches(','));
    let why = format_args!("its keys are stored as ({stored}), and this declaration has ({own})");
    Err(mistaken(view, table, why))
}

/// Checks an insert, and stores its types.
pub(super) fn before_insert(tx: &mut Transaction, table: Declaration) -> Result<(), Error> {
    if !tx.stores_types {
        return check(tx, &table);
    }
    let (before, lines) = stored(tx, &table);
    let is_noted = declarations(lines, WRITER).any(|it| it == table.rust);
    let is_open = || table.key.contains(UNKNOWN) && key::are_alike(before, &table.key);
    let key = match before == table.key || is_noted && is_open() {
        true => before,
        false => next_key_type(tx, &table, before)?,
    };
    if key != before || !is_noted {
        let row = with_line(key, lines, WRITER, table.rust);
        tx.write(&row_key(&table), Some(row));
    }
    if tx.writers.iter().all(|it| it.place != table.place) {
        tx.writers.push(table);
    }
    Ok(())
}

/// Returns the type of a table's keys after an insert by a declaration that does not have the type
/// `before`. The rows of release 0.1.5 have no stored type, so their first and last key stand for it.
fn next_key_type<'a>(
    view: &View,
    table: &'a Declaration,
    before: &'a str,
) -> Result<&'a str, Error> {
    check(view, table)?;
    let keys = outer_keys(view, table)?;
    if !keys.is_empty() && table.key.contains(UNKNOWN) && before != UNKNOWN {
        return Ok(before);
    }
    match keys.iter().filter(|it| key::fits(&table.key, it)).count() {
        fitting if fitting == keys.len() => Ok(&table.key),
        0 => Err(mistaken(view, table, "its keys have another type")),
        // Two tables have shared this name, and either type would lock the other's rows away.
        _ => Ok(before),
    }
}

/// Takes note of a value that cannot be decoded. If only this declaration has written the table, a
/// later release may have changed its types, and other nodes may read the row.
pub(super) fn unreadable(view: &View, table: &Declaration, why: impl Display) -> Error {
    let (_, lines) = stored(view, table);
    match declarations(lines, WRITER).find(|it| *it != table.rust) {
        Some(other) => mistaken(view, table, format_args!("it has rows of {other}: {why}")),
        // No build has inserted a row since release 0.1.5.
        None if declarations(lines, WRITER).next().is_none() => mistaken(view, table, why),
        None => view.fail(format_args!(
            "cannot read a row of the table {:?}: {why}; {UPGRADE}",
            table.name
        )),
    }
}

/// Takes note of an access with other types than the table has.
pub(super) fn mistaken(view: &View, table: &Declaration, why: impl Display) -> Error {
    let Declaration { name, rust, .. } = table;
    let error = Error(format!(
        "cannot use the table {name:?} with the key and value {rust}: {why}; {ADVICE}"
    ));
    view.mistake.get_or_init(|| (table.clone(), error.clone()));
    error
}

/// Returns the first and the last key of a table, as far as it has rows.
fn outer_keys(view: &View, table: &Declaration) -> Result<Vec<Vec<u8>>, Error> {
    let prefix = [&[table.name.len() as u8], table.name.as_bytes()].concat();
    let mut rows = view.range(prefix.clone()..after_all(prefix.clone()));
    let outer = rows.next().into_iter().chain(rows.next_back());
    outer.map(|row| Ok(row?.0[prefix.len()..].into())).collect()
}

fn row_key(table: &Declaration) -> Vec<u8> {
    [TYPES.start, table.name.as_bytes()].concat()
}

/// Returns the stored type of a table's keys, and the lines after it.
fn stored<'a>(view: &'a View, table: &Declaration) -> (&'a str, &'a str) {
    let key = &row_key(table)[..];
    let row = view.writes.get(key).or_else(|| view.stored.types.get(key));
    let text = row.and_then(|it| str::from_utf8(it.as_ref()?.get(HASH_BYTES..)?).ok());
    (text.and_then(|it| it.split_once('\n'))).unwrap_or((UNKNOWN, ""))
}

fn declarations(lines: &str, role: char) -> impl Iterator<Item = &str> {
    lines.lines().filter_map(move |it| it.strip_prefix(role))
}

/// Returns the row of a table's types, in which a declaration has this role.
fn with_line(key: &str, lines: &str, role: char, rust: &str) -> Slice {
    let mut text = format!("{key}\n{lines}");
    if !declarations(lines, role).any(|it| it == rust) {
        text += &format!("{role}{rust}\n");
    }
    [&[0; HASH_BYTES], text.as_bytes()].concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_types_of_a_table_have_these_bytes() {
        let table = Declaration {
            name: "t",
            key: "i64,".into(),
            rust: "(i64, A)",
            place: Location::caller(),
        };
        assert_eq!(row_key(&table), b"at");
        let bytes = b"\0\0\0\0\0\0\0\0u64,\n+(u64, A)\n-7 (i64, A)\n";
        assert_eq!(
            with_line("u64,", "+(u64, A)\n", MISTAKEN, "7 (i64, A)"),
            bytes
        );
        assert_eq!(
            with_line("u64,", "+(u64, A)\n-7 (i64, A)\n", WRITER, "(u64, A)"),
            bytes
        );
    }
}
