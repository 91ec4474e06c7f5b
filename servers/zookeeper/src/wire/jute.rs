//! Jute, the encoding of ZooKeeper: big-endian fields in the order of their declaration, without
//! tags. The macros derive both directions from one declaration, so the two cannot disagree.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use synod_core::DecodeError;
use synod_core::codec::need;

/// The length of a string, buffer or vector that is null.
pub(super) const NULL: i32 = -1;

/// A value with an encoding in jute.
pub(crate) trait Jute: Sized {
    /// Appends the value to `out`.
    fn put(&self, out: &mut BytesMut);

    /// Removes a value from the front of `input`.
    fn take(input: &mut Bytes) -> Result<Self, DecodeError>;
}

/// An enum whose variant is named by an opcode that travels apart from its fields.
pub(super) trait Operation: Sized {
    fn tag(&self) -> Opcode;

    fn put_fields(&self, out: &mut BytesMut);

    /// Returns `None`, and leaves `input` as it is, if no variant has this opcode.
    fn take_fields(opcode: Opcode, input: &mut Bytes) -> Result<Option<Self>, DecodeError>;
}

/// Removes the first frame from `input` and returns its body, or `None` if it is incomplete.
///
/// # Errors
///
/// [`DecodeError::TooLong`] as soon as the length has arrived, if it exceeds `limit_bytes`. A
/// negative length counts as 2 GiB or more.
pub fn take_frame(input: &mut BytesMut, limit_bytes: usize) -> Result<Option<Bytes>, DecodeError> {
    let Some((length, body)) = input.split_first_chunk() else {
        return Ok(None);
    };
    let length = u32::from_be_bytes(*length) as usize;
    let limit = limit_bytes.min(i32::MAX as usize);
    if length > limit {
        return Err(DecodeError::TooLong {
            what: "the length of a frame",
            len: length as u64,
            limit: limit as u64,
        });
    }
    if body.len() < length {
        return Ok(None);
    }
    input.advance(size_of::<i32>());
    Ok(Some(input.split_to(length).freeze()))
}

/// Appends a frame, whose body `put_body` writes.
pub(super) fn put_frame(out: &mut BytesMut, put_body: impl FnOnce(&mut BytesMut)) {
    let start = out.len();
    out.put_i32(0);
    let body = out.len();
    put_body(out);
    let length = declared(out.len() - body);
    out[start..body].copy_from_slice(&length.to_be_bytes());
}

/// Converts a length for the wire. A reply has no limit, so this must not panic. Every receiver
/// refuses a frame that declares `i32::MAX`.
fn declared(length: usize) -> i32 {
    i32::try_from(length).unwrap_or(i32::MAX)
}

fn put_slice(slice: &[u8], out: &mut BytesMut) {
    out.put_i32(declared(slice.len()));
    out.extend_from_slice(slice);
}

/// Removes the length of a string or buffer, and checks that as many bytes follow.
fn take_length(input: &mut Bytes, what: &'static str) -> Result<Option<usize>, DecodeError> {
    let length = i32::take(input)?;
    if length == NULL {
        return Ok(None);
    }
    let why = "the only negative length is -1";
    let length = usize::try_from(length).map_err(|_| DecodeError::Invalid { what, why })?;
    need(input, what, length)?;
    Ok(Some(length))
}

impl Jute for i32 {
    fn put(&self, out: &mut BytesMut) {
        out.put_i32(*self);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        need(input, "an int", size_of::<Self>())?;
        Ok(input.get_i32())
    }
}

impl Jute for i64 {
    fn put(&self, out: &mut BytesMut) {
        out.put_i64(*self);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        need(input, "a long", size_of::<Self>())?;
        Ok(input.get_i64())
    }
}

impl Jute for bool {
    fn put(&self, out: &mut BytesMut) {
        out.put_u8(u8::from(*self));
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        need(input, "a boolean", 1)?;
        Ok(input.get_u8() != 0)
    }
}

/// A buffer that may be null.
impl Jute for Option<Bytes> {
    fn put(&self, out: &mut BytesMut) {
        match self {
            Some(buffer) => put_slice(buffer, out),
            None => out.put_i32(NULL),
        }
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(take_length(input, "a buffer")?.map(|length| input.split_to(length)))
    }
}

