//! Copies of commands and frames, which keep no larger buffer in memory.

use bytes::Bytes;

/// Copies `bytes`. A short copy lies beside its count of references, for which the first clone or
/// slice of a plain copy would allocate again. It has up to 63 bytes of padding.
pub(crate) fn copy(bytes: &[u8]) -> Bytes {
    fn padded<const N: usize>(bytes: &[u8]) -> Bytes {
        let mut array = [0; N];
        array[..bytes.len()].copy_from_slice(bytes);
        let mut copy = Bytes::from_owner(array);
        copy.truncate(bytes.len());
        copy
    }

    match bytes.len() {
        1..=64 => padded::<64>(bytes),
        65..=128 => padded::<128>(bytes),
        129..=192 => padded::<192>(bytes),
        193..=256 => padded::<256>(bytes),
        _ => Bytes::copy_from_slice(bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_any_length_is_equal() {
        let bytes = b"0123456".repeat(50);
        for len in 0..bytes.len() {
            assert_eq!(copy(&bytes[..len]), bytes[..len]);
        }
    }
}
