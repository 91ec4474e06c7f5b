//! The deserializer. It reads what `rmp_serde` reads, but also looks ahead for [`SOME`] and counts
//! the levels of enums.
//!
//! The compiler copies the `Deserialize` of an application's types for each deserializer that they
//! can meet, and each generic method here for each of those types. So every part of a value goes
//! through the one [`Reader`], and the generic methods only call the visitor.

use std::any::type_name;

use rmp_serde::MSGPACK_EXT_STRUCT_NAME;
use serde::de::value::{MapAccessDeserializer, SeqDeserializer, U32Deserializer};
use serde::de::{
    self, DeserializeSeed, Deserializer, EnumAccess, Error as _, IgnoredAny, SeqAccess, Visitor,
};

use super::error::{Error, Error::DepthLimitExceeded};
use super::leaf::Leaf;
use super::skipped::Search;
use super::stack::admits_level;
use super::{MAX_DEPTH, NIL, SOME};

type Result<T> = std::result::Result<T, Error>;
type Names = &'static [&'static str];

/// The empty sequence, which may be a unit struct.
const EMPTY: u8 = 0x90;

/// A deserializer that limits the depth, and notes where the type and the bytes do not match.
#[derive(Default)]
pub(super) struct Reader<'de> {
    pub(super) rest: &'de [u8],
    /// The levels that the next value may have, including its own. The count goes on below 1 as
    /// long as the stack has room.
    levels: isize,
    /// The length of `rest` when serde first ignored a value, as it does for an unknown field.
    pub(super) ignored_at: Option<usize>,
    /// The variants of the latest enum.
    pub(super) variants: Names,
    /// Setting this starts the search for `skipping`.
    pub(super) search: Option<&'de Search>,
    /// A struct that is larger than the fields that it has read.
    pub(super) skipping: Option<&'static str>,
    /// The [`Items::size`] of the latest map.
    size: usize,
    /// Whether the next value is a variant without content.
    is_at_variant: bool,
    /// The length of `rest` at the latest `Some` that has no bytes.
    some_at: usize,
    /// The number of `Some` at that position.
    somes: usize,
}

/// The beginning of a value.
pub(super) enum Head<L> {
    /// A whole value without parts, as bytes or as a [`Leaf`].
    Leaf(L),
    Some,
    Seq(usize),
    Map(usize),
}

/// The parts of a value.
struct Items<'a, 'de> {
    reader: &'a mut Reader<'de>,
    len: usize,
    left: usize,
    align: usize,
    /// The size of the values in memory, each with the most padding that `align` allows.
    size: usize,
}

impl<'de> Reader<'de> {
    #[inline]
    pub(super) fn new(rest: &'de [u8], levels: usize) -> Self {
        Self {
            rest,
            levels: levels.cast_signed(),
            ..Self::default()
        }
    }

