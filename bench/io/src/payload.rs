//! What the commands carry, and the tally that proves that they arrived.

const MIX: u64 = 0x9e37_79b9_7f4a_7c15;

/// Returns commands of `size` bytes: all different, and the same in every run.
pub fn commands<C: From<Vec<u8>> + Clone>(size: usize) -> impl Iterator<Item = C> {
    (0_u64..).map(move |index| {
        let mut bytes = vec![0; size];
        let mut state = index.wrapping_mul(MIX);
        for chunk in bytes.chunks_mut(8) {
            state = (state ^ (state >> 29))
                .wrapping_mul(MIX)
                .wrapping_add(index);
            chunk.copy_from_slice(&state.to_le_bytes()[..chunk.len()]);
        }

        // `Bytes` allocates its reference count at its first clone. That allocation is the payload's own,
        // which is not counted, so it is made here, before the clock starts.
        let command = C::from(bytes);
        drop(command.clone());
        command
    })
}

/// Count and checksum of the commands that a node applied. Clients race, so the order does not matter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// How many commands.
    pub count: u64,
    /// Over their contents.
    pub checksum: u64,
}

impl Tally {
    /// Takes in one command.
    pub fn add(&mut self, payload: &[u8]) {
        self.count += 1;
        self.checksum = self.checksum.wrapping_add(word(payload));
    }
}

/// A 64-bit checksum of one command. Every bit of the contents, and the length, change it.
fn word(payload: &[u8]) -> u64 {
    payload.chunks(8).fold(payload.len() as u64, |sum, chunk| {
        let mut bytes = [0; 8];
        bytes[..chunk.len()].copy_from_slice(chunk);
        (sum.rotate_left(23) ^ u64::from_le_bytes(bytes)).wrapping_mul(MIX)
    })
}
