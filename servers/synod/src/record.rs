//! Structs whose encoding is that of their fields in order.

macro_rules! encoded {
    ($(#[$meta:meta])* $vis:vis $name:ident { $($(#[$doc:meta])* $field:ident: $type:ty,)* }) => {
        $(#[$meta])*
        #[derive(Clone, PartialEq, Eq, Default, Debug)]
        #[non_exhaustive]
        $vis struct $name {
            $($(#[$doc])* $vis $field: $type,)*
        }

        impl synod_core::Encode for $name {
            fn encode(&self, out: &mut bytes::BytesMut) {
                $(synod_core::Encode::encode(&self.$field, out);)*
            }
        }

        impl synod_core::Decode for $name {
            fn decode(input: &mut bytes::Bytes) -> Result<Self, synod_core::DecodeError> {
                Ok(Self { $($field: synod_core::Decode::decode(input)?,)* })
            }
        }
    };
}

pub(crate) use encoded;
