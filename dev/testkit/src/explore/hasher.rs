//! A fast hash of 128 bits. A search spends much of its time in hashing, and has no adversary.

use core::hash::{BuildHasherDefault, Hash, Hasher};

/// The hasher of maps and sets.
pub(super) type Fast = BuildHasherDefault<Lanes>;

/// Returns all 128 bits of the hash of a value.
pub(super) fn fingerprint(value: &impl Hash) -> [u64; 2] {
    let mut hasher = Lanes::default();
    value.hash(&mut hasher);
    hasher.0
}

/// Two hashes of 64 bits with different constants.
#[derive(Default)]
pub(super) struct Lanes([u64; 2]);

impl Hasher for Lanes {
    #[inline]
    fn finish(&self) -> u64 {
        self.0[0]
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.write_u64(u64::from_le_bytes(*word));
        }
        if !rest.is_empty() {
            // The leading 1 distinguishes rests of different lengths.
            self.write_u64(
                rest.iter()
                    .fold(1, |word, byte| word << 8 | u64::from(*byte)),
            );
        }
    }

    #[inline]
    fn write_u32(&mut self, word: u32) {
        self.write_u64(word.into());
    }

    #[inline]
    fn write_u64(&mut self, word: u64) {
        let [first, second] = self.0;
        self.0 = [
            scramble(first ^ word, 0xbf58_476d_1ce4_e5b9),
            scramble(second ^ word, 0x94d0_49bb_1331_11eb),
        ];
    }
}

/// Spreads each bit over the result: the halves of a wide product depend on all bits. The sum keeps
/// 0 from staying 0.
#[inline]
const fn scramble(word: u64, odd: u64) -> u64 {
    let product = word.wrapping_add(odd) as u128 * odd as u128;
    product as u64 ^ (product >> 64) as u64
}
