//! The encoding of typed values: a format byte, then `MessagePack` with the names of fields and
//! variants.
//!
//! # Changes of types
//!
//! Commands stay in the log and states stay in snapshots, so each release of an application must
//! read what earlier ones have written. Test that with [`decode`] on bytes from [`encode`] that you
//! keep.
//!
//! | change | later releases read earlier data | earlier releases read later data |
//! |---|---|---|
//! | reorder fields or variants; rename a type | yes | yes |
//! | add a variant | yes | until the variant is used |
//! | add a field with `#[serde(default, skip_serializing_if = "...")]` | yes | until the field is set |
//! | widen an integer up to 64 bits; change `T` to `Option<T>` | yes | until a new value is used |
//! | widen an integer to 128 bits | yes | no |
//! | rename a field or variant | with `#[serde(rename = "old")]` | the same |
//! | remove a field or variant of a command or state | no | |
//!
//! A server refuses a command with an unknown field or variant. If it meets one in the log or in a
//! snapshot, it stops: to skip it would give the replicas different states. So raise
//! [`Replicated::VERSION`](crate::Replicated::VERSION) with each addition, and use the addition
//! only in that version of the cluster. [Upgrading an application](crate::manual::using::upgrades)
//! has the procedure. Clients ignore unknown fields of responses and answers.
//!
//! Upgrade servers before clients. Within a type with `tag`, `untagged` or `flatten`, an old server
//! ignores a new field and applies the command. After its upgrade, the server replays the command
//! with that field, reaches a different state, and stops. If you have upgraded clients first, take
//! a snapshot on each node before you upgrade the servers.
//!
//! # Limits
//!
//! A command, a query and a result may have 128 levels. The innermost value is one level. Each
//! struct, tuple and collection around it adds one, and so does a variant with content.
//!
//! The state of a server may have any depth. Beyond 256 levels, the server encodes, decodes,
//! compares and drops it on a thread whose stack is as large as that needs, up to 2 GiB. It
//! compares no order of an undeclared sequence there. [`Typed`](crate::Typed) and your own calls of
//! [`digest`] in `apply` keep the limit of 256 levels.
//!
//! Your own code recurses, too, as when `apply` drops a deep part of the state. It has a stack of
//! 256 MiB, which takes memory only as far as it is used. It has the usual stack of a thread with
//! `ApplyOn::Driver`, on a 32-bit system, and if Linux counts unused memory, as under `ulimit -v`
//! or `ulimit -d`. The environment variable `RUST_MIN_STACK` raises both sizes. If you call
//! `Survivor::into_backup` yourself, the commands run on the stack of your thread.
//!
//! # Binary data
//!
//! serde treats a `Vec<u8>` as a list of numbers. Random bytes then grow by half, and take about a
//! hundred times as long to encode. [`Bytes`] keeps its length, and so does a
//! `Vec<u8>` with `#[serde(with = "serde_bytes")]`.
//!
//! # Attributes of serde
//!
//! Values arrive unchanged, including `Some(None)`, `Some(())`, 128-bit integers, NaN and maps with
//! keys of any type. So do types with `default`, `rename`, `transparent`, `flatten`, `tag` or
//! `untagged`, with these exceptions:
//!
//! - Within `flatten`, `untagged` and `tag` without `content`, serde reads from a buffer. A 128-bit
//!   integer fails to decode there, and so does a type with another form for humans, such as
//!   `IpAddr`. The buffer hides unknown fields, so a node drops them silently;
//!   `deny_unknown_fields` refuses them.
//! - `untagged` reads the first variant that fits, and `other` replaces an unknown variant. Neither
//!   is an error.
//! - `skip_deserializing` fails to decode, as an unknown field. `skip_serializing` and
//!   `skip_serializing_if` fail without `default`.
//! - A field with `skip`, or with `skip_serializing` and `default`, arrives as its default. If a
//!   struct has such a field, a server refuses the initial state, and neither writes nor loads a
//!   snapshot, unless the state implements [`restored`](crate::Replicated::restored). It finds the
//!   field by the size of the struct. So it misses one that fits into padding, one of a variant or
//!   a tuple struct, and one of a struct that serde buffers or that omits another field by
//!   `skip_serializing_if`. The check reads private names of serde, and is off if those change.
//! - `with`, `from` and `into` must be inverse to each other, and `skip_serializing_if` must omit
//!   only the `default`. A node refuses to take a snapshot that reads back with another [`digest`],
//!   apart from the order of undeclared sequences. Commands and results have no such check.
//!
//! A collection that reuses keys, such as `Slab`, does not serialise the order of its free keys. It
//! hands out other keys after a restore, and nothing detects that beforehand. Use a counter and a map.
//!
//! # Lists and sets
//!
//! Nodes compare the order of a sequence, unless it is a `HashSet`, a `BTreeSet`, a `BinaryHeap`,
//! or declared as a [`set`]. They ignore the order of a map, except in an `IndexMap` that is
//! declared as a [`list`].
//!
//! Serde shows some sets as lists: those of most other crates, copies that `into` or
//! `serialize_with` make, and those in an enum that serde buffers for `flatten` or `tag`. So a node
//! decodes a copy of the state in which each undeclared sequence but an `IndexSet` has duplicates.
//! If a type drops, moves or refuses them, the node ignores the order of that field, and warns of
//! the first such field. If `Replicated::digest` hashes a value other than `self`, the warning
//! calls that value `state`, and its other undeclared sequences may lose their order, too.
//!
//! If the field in the warning is really a list, such as a full `ArrayVec`, declare it as a
//! [`list`]. To declare sets that are the items of a list, wrap each in a newtype, and put the
//! attribute on the field of the newtype.
//!
//! The node catches a panic at the duplicates. With `panic = "abort"` it cannot, so declare each
//! sequence whose `Deserialize` may panic.
//!
//! For this test, commands wait while the state is encoded, as for a snapshot, and another thread
//! decodes it twice. Each list grows by twice its first item. The search for a field that fails
//! repeats the decoding up to 32 times, and ignores the order of the fields that it does not reach.
//! A state whose sequences are all declared has none of these costs.

