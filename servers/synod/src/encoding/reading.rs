//! The *reading* of a command: its bytes after a program has decoded it and encoded it again. It
//! shows what the program has dropped, replaced or filled in, behind any attribute of serde.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::reader::{Head, Reader};
use super::{
    EncodingError, FAILURE, MAX_DEPTH, NIL, decode, encode, failure, open, printable, read,
    show_leaf,
};

/// The hash of the keys that lead to a value, and the last of them. It has no position in a
/// sequence, because each process has its own order for a `HashSet`.
type Field<'a> = (u64, &'a [u8]);

/// Returns the reading of a command by the type `T`, or a [`failure`].
pub(crate) fn of<T: Serialize + DeserializeOwned>(command: &[u8]) -> Bytes {
    // A variant that only earlier clients send may have `skip_serializing`.
    let again = |it: T| encode(&it).unwrap_or_else(|_| Bytes::copy_from_slice(command));
    decode(command).map_or_else(failure, again)
}

/// Decodes a command. Also returns its reading, if that lacks or replaces a value of the command.
pub(crate) fn decode_lossy<T: Serialize + DeserializeOwned>(
    command: &[u8],
) -> Result<(T, Option<Bytes>), EncodingError> {
    let mut reader = open::<T>(command, MAX_DEPTH)?;
    let value = read(&mut reader)?;
    if reader.has_ignored {
        decode::<T>(command)?;
    }

    let reading = reader.may_be_lossy.then(|| encode(&value).ok()).flatten();
    let is_lossy = |it: &Bytes| {
        // Counting spares the comparison for a command whose maps only have another order.
        it != command && counts(it) != counts(command) && difference(command, command, it).is_some()
    };
    // A reading can stand for the command only if it is read without a further change.
    let is_stable = |it: &Bytes| difference(it, it, &of::<T>(it)).is_none();
    Ok((value, reading.filter(is_lossy).filter(is_stable)))
}

/// Describes a field in which two readings of a command differ.
///
/// A field that only one reading has counts only if the command sets it. Otherwise it is a new
/// field with its default, as in the replay of an earlier command.
pub(crate) fn difference(command: &[u8], expected: &[u8], found: &[u8]) -> Option<String> {
    if expected == found {
        return None;
    } else if let [FAILURE, why @ ..] = found {
        return Some(printable(&String::from_utf8_lossy(why)));
    }

    let [command, expected, found] = [command, expected, found].map(fields);
    expected.keys().chain(found.keys()).find_map(|field| {
        let pair = [expected.get(field), found.get(field)];
        let mut sent = command.get(field).into_iter().flatten();
        if pair[0] == pair[1] || pair.contains(&None) && sent.all(|it| *it == [NIL]) {
            return None;
        }
        // As text, a number is equal in all widths.
        let [expected, found] = pair.map(|leaves| {
            let shown = leaves.map(|all| Vec::from_iter(all.iter().map(|it| show_leaf(it))));
            shown.map_or_else(|| "nothing".into(), |all| all.join(", "))
        });
        let name = show_leaf(field.1);
        (expected != found)
            .then(|| format!("it reads {name:.50} as {found:.50}, not {expected:.50}"))
    })
}

/// Returns the sorted leaves of each field of a value.
fn fields(value: &[u8]) -> BTreeMap<Field<'_>, Vec<&[u8]>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    if let Ok(mut reader) = open::<()>(value, 0) {
        let mut note = |field, leaf| all.entry(field).or_default().push(leaf);
        walk(&mut reader, (0, b"\xa7command"), MAX_DEPTH, &mut note);
    }
    all.values_mut().for_each(|leaves| leaves.sort_unstable());
    all
}

/// Notes each leaf of the next value, and a string for each map and `Some`, which may be empty.
/// Fails if the value is incomplete or has more `levels`.
fn walk<'a>(
    reader: &mut Reader<'a>,
    field: Field<'a>,
    levels: usize,
    note: &mut dyn FnMut(Field<'a>, &'a [u8]),
) -> Option<()> {
    let levels = levels.checked_sub(1)?;
    match reader.head().ok()? {
        Head::Leaf(leaf) => note(field, leaf),
        Head::Some => {
            note(field, b"\xa4Some");
            walk(reader, field, levels, note)?;
        }
        Head::Seq(len) => (0..len).try_for_each(|_| walk(reader, field, levels, note))?,
        Head::Map(len) => {
            note(field, b"\xa4{..}");
            for _ in 0..len {
                let mut inner = field;
                let mut extend = |_, key| inner = (xxh3_64_with_seed(key, inner.0), key);
                walk(reader, field, levels, &mut extend)?;
                walk(reader, inner, levels, note)?;
            }
        }
    }
    Some(())
}

/// Returns how often each byte occurs.
fn counts(bytes: &[u8]) -> [u32; 256] {
    let mut counts = [0; 256];
    bytes.iter().for_each(|it| counts[usize::from(*it)] += 1);
    counts
}
