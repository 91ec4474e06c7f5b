//! The id and its kinds.

use alloc::string::String;
use core::cmp::Ordering;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::marker::PhantomData;
use core::str::FromStr;

use crate::text::{self, InvalidId};

/// A number below 2^63, so signed and unsigned columns sort it alike.
///
/// Its text has the prefix of its [`Kind`] and 13 digits of Crockford's base 32. Texts of one kind sort as their numbers do,
/// also where case is ignored. `serde` uses the text, because JavaScript rounds numbers above 2^53.
/// A kind can have decimal digits instead, as [`Base10`] does. The type alone selects the base.
///
/// ```
/// use synod_id::{Id, Kind};
///
/// enum Order {}
/// impl Kind for Order {
///     const PREFIX: &str = "order";
/// }
///
/// let id: Id<Order> = Id::try_from(1_000_000_u64)?;
/// assert_eq!(id.to_string(), "order_000000000YGJ0");
/// assert_eq!(Id::parse(" ORDER_0000-0000-0ygjo\n"), Ok(id));
/// assert_eq!(i64::from(id), 1_000_000);
/// # Ok::<(), synod_id::InvalidId>(())
/// ```
///
/// The default is base 32 and not base 62, because a column that ignores case could treat two texts
/// of base 62 as one key.
///
/// # Columns
///
/// With the feature `tokio-postgres` or `sqlx`, an id maps to the SQL type `BIGINT`. Every id fits:
/// a layout has at most 63 bits, and a generator that runs out of ids fails instead of wrapping.
/// Reading a negative number or a `NUMERIC` is an error. With sqlx, bind an array of ids as a
/// `Vec<i64>`.
pub struct Id<K = ()>(u64, PhantomData<fn() -> K>);

/// The kind of thing that an [`Id`] names. Ids of different kinds have different types and different texts.
pub trait Kind {
    /// The text before the underscore: at most 32 of `a` to `z`, `0` to `9` and `_`. Any other fails to compile.
    /// If it is empty, the text has no underscore.
    const PREFIX: &str;

    /// Whether the text is a decimal number, as in `ticket_42`. Such texts do not sort as their
    /// numbers do. Do not change it once texts are in use: 13 decimal digits are valid in both
    /// bases, and name different ids.
    const IS_DECIMAL: bool = false;
}

/// The [`Kind`] whose text is a plain decimal number: for counters that people read, and for ids in
/// the form that Twitter and Discord send. `serde` uses that text as a string.
///
/// ```
/// use synod_id::{Base10, Id};
///
/// let id: Id<Base10> = "1212092628029698048".parse()?;
/// assert_eq!(id.to_string(), "1212092628029698048");
/// assert_eq!(id.with_kind::<()>().to_string(), "11MHQTB098W00");
/// # Ok::<(), synod_id::InvalidId>(())
/// ```
#[derive(Debug)]
pub enum Base10 {}

impl Kind for Base10 {
    const PREFIX: &str = "";
    const IS_DECIMAL: bool = true;
}

impl Kind for () {
    const PREFIX: &str = "";
}

impl<K: Kind> Id<K> {
    const PREFIX: &str = {
        assert!(
            text::is_prefix(K::PREFIX),
            "a prefix must have at most 32 of a to z, 0 to 9 and _"
        );
        K::PREFIX
    };

    /// Reads an id as people type and paste it: in any case, with `O` for 0 and `I` or `L` for 1, with hyphens among the
    /// digits, and with space around it. The text has no check digit, so a mistyped digit gives another id.
    ///
    /// The number of a [decimal](Kind::IS_DECIMAL) kind has only digits, and no leading zero.
    ///
    /// # Errors
    ///
    /// [`InvalidId`] names the prefix, the character, the length or the number that is wrong.
    #[inline]
    pub fn parse(text: &str) -> Result<Self, InvalidId> {
        match text::decode_printed(text, Self::PREFIX, K::IS_DECIMAL) {
            Some(number) => Ok(Self::new(number)),
            None => Self::parse_pasted(text),
        }
    }