#[cfg(any(test, feature = "test"))]
mod description;
mod error;
mod leaf;
mod order;
mod reader;
pub(crate) mod reading;
pub(crate) mod round_trip;
mod skipped;
pub(crate) mod stack;
#[cfg(test)]
mod tests;
mod writer;

use std::any::type_name;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use bytes::Bytes;
use rmp_serde::encode::Error;
use serde::Serialize;
use serde::de::DeserializeOwned;

#[cfg(any(test, feature = "test"))]
pub(crate) use description::describe;
use order::Trial;
pub use order::{list, set};
use reader::{Head, Reader};
use round_trip::TRIAL;
use skipped::Search;
pub(crate) use skipped::{into_skipping_type, skipping_type};
use writer::{Mode, Writer};

/// The first byte of a value.
const FORMAT: u8 = 1;

/// The first byte of an error text that replaces a response or an answer.
const FAILURE: u8 = 0;

/// The [`failure`] that replaces the response to a command that has panicked. The node cannot know
/// whether the others have panicked, too.
pub(crate) const PANICKED: &[u8] =
    b"\0it has panicked, and each node on which it did has undone it; see the servers' logs";

/// The first words of the error for bytes of another type. Clients know them from all releases.
const CANNOT_DECODE: &str = "cannot decode";

/// `None` and `()`.
const NIL: u8 = 0xc0;

/// The header of a map with one entry, which is the form of a variant with content.
const VARIANT: u8 = 0x81;

/// The bytes for each `Some` directly around [`NIL`]; other values need none. They begin a pair
/// whose first item is an empty extension value, in a longer form than `rmp_serde` ever writes.
const SOME: &[u8] = &[0x92, 0xc8, 0, 0, b'S'];

/// The most levels of a command, a query or a result. All releases must agree on it.
const MAX_DEPTH: usize = 128;

/// The most levels of a state outside of [`stack::with_room`]. See
/// `the_deepest_state_leaves_half_of_the_stack_free`.
const MAX_STATE_DEPTH: usize = 256;

/// The largest buffer that a thread keeps as [`SPARE`], in bytes.
const SPARE_BYTES: usize = 1024;