    /// Reads a leaf, or the header of another value.
    #[cfg_attr(not(debug_assertions), inline(always))]
    fn head(&mut self) -> Result<Head<Leaf<'de>>> {
        let start = self.rest;
        let [marker] = self.array()?;
        Ok(Head::Leaf(match marker {
            0x00..=0x7f => Leaf::U8(marker),
            0xa0..=0xbf => text(self.take(usize::from(marker - 0xa0))?, self.is_at_variant)?,
            0x92 if start.starts_with(SOME) => {
                return self.take(SOME.len() - 1).and(Ok(Head::Some));
            }
            0x80..=0x8f => return Ok(Head::Map(usize::from(marker - 0x80))),
            0x90..=0x9f => return Ok(Head::Seq(usize::from(marker - 0x90))),
            0xdc..=0xdd => return self.length(2 << (marker - 0xdc)).map(Head::Seq),
            0xde..=0xdf => return self.length(2 << (marker - 0xde)).map(Head::Map),
            0xd9 => text(self.counted(1)?, self.is_at_variant)?,
            0xda..=0xdb => text(self.counted(1 << (marker - 0xd9))?, true)?,
            // A constant width spares short values the loop over the bytes of their length.
            0xc4 => Leaf::Bytes(self.counted(1)?),
            0xc5..=0xc6 => Leaf::Bytes(self.counted(1 << (marker - 0xc4))?),
            0xc7..=0xc9 | 0xd4..=0xd8 => self.extension(marker)?,
            NIL => Leaf::Nil,
            0xc1 => return Err(Error::custom("the marker 0xc1 is reserved")),
            0xc2 | 0xc3 => Leaf::Bool(marker == 0xc3),
            0xca => Leaf::F32(f32::from_be_bytes(self.array()?)),
            0xcb => Leaf::F64(f64::from_be_bytes(self.array()?)),
            0xcc => Leaf::U8(u8::from_be_bytes(self.array()?)),
            0xcd => Leaf::U16(u16::from_be_bytes(self.array()?)),
            0xce => Leaf::U32(u32::from_be_bytes(self.array()?)),
            0xcf => Leaf::U64(u64::from_be_bytes(self.array()?)),
            0xd0 => Leaf::I8(i8::from_be_bytes(self.array()?)),
            0xd1 => Leaf::I16(i16::from_be_bytes(self.array()?)),
            0xd2 => Leaf::I32(i32::from_be_bytes(self.array()?)),
            0xd3 => Leaf::I64(i64::from_be_bytes(self.array()?)),
            0xe0..=0xff => Leaf::I8(marker.cast_signed()),
        }))
    }

    /// Reads as [`head`](Self::head) does, but returns the bytes of a leaf or of [`EMPTY`].
    pub(super) fn raw_head(&mut self) -> Result<Head<&'de [u8]>> {
        let start = self.rest;
        Ok(match self.head()? {
            Head::Seq(len) if start[0] != EMPTY => Head::Seq(len),
            Head::Leaf(_) | Head::Seq(_) => Head::Leaf(&start[..start.len() - self.rest.len()]),
            Head::Some => Head::Some,
            Head::Map(len) => Head::Map(len),
        })
    }

    fn extension(&mut self, marker: u8) -> Result<Leaf<'de>> {
        // An extension value counts as a container in `rmp_serde`, and so in earlier releases.
        if self.levels == 1 && !admits_level() {
            return Err(DepthLimitExceeded);
        }
        let len = match marker {
            0xd4.. => 1 << (marker - 0xd4),
            _ => self.length(1 << (marker - 0xc7))?,
        };
        let kind = i8::from_be_bytes(self.array()?);
        Ok(Leaf::Extension(kind, self.take(len)?))
    }

    /// Refuses bytes, long strings, extensions and [`EMPTY`] in place of a number. A hand-written
    /// visitor may accept them, but a replica of an earlier release could not apply the command.
    #[inline]
    fn check_number(&mut self) -> Result<()> {
        if let [EMPTY | 0xc4..=0xc9 | 0xd4..=0xd8 | 0xda..=0xdb, ..] = self.rest {
            self.raw_head()?;
            return Err(Error::custom("expected a number or a boolean"));
        }
        Ok(())
    }

    /// Reads an integer of 128 bits. Short strings and values with parts are left for the visitor.
    fn wide_integer(&mut self) -> Result<Option<i128>> {
        if !matches!(
            self.rest,
            [0x80..=0x8f | 0x91..=0xbf | 0xd9 | 0xdc..=0xdf, ..]
        ) && let Head::Leaf(leaf) = self.raw_head()?
        {
            let number = rmp_serde::from_slice(leaf).map(Some);
            return number.map_err(|_| Error::custom("expected an integer of 128 bits"));
        }
        Ok(None)
    }

    #[inline]
    fn take(&mut self, len: usize) -> Result<&'de [u8]> {
        self.rest.split_off(..len).ok_or_else(incomplete)
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (array, rest) = self.rest.split_first_chunk().ok_or_else(incomplete)?;
        self.rest = rest;
        Ok(*array)
    }

    /// Reads a length of `width` bytes, and so many bytes after it.
    #[inline]
    fn counted(&mut self, width: usize) -> Result<&'de [u8]> {
        let len = self.length(width)?;
        self.take(len)
    }

    #[inline]
    fn length(&mut self, width: usize) -> Result<usize> {
        let bytes = self.take(width)?.iter();
        Ok(bytes.fold(0, |len, &byte| len << 8 | usize::from(byte)))
    }

    /// Returns whether the next variant has content, and then reads the header of its map.
    #[inline]
    fn has_content(&mut self) -> Result<bool> {
        let ([] | [0x80..=0x9f | 0xdc..=0xdf, ..]) = self.rest else {
            return Ok(false);
        };
        match self.head()? {
            Head::Map(1) => Ok(true),
            Head::Leaf(_) | Head::Some | Head::Seq(_) | Head::Map(_) => {
                Err(Error::custom("expected a variant"))
            }
        }
    }

    /// Counts a `Some` that takes neither a byte nor a level. `struct Chain(Option<Box<Chain>>)`
    /// would otherwise recurse forever at any value other than `None`.
    #[inline]
    fn count_some(&mut self) -> Result<()> {
        if std::mem::replace(&mut self.some_at, self.rest.len()) != self.rest.len() {
            self.somes = 0;
        }
        self.somes += 1;
        if self.somes > MAX_DEPTH {
            return Err(DepthLimitExceeded);
        }
        Ok(())
    }

    /// Enters the next level, which has `len` parts of a value with the alignment `align`.
    #[inline]
    fn descend(&mut self, len: usize, align: usize) -> Result<Items<'_, 'de>> {
        if self.levels <= 1 && !admits_level() {
            return Err(DepthLimitExceeded);
        }
        self.levels -= 1;
        Ok(Items {
            reader: self,
            len,
            left: len,
            align,
            size: 0,
        })
    }

    /// Shows a value to a visitor of sequences, which takes bytes one by one.
    fn sequence<V: Visitor<'de>>(&mut self, visitor: V) -> Result<V::Value> {
        let [marker @ 0xc4..=0xc6, rest @ ..] = self.rest else {
            return self.deserialize_any(visitor);
        };
        self.rest = rest;
        let bytes = self.counted(1 << (marker - 0xc4))?;
        visitor.visit_seq(SeqDeserializer::new(bytes.iter().copied()))
    }
}

