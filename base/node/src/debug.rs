//! `Debug` for types whose fields are mostly internal.

/// Implements `Debug` with only the listed fields: `opaque!(Node<L>, id)` shows
/// `Node { id: 1, .. }`. Unlike a derive, it needs no `Debug` of the type parameters.
macro_rules! opaque {
    ($name:ident $(<$($param:ident $(: $bound:ident)?),+>)? $(, $field:ident)*) => {
        impl$(<$($param $(: $bound)?),+>)? core::fmt::Debug for $name$(<$($param),+>)? {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                f.debug_struct(stringify!($name))
                    $(.field(stringify!($field), &self.$field))*
                    .finish_non_exhaustive()
            }
        }
    };
}

pub(crate) use opaque;
