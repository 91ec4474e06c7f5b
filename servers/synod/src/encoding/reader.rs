//! The deserializer. It reads the structure of a value, and leaves the rest to `rmp_serde`, which
//! can neither look ahead for [`SOME`] nor count the levels of enums.

use std::any::type_name;
use std::collections::BTreeSet;

use rmp_serde::MSGPACK_EXT_STRUCT_NAME;
use rmp_serde::decode::{Deserializer as Plain, Error, Error::DepthLimitExceeded};
use serde::de::value::MapAccessDeserializer;
use serde::de::{self, DeserializeSeed, Deserializer, Error as _, SeqAccess, Visitor};

use super::{NIL, SOME};

type Result<T> = std::result::Result<T, Error>;
type Names = &'static [&'static str];

/// A deserializer that limits the depth, and notes where the type and the bytes do not match.
#[derive(Default)]
pub(super) struct Reader<'de> {
    pub(super) rest: &'de [u8],
    /// The levels that the next value may have, including its own.
    pub(super) levels: usize,
    /// Whether serde has ignored a value, as it does for an unknown field.
    pub(super) has_ignored: bool,
    /// The variants of the latest enum.
    pub(super) variants: Names,
    /// The fields that `skip_serializing_if` has omitted. Setting them starts the search for
    /// `skipping`.
    pub(super) omitted: Option<&'de BTreeSet<&'static str>>,
    /// A struct that is larger than the fields that it has read.
    pub(super) skipping: Option<&'static str>,
    /// The [`Items::size`] of the latest map.
    pub(super) size: usize,
}

/// The beginning of a value.
pub(super) enum Head<'de> {
    /// A whole value without parts.
    Leaf(&'de [u8]),
    Some,
    Seq(usize),
    Map(usize),
}

/// The parts of a value.
struct Items<'a, 'de> {
    reader: &'a mut Reader<'de>,
    left: usize,
    align: usize,
    /// The size of the values in memory, each with the most padding that `align` allows.
    size: usize,
}

impl<'de> Reader<'de> {
    /// Reads a leaf, or the header of another value.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(super) fn head(&mut self) -> Result<Head<'de>> {
        let start = self.rest;
        let marker = usize::from(self.take(1)?[0]);
        let len = match marker {
            0x92 if start.starts_with(SOME) => {
                return self.take(SOME.len() - 1).and(Ok(Head::Some));
            }
            0x80..=0x8f => return Ok(Head::Map(marker - 0x80)),
            0x91..=0x9f => return Ok(Head::Seq(marker - 0x90)),
            0xdc..=0xdd => return self.length(2 << (marker - 0xdc)).map(Head::Seq),
            0xde..=0xdf => return self.length(2 << (marker - 0xde)).map(Head::Map),
            // These leaves count as containers in `rmp_serde`, and so in earlier releases.
            0x90 | 0xc7..=0xc9 | 0xd4..=0xd8 if self.levels == 1 => return Err(DepthLimitExceeded),
            // Strings, and bytes.
            0xa0..=0xbf => marker - 0xa0,
            0xd9..=0xdb => self.length(1 << (marker - 0xd9))?,
            0xc4..=0xc6 => self.length(1 << (marker - 0xc4))?,
            // Extension values, with a byte for their type.
            0xc7..=0xc9 => self.length(1 << (marker - 0xc7))?.saturating_add(1),
            0xd4..=0xd8 => (1 << (marker - 0xd4)) + 1,
            // Numbers.
            0xca..=0xd3 => 1 << (marker % 4),
            // Also the empty sequence, which may be a unit struct.
            _ => 0,
        };
        self.take(len)?;
        Ok(Head::Leaf(&start[..start.len() - self.rest.len()]))
    }

    #[inline]
    fn take(&mut self, len: usize) -> Result<&'de [u8]> {
        let taken = self.rest.split_off(..len);
        taken.ok_or_else(|| Error::custom("the value is incomplete"))
    }

    fn length(&mut self, width: usize) -> Result<usize> {
        let bytes = self.take(width)?.iter();
        Ok(bytes.fold(0, |len, &byte| len << 8 | usize::from(byte)))
    }

    /// Lets `visit` read `len` parts on the next level.
    fn nested<T, F>(&mut self, len: usize, visit: F) -> Result<T>
    where
        F: FnOnce(&mut Items<'_, 'de>) -> Result<T>,
    {
        if self.levels <= 1 {
            return Err(DepthLimitExceeded);
        }
        self.levels -= 1;
        let mut items = Items {
            reader: self,
            left: len,
            align: align_of::<T>(),
            size: 0,
        };
        let value = visit(&mut items);
        items.reader.levels += 1;
        items.reader.size = items.size;
        if items.left > 0 && value.is_ok() {
            return Err(Error::invalid_length(len, &"fewer items"));
        }
        value
    }
}