/// A buffer for which null means empty.
impl Jute for Bytes {
    fn put(&self, out: &mut BytesMut) {
        put_slice(self, out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(<Option<Self> as Jute>::take(input)?.unwrap_or_default())
    }
}

/// Strings are copied. They are short, and a watch that kept a slice would keep its whole frame.
impl Jute for String {
    fn put(&self, out: &mut BytesMut) {
        put_slice(self.as_bytes(), out);
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        let length = take_length(input, "a string")?.unwrap_or(0);
        let text = Self::from_utf8_lossy(&input[..length]).into_owned();
        input.advance(length);
        Ok(text)
    }
}

impl<T: Jute> Jute for Vec<T> {
    fn put(&self, out: &mut BytesMut) {
        out.put_i32(declared(self.len()));
        self.iter().for_each(|item| item.put(out));
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        // The vector grows with the items that arrive, so a false count reserves nothing.
        (0..i32::take(input)?).map(|_| T::take(input)).collect()
    }
}

/// Declares structs and their encoding.
macro_rules! records {
    ($($(#[$meta:meta])* $vis:vis struct $name:ident {
        $($(#[$doc:meta])* $field_vis:vis $field:ident: $type:ty,)*
    })*) => {$(
        $(#[$meta])*
        $vis struct $name {
            $($(#[$doc])* $field_vis $field: $type,)*
        }

        impl Jute for $name {
            fn put(&self, out: &mut BytesMut) {
                $(self.$field.put(out);)*
            }

            fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
                Ok(Self { $($field: Jute::take(input)?,)* })
            }
        }
    )*};
}

/// Declares newtypes of numbers and their encoding.
macro_rules! numbers {
    ($($(#[$meta:meta])* pub struct $name:ident(pub $type:ty);)*) => {$(
        $(#[$meta])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub struct $name(pub $type);

        impl Jute for $name {
            fn put(&self, out: &mut BytesMut) {
                self.0.put(out);
            }

            fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
                Jute::take(input).map(Self)
            }
        }
    )*};
}

/// Declares enums that travel as an int, and their encoding.
macro_rules! codes {
    ($($(#[$meta:meta])* pub enum $name:ident {
        $($(#[$doc:meta])* $variant:ident = $code:literal,)*
    })*) => {$(
        $(#[$meta])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum $name {
            $($(#[$doc])* $variant = $code,)*
        }

        impl Jute for $name {
            fn put(&self, out: &mut BytesMut) {
                (*self as i32).put(out);
            }

            fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
                match i32::take(input)? {
                    $($code => Ok(Self::$variant),)*
                    _ => Err(DecodeError::Invalid {
                        what: stringify!($name),
                        why: concat!("the known numbers are", $(" ", $code),*),
                    }),
                }
            }
        }
    )*};
}

/// Declares an enum that is an [`Operation`]. Each variant has its opcode on the left. Each variant
/// after `else` wraps another operation, and these are tried in order for all other opcodes.
macro_rules! operations {
    ($(#[$meta:meta])* pub enum $name:ident {$(
        $(#[$doc:meta])*
        $opcode:literal => $variant:ident
            $(($value:ident: $value_type:ty))?
            $({ $($(#[$field_doc:meta])* $field:ident: $type:ty,)* })?,
    )*} $(else { $($(#[$inner_doc:meta])* $wrapper:ident($inner:ty),)* })?) => {
        $(#[$meta])*
        #[derive(Clone, PartialEq, Eq, Debug)]
        pub enum $name {
            $($($(#[$inner_doc])* $wrapper($inner),)*)?
            $($(#[$doc])* $variant $(($value_type))? $({ $($(#[$field_doc])* $field: $type,)* })?,)*
        }

        impl Operation for $name {
            fn tag(&self) -> Opcode {
                match self {
                    $(Self::$variant { .. } => Opcode($opcode),)*
                    $($(Self::$wrapper(inner) => inner.tag(),)*)?
                }
            }

            fn put_fields(&self, out: &mut BytesMut) {
                match self {
                    $(Self::$variant $(($value))? $({ $($field),* })? => {
                        $($value.put(out);)?
                        $($($field.put(out);)*)?
                    })*
                    $($(Self::$wrapper(inner) => inner.put_fields(out),)*)?
                }
            }

            fn take_fields(opcode: Opcode, input: &mut Bytes) -> Result<Option<Self>, DecodeError> {
                Ok(Some(match opcode.0 {
                    $($opcode => Self::$variant
                        $((<$value_type as Jute>::take(input)?))?
                        $({ $($field: Jute::take(input)?),* })?,)*
                    _ => {
                        $($(if let Some(inner) = <$inner>::take_fields(opcode, input)? {
                            return Ok(Some(Self::$wrapper(inner)));
                        })*)?
                        return Ok(None);
                    }
                }))
            }
        }
    };
}

pub(crate) use records;
pub(super) use {codes, numbers, operations};

numbers! {
    /// The number of a kind of request. A client needs it to decode the reply.
    pub struct Opcode(pub i32);
}

/// An operation of which only the opcode is known.
impl Operation for Opcode {
    fn tag(&self) -> Opcode {
        *self
    }

    fn put_fields(&self, _: &mut BytesMut) {}

    fn take_fields(opcode: Opcode, _: &mut Bytes) -> Result<Option<Self>, DecodeError> {
        Ok(Some(opcode))
    }
}

records! {
    /// The header of each part of a multi, in requests and replies.
    pub(super) struct PartHeader {
        pub(super) opcode: Opcode,
        pub(super) is_end: bool,
        pub(super) error: i32,
    }
}

impl PartHeader {
    /// The header after the last part.
    pub(super) const END: Self = Self {
        opcode: Opcode(-1),
        is_end: true,
        error: -1,
    };

    /// Appends the header of a part.
    pub(super) fn begin(opcode: Opcode, error: i32, out: &mut BytesMut) {
        let header = Self {
            opcode,
            is_end: false,
            error,
        };
        header.put(out);
    }
}

/// Removes the parts of a multi. `take_part` returns `None` for an opcode that is not allowed.
pub(super) fn take_parts<T>(
    input: &mut Bytes,
    take_part: fn(Opcode, &mut Bytes) -> Result<Option<T>, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let mut parts = Vec::new();
    loop {
        let header = PartHeader::take(input)?;
        if header.is_end {
            return Ok(parts);
        }
        parts.push(take_part(header.opcode, input)?.ok_or(DecodeError::Invalid {
            what: "the opcode of a part",
            why: "multi takes create, delete, setData and check; multiRead getData and getChildren",
        })?);
    }
}
