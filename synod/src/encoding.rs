//! The encoding of typed values: a format byte, then `MessagePack` with the names of fields and variants.
//!
//! Commands stay in the log and states stay in snapshots, so each release of an application must read what earlier ones
//! have written. Test that with [`decode`] on bytes from [`encode`] that you keep.
//!
//! | change | later releases read earlier data | earlier releases read later data |
//! |---|---|---|
//! | reorder fields or variants; rename a type | yes | yes |
//! | add a variant | yes | until the variant is used |
//! | add a field with `#[serde(default, skip_serializing_if = "...")]` | yes | until the field is set |
//! | widen an integer; change `T` to `Option<T>` | yes | until a new value is used |
//! | rename a field or variant | with `#[serde(rename = "old")]` | the same |
//! | remove a field or variant of a command or state | no | |
//!
//! A server refuses a command with an unknown field or variant. If it meets one in the log or in a snapshot, it stops:
//! to skip it would give the replicas different states. So upgrade all nodes first, and use the addition afterwards.
//! Clients ignore unknown fields of responses and answers.
//!
//! Serde hides unknown fields inside of `flatten`, `untagged` and `tag` types; use `deny_unknown_fields` there where
//! possible. `Some(())` and `Some(None)` are read as `None`.

#![allow(dead_code, reason = "the engine does not call everything yet")]

mod watched;

use std::cell::Cell;

use bytes::Bytes;
use rmp_serde::Deserializer;
use rmp_serde::decode::ReadRefReader;
use serde::Serialize;
use serde::de::{Deserialize as _, DeserializeOwned, IgnoredAny};

use watched::Watched;

/// The first byte of a value.
const FORMAT: u8 = 1;

/// The first byte of an error text that replaces a response or an answer.
const FAILURE: u8 = 0;

/// The deepest nesting of a value. Deeper ones could overflow the stack.
const MAX_DEPTH: usize = 128;

/// A value that cannot be encoded, or bytes that are not a value of the expected type.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct EncodingError(String);

/// Encodes a value.
///
/// # Errors
///
/// The error of the value's `Serialize`.
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Result<Bytes, EncodingError> {
    let mut out = Vec::with_capacity(64);
    out.push(FORMAT);
    match rmp_serde::encode::write_named(&mut out, value) {
        Ok(()) => Ok(out.into()),
        Err(error) => Err(EncodingError(format!(
            "cannot encode {}: {error}",
            std::any::type_name::<T>()
        ))),
    }
}

/// Decodes a command, a query or a state as a server does.
///
/// # Errors
///
/// The bytes are not a `T`, have an unknown field, or are nested more than 128 levels deep.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, EncodingError> {
    let has_skipped = Cell::new(false);
    let value =
        T::deserialize(Watched(&mut open::<T>(bytes)?, &has_skipped)).map_err(undecodable::<T>)?;
    if !has_skipped.get() {
        return Ok(value);
    }
    drop(value);
    let mut unknown = None;
    let _: Result<T, _> = serde_ignored::deserialize(&mut open::<T>(bytes)?, |path| {
        unknown.get_or_insert_with(|| format!("unknown field `{path}`"));
    });
    // `serde_ignored` does not look into keys.
    Err(undecodable::<T>(
        unknown
            .as_deref()
            .unwrap_or("unknown field in the key of a map"),
    ))
}

/// Returns a hash by which nodes compare their states.
///
/// # Errors
///
/// The error of the value's `Serialize`.
pub fn digest<T: Serialize + ?Sized>(value: &T) -> Result<u64, EncodingError> {
    let add = |sum: u64, byte: &u8| sum.wrapping_add(xxhash_rust::xxh3::xxh3_64(&[*byte]));
    Ok(encode(value)?.iter().fold(0, add))
}

/// Encodes a response or an answer.
pub(crate) fn encode_answer<T: Serialize>(value: &T) -> Result<Bytes, EncodingError> {
    encode(value)
}

/// Encodes a state.
pub(crate) fn encode_state<T: Serialize>(state: &T) -> Result<Bytes, EncodingError> {
    encode(state)
}

/// Decodes a state.
pub(crate) fn decode_state<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, EncodingError> {
    decode(bytes)
}

/// Returns an encoded value as a short text.
pub(crate) fn describe(bytes: &[u8]) -> String {
    let escaped = bytes.escape_ascii();
    escaped.take(300).map(char::from).collect()
}

/// Returns the name of a struct in the state that has a field which snapshots omit.
pub(crate) fn skipping_type<T: Serialize + DeserializeOwned>(_: &T) -> Option<&'static str> {
    None
}

/// Returns the names of the variants of an enum, and none for another type.
pub(crate) fn variants<T: DeserializeOwned>() -> &'static [&'static str] {
    let mut names: &[&str] = &[];
    let _ = T::deserialize(Variants(&mut names));
    names
}

/// Returns the outermost variant of an encoded enum.
pub(crate) fn variant(bytes: &[u8]) -> Option<&str> {
    let ([FORMAT, 0x81, name @ ..] | [FORMAT, name @ ..]) = bytes else {
        return None;
    };
    rmp_serde::from_slice(name).ok()
}

/// A deserializer that notes the variants of an enum, and always fails.
struct Variants<'a>(&'a mut &'static [&'static str]);

impl<'de> serde::Deserializer<'de> for Variants<'_> {
    type Error = serde::de::value::Error;

    fn deserialize_any<V: serde::de::Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        Err(serde::de::Error::custom("no value"))
    }

    fn deserialize_enum<V: serde::de::Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        *self.0 = names;
        self.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

/// Decodes a response or an answer, and ignores unknown fields.
pub(crate) fn decode_result<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, EncodingError> {
    match bytes {
        [FAILURE, why @ ..] => Err(EncodingError(printable(&String::from_utf8_lossy(why)))),
        _ => T::deserialize(&mut open::<T>(bytes)?).map_err(undecodable::<T>),
    }
}

/// Returns the bytes that report an error to [`decode_result`].
pub(crate) fn failure(error: impl ToString) -> Bytes {
    [&[FAILURE], error.to_string().as_bytes()].concat().into()
}

/// Checks the format and the depth, and returns a deserializer. Errors name the type `T`.
fn open<T>(bytes: &[u8]) -> Result<Deserializer<ReadRefReader<'_, [u8]>>, EncodingError> {
    let [FORMAT, value @ ..] = bytes else {
        return Err(undecodable::<T>(format!(
            "the format is {:?}, not {FORMAT}",
            bytes.first()
        )));
    };
    let start = || {
        let mut deserializer = Deserializer::from_read_ref(value);
        deserializer.set_max_depth(MAX_DEPTH);
        deserializer
    };
    // The limit counts the variants of enums only in a pass without types. Each takes at least two bytes.
    if value.len() > 2 * MAX_DEPTH {
        IgnoredAny::deserialize(&mut start()).map_err(undecodable::<T>)?;
    }
    Ok(start())
}

fn undecodable<T>(why: impl ToString) -> EncodingError {
    EncodingError(format!(
        "cannot decode {}: {}",
        std::any::type_name::<T>(),
        printable(&why.to_string())
    ))
}

/// Shortens a text that quotes the input, and replaces its control characters.
fn printable(text: &str) -> String {
    let replace = |c: char| {
        if c.is_control() {
            char::REPLACEMENT_CHARACTER
        } else {
            c
        }
    };
    text.chars().take(1000).map(replace).collect()
}