thread_local! {
    /// The buffer in which this thread writes commands, queries and results.
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// A value that cannot be encoded, or bytes that are not a value of the expected type.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct EncodingError(String);

/// Encodes a command or a query.
///
/// # Errors
///
/// The value is nested more than 128 levels deep, or its `Serialize` fails.
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Result<Bytes, EncodingError> {
    write_message(value, Mode::Plain)
}

/// Decodes a value as a server decodes a command.
///
/// # Errors
///
/// The bytes are not exactly one `T`, have an unknown field, or are nested more than 128 levels
/// deep.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, EncodingError> {
    read_strictly(bytes, MAX_DEPTH)
}

/// Returns the hash by which nodes compare their states. It is the same on all platforms and in all
/// releases. It is not cryptographic.
///
/// The digest covers what `Serialize` shows. It does not depend on the changes of types that
/// [the table](self#changes-of-types) allows, on the bits of a NaN, or on the sign of a zero.
///
/// Values with equal encodings have equal digests, unless order counts in only one of them.
///
/// Order counts in each sequence that is not a [known or declared set](self#lists-and-sets),
/// whatever pointers and attributes surround it. So it counts in an `IndexSet` and in the arrays of
/// a `serde_json::Value`. A manual `Serialize` must sort a set that it writes as a string, as bytes
/// or as a tuple.
///
/// While a node runs [`Replicated::digest`](crate::Replicated::digest), this function takes part in
/// the test for undeclared sets, and may return other numbers: do not keep those. Elsewhere, as in
/// `apply`, a set that serde shows as a list must be declared.
///
/// ```
/// use std::collections::HashSet;
/// use synod::encoding::digest;
///
/// assert_eq!(digest(&HashSet::from([1, 2, 3]))?, digest(&HashSet::from([3, 2, 1]))?);
/// assert_ne!(digest(&vec![1, 2, 3])?, digest(&vec![3, 2, 1])?);
/// # Ok::<(), synod::encoding::EncodingError>(())
/// ```
///
/// # Errors
///
/// The value exceeds [the limit](self#limits) of 256 levels, or its `Serialize` fails.
pub fn digest<T: Serialize + ?Sized>(value: &T) -> Result<u64, EncodingError> {
    let writer = write_with(value, DIGEST.get(), MAX_STATE_DEPTH, TRIAL.take())?;
    TRIAL.set(writer.trial);
    Ok(xxhash_rust::xxh3::xxh3_64(&writer.out))
}

thread_local! {
    static DIGEST: Cell<Mode> = const { Cell::new(Mode::Digest) };
}

/// Runs `work`, in which a new field changes no [`digest`] while it is `None`, zero or empty.
pub(crate) fn without_empty_fields<T>(work: impl FnOnce() -> T) -> T {
    let outer = DIGEST.replace(Mode::SparseDigest);
    let outcome = catch_unwind(AssertUnwindSafe(work));
    DIGEST.set(outer);
    outcome.unwrap_or_else(|panic| resume_unwind(panic))
}

/// Encodes a response or an answer. The items of a `HashMap`, a `HashSet` or a declared set are
/// sorted, because a watch compares bytes. `flatten` hides the type of a map.
pub(crate) fn encode_answer<T: Serialize>(value: &T) -> Result<Bytes, EncodingError> {
    write_message(value, Mode::Sorted)
}

/// Encodes a state, which may be deeper than a command.
pub(crate) fn encode_state<T: Serialize>(state: &T) -> Result<Bytes, EncodingError> {
    Ok(write(state, Mode::Plain, MAX_STATE_DEPTH)?.out.into())
}

/// Decodes a state from a snapshot, for [`Replicated::migrate`](crate::Replicated::migrate).
///
/// # Errors
///
/// As for [`decode`]. The limit is 256 levels, except while a server runs `migrate`.
pub fn decode_state<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, EncodingError> {
    read_strictly(bytes, MAX_STATE_DEPTH)
}

/// Decodes as [`decode_state`] does, and also returns whether [`skipping_type`] may find a struct.
pub(crate) fn decode_snapshot<T: DeserializeOwned>(
    bytes: &[u8],
) -> Result<(T, bool), EncodingError> {
    let search = Search::default();
    let mut reader = open(bytes, MAX_STATE_DEPTH, type_name::<T>())?;
    reader.search = Some(&search);
    let state = read_known(bytes, &mut reader)?;
    Ok((state, reader.skipping.is_some()))
}

