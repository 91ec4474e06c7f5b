//! The encoding that messages and extensions share.

/// Writes a tag and the fields after it.
macro_rules! put {
    ($out:expr, $tag:expr $(, $field:expr)*) => {{
        $out.put_u8($tag);
        $($field.encode($out);)*
    }};
}

pub(crate) use put;