    #[cold]
    fn parse_pasted(text: &str) -> Result<Self, InvalidId> {
        if K::IS_DECIMAL {
            return Self::checked(text::decode_decimal(text, Self::PREFIX)?);
        }
        Self::checked(text::decode_pasted(text, Self::PREFIX)?)
    }

    /// Returns the text of `Display`, in a string that need not grow for it.
    #[must_use]
    #[inline]
    #[expect(
        clippy::inherent_to_string_shadow_display,
        reason = "both call `write`"
    )]
    pub fn to_string(&self) -> String {
        // An underscore and at most 19 digits follow the prefix.
        let mut text = String::with_capacity(Self::PREFIX.len() + 20);
        self.write(&mut text).expect("a string takes any text");
        text
    }

    #[inline]
    fn write(self, out: &mut impl fmt::Write) -> fmt::Result {
        if !Self::PREFIX.is_empty() {
            out.write_str(Self::PREFIX)?;
            out.write_str("_")?;
        }
        if K::IS_DECIMAL {
            return out.write_str(self.0.format_into(&mut fmt::NumBuffer::new()));
        }
        out.write_str(text::Digits::of(self.0).as_str())
    }
}

impl<K> Id<K> {
    /// Returns the same number as an id of another kind.
    #[must_use]
    pub const fn with_kind<L: Kind>(self) -> Id<L> {
        Id::new(self.0)
    }

    #[inline]
    pub(crate) const fn new(number: u64) -> Self {
        debug_assert!(number >> 63 == 0, "layouts and counters end at 2^63");
        Self(number, PhantomData)
    }

    pub(crate) const fn checked(value: i128) -> Result<Self, InvalidId> {
        match value >> 63 {
            0 => Ok(Self::new(value as u64)),
            _ => Err(InvalidId::Range { value, bits: 63 }),
        }
    }
}

impl<K> From<Id<K>> for u64 {
    #[inline]
    fn from(id: Id<K>) -> Self {
        id.0
    }
}

impl<K> From<Id<K>> for i64 {
    #[inline]
    fn from(id: Id<K>) -> Self {
        id.0.cast_signed()
    }
}

impl<K> TryFrom<u64> for Id<K> {
    type Error = InvalidId;

    fn try_from(number: u64) -> Result<Self, InvalidId> {
        Self::checked(number.into())
    }
}

impl<K> TryFrom<i64> for Id<K> {
    type Error = InvalidId;

    fn try_from(number: i64) -> Result<Self, InvalidId> {
        Self::checked(number.into())
    }
}

impl<K: Kind> FromStr for Id<K> {
    type Err = InvalidId;

    fn from_str(text: &str) -> Result<Self, InvalidId> {
        Self::parse(text)
    }
}

impl<K: Kind> fmt::Display for Id<K> {
    #[inline]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f)
    }
}

impl<K: Kind> fmt::Debug for Id<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

// Derived implementations would require these traits of the kind.
impl<K> Clone for Id<K> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<K> Copy for Id<K> {}

impl<K> PartialEq for Id<K> {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

impl<K> Eq for Id<K> {}

impl<K> PartialOrd for Id<K> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<K> Ord for Id<K> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.cmp(&other.0)
    }
}

impl<K> Hash for Id<K> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

#[cfg(feature = "serde")]
impl<K: Kind> serde::Serialize for Id<K> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(feature = "serde")]
impl<'de, K: Kind> serde::Deserialize<'de> for Id<K> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text<K>(PhantomData<K>);

        impl<K: Kind> serde::de::Visitor<'_> for Text<K> {
            type Value = Id<K>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "an id as text, such as \"{}\"", Id::<K>::new(1 << 52))
            }

            fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Id<K>, E> {
                Id::parse(text).map_err(E::custom)
            }
        }

        deserializer.deserialize_str(Text(PhantomData))
    }
}