/// Decodes a response or an answer, and ignores unknown fields.
pub(crate) fn decode_result<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, EncodingError> {
    match bytes {
        [FAILURE, why @ ..] => Err(EncodingError(printable(&String::from_utf8_lossy(why)))),
        _ => read(&mut open(bytes, MAX_DEPTH, type_name::<T>())?),
    }
}

/// Returns whether an answer says that the node could not decode its query.
pub(crate) fn is_undecodable(answer: &[u8]) -> bool {
    matches!(answer, [FAILURE, why @ ..] if why.starts_with(CANNOT_DECODE.as_bytes()))
}

/// Decodes a result for a client. If the releases may differ, the error names the order of an upgrade.
pub(crate) fn decode_for_client<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    decode_result(bytes).map_err(|why| match bytes {
        [FORMAT, ..] => format!("{why}; if the servers have a later release, upgrade this client: all clients must know a new variant before the servers send it"),
        _ if is_undecodable(bytes) => format!("{why}; if this client has a later release, upgrade the servers first"),
        _ => why.0,
    })
}

/// Returns the names of the variants of an enum or of a newtype around one, and none for another
/// type.
pub(crate) fn variants<T: DeserializeOwned>() -> &'static [&'static str] {
    let mut reader = Reader::default();
    let _ = T::deserialize(&mut reader);
    reader.variants
}

/// Returns the outermost variant of an encoded enum. A string and a struct of one field look the
/// same, so look the result up in [`variants`].
pub(crate) fn variant(bytes: &[u8]) -> Option<&str> {
    let ([FORMAT, VARIANT, name @ ..] | [FORMAT, name @ ..]) = bytes else {
        return None;
    };
    // Without the bound, a long string would be checked for UTF-8.
    rmp_serde::from_slice(&name[..name.len().min(1024)]).ok()
}

/// Returns the words that follow "command" or "query" in a message: the size of the request, and its
/// variant if that is one of `variants`. The values stay out, because they may be secrets.
pub(crate) fn outline(request: &[u8], variants: &[&str]) -> String {
    let size = request.len();
    match variant(request).filter(|it| variants.contains(it)) {
        Some(name) => format!("`{name}` of {size} bytes"),
        None => format!("of {size} bytes"),
    }
}

/// Returns the bytes that report an error to [`decode_result`].
pub(crate) fn failure(error: impl ToString) -> Bytes {
    [&[FAILURE], error.to_string().as_bytes()].concat().into()
}

fn write<T: Serialize + ?Sized>(it: &T, mode: Mode, depth: usize) -> Result<Writer, EncodingError> {
    write_with(it, mode, depth, None)
}

fn write_with<T: Serialize + ?Sized>(
    it: &T,
    mode: Mode,
    depth: usize,
    trial: Option<Box<Trial>>,
) -> Result<Writer, EncodingError> {
    Writer::run(it, mode, depth, trial, Vec::new())
        .map_err(|error| unencodable(type_name::<T>(), &error, depth))
}

/// Writes a command, a query or a result.
fn write_message<T: Serialize + ?Sized>(it: &T, mode: Mode) -> Result<Bytes, EncodingError> {
    // The destructor of another thread-local value may send a command.
    let spare = SPARE.try_with(Cell::take).unwrap_or_default();
    match Writer::run(it, mode, MAX_DEPTH, None, spare) {
        Ok(writer) => Ok(finish(writer.out)),
        Err(error) => Err(unencodable(type_name::<T>(), &error, MAX_DEPTH)),
    }
}

/// Copies a short value out of its buffer. That allocates once, and not at all for `()` and `None`.
fn finish(out: Vec<u8>) -> Bytes {
    if out.capacity() > SPARE_BYTES {
        // Sessions and watches keep the value, and count only its length.
        return out.into_boxed_slice().into();
    }
    let bytes = match out[..] {
        [FORMAT, NIL] => Bytes::from_static(&[FORMAT, NIL]),
        _ => Bytes::copy_from_slice(&out),
    };
    _ = SPARE.try_with(|spare| spare.set(out));
    bytes
}

