//! The contents of a snapshot, as the chunks in which it arrived.

use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use bytes::{Bytes, BytesMut};

/// The chunks of a snapshot, each with the offset after its last byte. No chunk is empty.
#[derive(Clone, Debug, Default)]
pub(super) struct ChunkedBytes(Vec<(u64, Bytes)>);

impl ChunkedBytes {
    pub(super) fn len(&self) -> u64 {
        self.0.last().map_or(0, |(end, _)| *end)
    }

    pub(super) fn push(&mut self, chunk: Bytes) {
        if !chunk.is_empty() {
            self.0.push((self.len() + chunk.len() as u64, chunk));
        }
    }

    /// Returns at most `max_bytes` from `offset` on, and at least one byte unless `offset` is the
    /// end. Returns `None` if `offset` is beyond the end.
    pub(super) fn read(&self, offset: u64, max_bytes: usize) -> Option<Bytes> {
        let left = usize::try_from(self.len().checked_sub(offset)?).unwrap_or(usize::MAX);
        let wanted = max_bytes.max(1).min(left);
        let at = self.0.partition_point(|(end, _)| *end <= offset);
        let Some((end, chunk)) = self.0.get(at) else {
            return Some(Bytes::new());
        };
        let skip = chunk.len() - usize::try_from(end - offset).unwrap_or(chunk.len());
        let first = chunk.slice(skip..chunk.len().min(skip.saturating_add(wanted)));
        if first.len() == wanted {
            return Some(first);
        }
        let mut all = BytesMut::with_capacity(wanted);
        all.extend_from_slice(&first);
        for (_, chunk) in &self.0[at + 1..] {
            let part = chunk.len().min(wanted - all.len());
            all.extend_from_slice(&chunk[..part]);
        }
        Some(all.freeze())
    }

    /// Returns the whole contents.
    pub(super) fn whole(&self) -> Bytes {
        self.read(0, usize::MAX).unwrap_or_default()
    }

    fn bytes(&self) -> impl Iterator<Item = u8> {
        self.0.iter().flat_map(|(_, chunk)| chunk.iter().copied())
    }
}

/// Compares the contents, however they are divided into chunks.
impl PartialEq for ChunkedBytes {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0 || (self.len() == other.len() && self.bytes().eq(other.bytes()))
    }
}

impl Eq for ChunkedBytes {}

impl Hash for ChunkedBytes {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len().hash(state);
        self.bytes().for_each(|byte| byte.hash(state));
    }
}
