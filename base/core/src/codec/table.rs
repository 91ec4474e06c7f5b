//! The macro that derives both directions of a codec from one table.

/// Implements `Encode` and `Decode` from a table of the format. It is for the crates of this
/// family, and is not a stable interface.
///
/// ```
/// use core::time::Duration;
/// use synod_core::Encode;
/// use synod_core::codec::formats::nanos;
///
/// struct Term(u8);
///
/// enum Message {
///     Ping,
///     Lease { length: Duration, term: Term },
/// }
///
/// synod_core::codec! {
///     struct Term(number);
///
///     enum Message: "message", version 7 {
///         1 => Ping,
///         2 => Lease { term, length as nanos },
///     };
/// }
///
/// let lease = Message::Lease { length: Duration::from_nanos(9), term: Term(5) };
/// assert_eq!(lease.to_bytes()[..], [7, 2, 5, 9, 0, 0, 0, 0, 0, 0, 0]);
/// ```
///
/// The bytes are the version if there is one, the tag of an enum, and then the fields **in the
/// order of the table**. Versions and tags have one byte. A tag is never reused.
///
/// A row is a pattern that names every field. It can look into other types, as
/// `Vote(id, Vote::No(reason))` and `{ key: ClusterKey(key) }` do.
///
/// An enum with `as F` may begin its rows with `..,` if some variants have none. Its own `Encode`
/// must then turn those into variants that have one, because `F` panics at them.
///
/// | field | encoding |
/// |---|---|
/// | `name` | its `Encode` and `Decode` |
/// | `name as F` | `F::encode(name, out)` and `F::decode(input)` of the module or type `F` |
/// | `name as F boxed` | the same, for a field in a `Box` |
/// | `name via f` | its `Encode`, after dereferencing; `f(input)` decodes it |
///
/// A declaration has these optional parts, in this order. The last three follow the fields.
///
/// | part | meaning |
/// |---|---|
/// | `<T>`, `<T: Bound>` | a type parameter, which has a codec itself |
/// | `as F` | declares the private format `F` instead, so that a public type gains no trait |
/// | `: "what"` | the name in errors, which an enum, a version and `require` need |
/// | `, version V` | the first byte; any other is `DecodeError::Version` |
/// | `, require f => "why"` | a decoded value is `DecodeError::Invalid` unless `f(&value)` |
/// | `, since_protocol = f` | the method of `Encode` returns `f(self)` |
/// | `, to_bytes = f` | the method of `Encode` returns `f(self)` |
#[doc(hidden)]
#[macro_export]
macro_rules! codec {
    ($(
        $(#[$doc:meta])*
        $kind:ident $name:ident $(<$param:ident $(: $bound:ident)?>)? $(as $format:ident)?
        $(: $what:literal $(, version $version:tt)?)?
        $(($($tuple:tt)*))? $({$($rows:tt)*})?
        $(, require $is_valid:expr => $why:literal)?
        $(, since_protocol = $since_protocol:expr)?
        $(, to_bytes = $to_bytes:expr)?;
    )*) => {$(
        $crate::codec! {
            @impl [$($format)?] $(#[$doc])* $name [$($param $($bound)?)?]

            encode(value, out) {
                $($(out.extend_from_slice(&[$version]);)?)?
                $crate::codec!(@$kind [encode value out] $name $(($($tuple)*))? $({$($rows)*})?)
            }

            decode(input) {
                $(let what = $what;)?
                $($($crate::codec::formats::decode_version(input, what, $version)?;)?)?
                let value = $crate::codec!(
                    @$kind [decode what input] $name $(($($tuple)*))? $({$($rows)*})?
                );
                $(if !$crate::codec::formats::apply(&value, $is_valid) {
                    return Err($crate::DecodeError::Invalid { what, why: $why });
                })?
                Ok(value)
            }

            $(fn since_protocol(&self) -> u16 {
                $crate::codec::formats::apply(self, $since_protocol)
            })?

            $(fn to_bytes(&self) -> ::bytes::Bytes {
                $crate::codec::formats::apply(self, $to_bytes)
            })?
        }
    )*};

    // Puts the two bodies into `Encode` and `Decode`, or into a format.
    (
        @impl [] $(#[$doc:meta])* $name:ident [$($param:ident $($bound:ident)?)?]
        encode($value:ident, $out:ident) $encode:block decode($input:ident) $decode:block
        $($methods:tt)*
    ) => {
        $(#[$doc])*
        impl$(<$param: $($bound +)? $crate::Encode>)? $crate::Encode for $name$(<$param>)? {
            fn encode(&self, $out: &mut ::bytes::BytesMut) {
                let $value = self;
                $encode
            }

            $($methods)*
        }

        impl$(<$param: $($bound +)? $crate::Decode>)? $crate::Decode for $name$(<$param>)? {
            fn decode($input: &mut ::bytes::Bytes) -> Result<Self, $crate::DecodeError> $decode
        }
    };
    (
        @impl [$format:ident] $(#[$doc:meta])* $name:ident [$($param:ident $($bound:ident)?)?]
        encode($value:ident, $out:ident) $encode:block decode($input:ident) $decode:block
    ) => {
        $(#[$doc])*
        struct $format;

        impl $format {
            fn encode$(<$param: $($bound +)? $crate::Encode>)?(
                $value: &$name$(<$param>)?,
                $out: &mut ::bytes::BytesMut,
            ) $encode

            fn decode$(<$param: $($bound +)? $crate::Decode>)?(
                $input: &mut ::bytes::Bytes,
            ) -> Result<$name$(<$param>)?, $crate::DecodeError> $decode
        }
    };

    // A struct is one row, and an enum is a row for each tag.
    (@struct [encode $value:ident $out:ident] $($row:tt)*) => {{
        let $crate::codec!(@row [pattern] [] [] [] $($row)*) = $value;
        $crate::codec!(@row [encode $out] [] [] [] $($row)*)
    }};
    (@struct [decode $what:ident $input:ident] $($row:tt)*) => {
        $crate::codec!(@row [decode $input] [] [] [] $($row)*)
    };
    (@enum [encode $value:ident $out:ident] $name:ident { .., $($rows:tt)* }) => {
        $crate::codec!(@enum [encode $value $out, "the variant has no row"] $name { $($rows)* })
    };
    (@enum $job:tt $name:ident { .., $($rows:tt)* }) => {
        $crate::codec!(@enum $job $name { $($rows)* })
    };
    (@enum $job:tt $name:ident {
        $($tag:tt => $variant:ident $(($($tuple:tt)*))? $({$($named:tt)*})?),* $(,)?
    }) => {
        $crate::codec!(@tags $job $($tag [$name::$variant $(($($tuple)*))? $({$($named)*})?])*)
    };
    (@tags [encode $value:ident $out:ident $(, $rest:literal)?] $($tag:tt [$($row:tt)*])*) => {
        match $value {
            $($crate::codec!(@row [pattern] [] [] [] $($row)*) => {
                $out.extend_from_slice(&[$tag]);
                $crate::codec!(@row [encode $out] [] [] [] $($row)*)
            })*
            $(_ => unreachable!($rest),)?
        }
    };
    (@tags [decode $what:ident $input:ident] $($tag:tt [$($row:tt)*])*) => {
        match <u8 as $crate::Decode>::decode($input)? {
            $($tag => $crate::codec!(@row [decode $input] [] [] [] $($row)*),)*
            tag => return Err($crate::DecodeError::Tag { what: $what, tag }),
        }
    };

    // Reads a row from left to right. The three lists are the row so far without `as` and `via`,
    // its fields so far, and the state outside of the innermost open bracket.
    (
        @row $job:tt [$($row:tt)*] [$($fields:tt)*] $outer:tt
        $field:ident $($how:ident)*, $($rest:tt)*
    ) => {
        $crate::codec!(
            @row $job [$($row)* $field,] [$($fields)* ($field $($how)*)] $outer $($rest)*
        )
    };
    (@row $job:tt [$($row:tt)*] $fields:tt $outer:tt :: $variant:ident $($rest:tt)*) => {
        $crate::codec!(@row $job [$($row)* :: $variant] $fields $outer $($rest)*)
    };

    // Enters and leaves brackets. The added comma ends the last field.
    (@row $job:tt $row:tt $fields:tt $outer:tt ($($inner:tt)*) $($rest:tt)*) => {
        $crate::codec!(@row $job [] $fields [() $row $outer $($rest)*] $($inner)*,)
    };
    (@row $job:tt $row:tt $fields:tt $outer:tt {$($inner:tt)*} $($rest:tt)*) => {
        $crate::codec!(@row $job [] $fields [{} $row $outer $($rest)*] $($inner)*,)
    };
    (@row $job:tt [$($inner:tt)*] $fields:tt [() [$($row:tt)*] $outer:tt $($rest:tt)*] $(,)?) => {
        $crate::codec!(@row $job [$($row)* ($($inner)*)] $fields $outer $($rest)*)
    };
    (@row $job:tt [$($inner:tt)*] $fields:tt [{} [$($row:tt)*] $outer:tt $($rest:tt)*] $(,)?) => {
        $crate::codec!(@row $job [$($row)* {$($inner)*}] $fields $outer $($rest)*)
    };

    // Copies any other token.
    (@row $job:tt [$($row:tt)*] $fields:tt $outer:tt $token:tt $($rest:tt)*) => {
        $crate::codec!(@row $job [$($row)* $token] $fields $outer $($rest)*)
    };

    // The finished row is both the pattern that binds the fields and the value made of them.
    (@row [pattern] [$($row:tt)*] $fields:tt []) => { $($row)* };
    (@row [encode $out:ident] $row:tt [$(($($field:tt)*))*] []) => {{
        $($crate::codec!(@encode $out $($field)*);)*
    }};
    (@row [decode $input:ident] [$($row:tt)*] [$(($field:ident $($how:tt)*))*] []) => {{
        $(let $field = $crate::codec!(@decode $input $($how)*)?;)*
        $($row)*
    }};

    // One field.
    (@encode $out:ident $field:ident) => { $crate::Encode::encode($field, $out) };
    (@encode $out:ident $field:ident as $format:ident $(boxed)?) => {
        $format::encode($field, $out)
    };
    (@encode $out:ident $field:ident via $read:ident) => {{
        use $crate::Encode as _;
        $field.encode($out)
    }};
    (@decode $input:ident) => { $crate::Decode::decode($input) };
    (@decode $input:ident as $format:ident) => { $format::decode($input) };
    (@decode $input:ident as $format:ident boxed) => { $format::decode($input).map(Into::into) };
    (@decode $input:ident via $read:ident) => { $read($input) };
}