/// Defines methods in which the expected type matters only for a leaf.
macro_rules! by_head {
    ($($method:ident($($name:ident: $type:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $($name: $type,)* visitor: V) -> Result<V::Value> {
            match self.head()? {
                // Names are most of the leaves, so short strings skip the second parser.
                Head::Leaf([0xa0..=0xbf, text @ ..] | [0xd9, _, text @ ..]) =>
                    visitor.visit_borrowed_str(str::from_utf8(text)?),
                Head::Leaf(leaf) => Plain::from_read_ref(leaf).$method($($name,)* visitor),
                Head::Some => self.nested(0, |items| visitor.visit_some(&mut *items.reader)),
                Head::Seq(len) => self.nested(len, |items| visitor.visit_seq(items)),
                Head::Map(len) => self.nested(len, |items| visitor.visit_map(items)),
            }
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = Error;

    by_head! {
        deserialize_any() deserialize_bool() deserialize_f32() deserialize_f64()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_seq() deserialize_tuple(len: usize) deserialize_unit_struct(name: &'static str)
        deserialize_tuple_struct(name: &'static str, len: usize)
    }

    serde::forward_to_deserialize_any! { char str string bytes byte_buf unit map identifier }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.has_ignored = true;
        self.deserialize_any(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.rest.first() == Some(&NIL) {
            self.take(1).and_then(|_| visitor.visit_none())
        } else if self.rest.is_empty() || self.rest.starts_with(SOME) {
            self.deserialize_any(visitor)
        } else {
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
        if let Some(omitted) = self.omitted
            && self.size < size_of::<V::Value>()
            // A visitor that is not derived may compute fields.
            && type_name::<V>().contains("__Visitor")
            && !fields.iter().any(|field| omitted.contains(field))
        {
            self.skipping = Some(type_name::<V::Value>());
        }
        value
    }

    fn deserialize_enum<V>(self, name: &'static str, names: Names, visitor: V) -> Result<V::Value>
    where
        V: Visitor<'de>,
    {
        self.variants = names;
        match self.head()? {
            Head::Leaf(leaf) => Plain::from_read_ref(leaf).deserialize_enum(name, names, visitor),
            Head::Map(1) => self.nested(1, |it| visitor.visit_enum(MapAccessDeserializer::new(it))),
            Head::Some | Head::Seq(_) | Head::Map(_) => Err(Error::custom("expected a variant")),
        }
    }
}

impl<'de> SeqAccess<'de> for Items<'_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        seed.deserialize(&mut *self.reader).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> de::MapAccess<'de> for Items<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        if self.reader.omitted.is_some() {
            // An enum with `tag` and `content` poses as a struct, and a unit variant has only a
            // tag.
            let is_tag = type_name::<S::Value>().ends_with("__Field");
            let size = size_of::<S::Value>().next_multiple_of(self.align);
            self.size = self.size.saturating_add(if is_tag { !0 } else { size });
        }
        seed.deserialize(&mut *self.reader)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}