impl Items<'_, '_> {
    /// Leaves the level, and fails if the visitor has made its `value` of too few parts.
    #[inline]
    fn end<T>(self, value: Result<T>) -> Result<T> {
        self.reader.levels += 1;
        self.reader.size = self.size;
        if self.left > 0 && value.is_ok() {
            return Err(Error::invalid_length(self.len, &"fewer items"));
        }
        value
    }
}

macro_rules! numbers {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            self.check_number()?;
            self.deserialize_any(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let head = self.head()?;
        let len = match head {
            Head::Leaf(leaf) => return leaf.deserialize_any(visitor),
            Head::Some => 0,
            Head::Seq(len) | Head::Map(len) => len,
        };
        let mut items = self.descend(len, align_of::<V::Value>())?;
        let value = match head {
            Head::Seq(_) => visitor.visit_seq(&mut items),
            Head::Map(_) => visitor.visit_map(&mut items),
            Head::Some | Head::Leaf(_) => visitor.visit_some(&mut *items.reader),
        };
        items.end(value)
    }

    serde::forward_to_deserialize_any! { char str string bytes byte_buf unit map identifier }

    numbers! {
        deserialize_bool deserialize_f32 deserialize_f64
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.wide_integer()? {
            Some(number) => visitor.visit_i128(number),
            None => self.deserialize_any(visitor),
        }
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.wide_integer()? {
            Some(number) => visitor.visit_u128(number.cast_unsigned()),
            None => self.deserialize_any(visitor),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.sequence(visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.sequence(visitor)
    }

    fn deserialize_tuple_struct<V>(self, _: &str, _: usize, visitor: V) -> Result<V::Value>
    where
        V: Visitor<'de>,
    {
        self.sequence(visitor)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value> {
        if self.rest.first() != Some(&EMPTY) {
            return self.deserialize_any(visitor);
        }
        self.take(1)?;
        self.descend(0, 1)?.end(visitor.visit_unit())
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.ignored_at.get_or_insert(self.rest.len());
        self.deserialize_any(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.rest.first() == Some(&NIL) {
            self.take(1)?;
            visitor.visit_none()
        } else if self.rest.is_empty() || self.rest.starts_with(SOME) {
            self.take(SOME.len())?;
            let items = self.descend(0, 1)?;
            let value = visitor.visit_some(&mut *items.reader);
            items.end(value)
        } else {
            self.count_some()?;
            visitor.visit_some(self)
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &str, visit: V) -> Result<V::Value> {
        match name {
            MSGPACK_EXT_STRUCT_NAME => self.deserialize_any(visit),
            _ => visit.visit_newtype_struct(self),
        }
    }

    fn deserialize_struct<V>(self, _: &str, fields: Names, visitor: V) -> Result<V::Value>
    where
        V: Visitor<'de>,
    {
        let value = self.deserialize_any(visitor);
        if let Some(search) = self.search
            && self.size < size_of::<V::Value>()
            && search.is_skipping(type_name::<V>(), fields)
        {
            self.skipping = Some(type_name::<V::Value>());
        }
        value
    }

    fn deserialize_enum<V>(self, _: &str, names: Names, visitor: V) -> Result<V::Value>
    where
        V: Visitor<'de>,
    {
        self.variants = names;
        if !self.has_content()? {
            return visitor.visit_enum(self);
        }
        let mut items = self.descend(1, align_of::<V::Value>())?;
        let value = visitor.visit_enum(MapAccessDeserializer::new(&mut items));
        items.end(value)
    }
}

/// Returns a string. All releases must agree on invalid UTF-8: it is an error, unless the string
/// `may_be_bytes`, as a long one and the name of a variant without content may.
#[inline]
fn text(bytes: &[u8], may_be_bytes: bool) -> Result<Leaf<'_>> {
    match str::from_utf8(bytes) {
        Ok(text) => Ok(Leaf::Str(text)),
        Err(_) if may_be_bytes => Ok(Leaf::Bytes(bytes)),
        Err(error) => Err(error.into()),
    }
}

#[cold]
fn incomplete() -> Error {
    Error::custom("the value is incomplete")
}

/// A variant without content.
impl<'de> EnumAccess<'de> for &mut Reader<'de> {
    type Error = Error;
    /// The type by which serde refuses content. It has neither a public name nor a constructor.
    type Variant = <U32Deserializer<Error> as EnumAccess<'de>>::Variant;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self::Variant)> {
        let (IgnoredAny, unit) = U32Deserializer::<Error>::new(0).variant()?;
        self.is_at_variant = true;
        let name = seed.deserialize(&mut *self);
        self.is_at_variant = false;
        Ok((name?, unit))
    }
}

impl<'de> SeqAccess<'de> for &mut Items<'_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        Ok(Some(seed.deserialize(&mut *self.reader)?))
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> de::MapAccess<'de> for &mut Items<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        if let Some(search) = self.reader.search {
            let is_tag = search.is_tag(type_name::<S::Value>());
            let size = size_of::<S::Value>().next_multiple_of(self.align);
            self.size = self.size.saturating_add(if is_tag { !0 } else { size });
        }
        seed.deserialize(&mut *self.reader)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}