fn unencodable(name: &str, error: &Error, depth: usize) -> EncodingError {
    let rule = match error {
        Error::DepthLimitExceeded if depth == MAX_STATE_DEPTH => {
            format!(": it has more than {depth} levels, and no larger stack is available")
        }
        Error::DepthLimitExceeded => format!(": it has more than {depth} levels"),
        _ => String::new(),
    };
    EncodingError(format!("cannot encode {name}: {error}{rule}"))
}

/// Checks the format, and returns a deserializer. An error has the `name` of the expected type.
#[inline]
fn open<'a>(bytes: &'a [u8], levels: usize, name: &str) -> Result<Reader<'a>, EncodingError> {
    let [FORMAT, rest @ ..] = bytes else {
        let why = format!("the format is {:?}, not {FORMAT}", bytes.first());
        return Err(undecodable(name, &why));
    };
    Ok(Reader::new(rest, levels))
}

fn read<T: DeserializeOwned>(reader: &mut Reader<'_>) -> Result<T, EncodingError> {
    let why = match T::deserialize(&mut *reader) {
        Ok(value) if reader.rest.is_empty() => return Ok(value),
        Ok(_) => format!("excess bytes: {}", reader.rest.len()),
        Err(error) => error.to_string(),
    };
    Err(undecodable(type_name::<T>(), &why))
}

/// Reads a value, and refuses unknown fields.
fn read_strictly<T: DeserializeOwned>(bytes: &[u8], levels: usize) -> Result<T, EncodingError> {
    read_known(bytes, &mut open(bytes, levels, type_name::<T>())?)
}

/// Does the same with a reader that is at the start of `bytes`.
#[inline]
fn read_known<T: DeserializeOwned>(
    bytes: &[u8],
    reader: &mut Reader<'_>,
) -> Result<T, EncodingError> {
    match (read(reader), reader.ignored_at) {
        (Ok(_), Some(rest)) => Err(undecodable(type_name::<T>(), &unknown_field(bytes, rest))),
        (result, _) => result,
    }
}

/// Names the field whose value begins `rest` bytes before the end. The path to it stays out, because
/// the keys of a map look like fields.
fn unknown_field(bytes: &[u8], rest: usize) -> String {
    let mut reader = Reader::new(&bytes[1..], 0);
    match seek(&mut reader, rest, MAX_STATE_DEPTH, &[]) {
        None => "unknown field in the key of a map, or beside a malformed value".into(),
        Some(key) => match key.map(rmp_serde::from_slice::<&str>) {
            Some(Ok(field)) => format!("unknown field `{field}`"),
            Some(Err(_)) | None => "the type ignores a value".into(),
        },
    }
}

/// Reads the next value, which has this `key`, up to the one that begins `rest` bytes before the
/// end. Returns the key of that value, if it has come. Fails within a key, and beyond `levels`,
/// which a type that swallows errors may not have counted.
fn seek<'a>(
    reader: &mut Reader<'a>,
    rest: usize,
    levels: usize,
    key: &'a [u8],
) -> Option<Option<&'a [u8]>> {
    let levels = levels.checked_sub(1)?;
    if reader.rest.len() == rest {
        return Some(Some(key));
    }
    let (len, is_map) = match reader.raw_head().ok()? {
        Head::Leaf(_) => return Some(None),
        Head::Some => return seek(reader, rest, levels, key),
        Head::Seq(len) => (len, false),
        Head::Map(len) => (len, true),
    };
    for _ in 0..len {
        let start = reader.rest;
        if is_map && seek(reader, rest, levels, &[])?.is_some() {
            return None;
        }
        let key = &start[..start.len() - reader.rest.len()];
        if let Some(found) = seek(reader, rest, levels, key)? {
            return Some(Some(found));
        }
    }
    Some(None)
}

fn undecodable(name: &str, why: &str) -> EncodingError {
    EncodingError(format!("{CANNOT_DECODE} {name}: {}", printable(why)))
}

/// Shortens a text that quotes the input, and replaces its control characters.
fn printable(text: &str) -> String {
    let start = String::from_iter(text.chars().take(1000));
    start.replace(char::is_control, "\u{fffd}")
}
