//! A frozen state as the bytes of a backup.

use std::io::{self, Read};

use bytes::{Buf as _, Bytes, BytesMut};
use synod_core::{Chunks, LogIndex, StateMachineError};

use super::error::BackupError;
use super::format::{CHUNK_MAX, Encoder};
use super::info::BackupInfo;

/// A frozen state that reads as the bytes of a backup file. Pass it to [`save`](super::save), or
/// [copy](io::copy) it to any writer.
///
/// A read blocks while the state machine produces its chunks, and does not delay the node. The
/// buffers take about 2 MiB besides the frozen state.
#[must_use = "a backup is not stored until it is saved"]
pub struct Backup {
    index: LogIndex,
    chunks: core::iter::Fuse<Chunks>,
    /// The part of the state machine's last chunk that is not in a frame yet.
    rest: Bytes,
    /// `None` after the last frame. An error stays, or a caller that reads on would get a valid
    /// backup without the chunk that failed.
    encoder: Result<Option<Encoder>, StateMachineError>,
    ready: BytesMut,
    _guard: Box<dyn Send>,
}

impl Backup {
    /// Makes a backup of `chunks`, which keeps `guard` until it is dropped.
    pub(crate) fn new(info: &BackupInfo, chunks: Chunks, guard: impl Send + 'static) -> Self {
        let mut ready = BytesMut::new();
        Self {
            index: info.index,
            chunks: chunks.fuse(),
            rest: Bytes::new(),
            encoder: Ok(Some(Encoder::begin(info, &mut ready))),
            ready,
            _guard: Box::new(guard),
        }
    }

    /// Returns the last entry whose effect the backup contains.
    #[must_use]
    pub const fn index(&self) -> LogIndex {
        self.index
    }

    /// Encodes the next frame. Returns the encoder unless the frame was the last one.
    fn encode(&mut self, mut encoder: Encoder) -> Result<Option<Encoder>, StateMachineError> {
        let mut contents = Vec::new();
        while contents.len() < CHUNK_MAX {
            if self.rest.is_empty() {
                let Some(chunk) = self.chunks.next() else {
                    break;
                };
                self.rest = chunk?;
            }
            let len = self.rest.len().min(CHUNK_MAX - contents.len());
            contents.extend_from_slice(&self.rest.split_to(len));
        }
        if contents.is_empty() {
            encoder.end(&mut self.ready);
            return Ok(None);
        }
        encoder.data(&contents, &mut self.ready);
        Ok(Some(encoder))
    }
}

impl Read for Backup {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.ready.is_empty()
            && let Ok(Some(encoder)) = self.encoder.as_mut().map(Option::take)
        {
            self.encoder = self.encode(encoder);
        }
        if let Err(error) = &self.encoder {
            return Err(io::Error::other(BackupError::from(error.clone())));
        }
        let len = buffer.len().min(self.ready.len());
        self.ready.copy_to_slice(&mut buffer[..len]);
        Ok(len)
    }
}

crate::debug::opaque!(Backup, index);

#[cfg(test)]
mod tests {
    use core::time::Duration;
    use std::time::UNIX_EPOCH;

    use synod_core::NodeId;
    use synod_core::frame::HEADER;

    use super::*;
    use crate::backup::{BackupKind, named, save, verify};

    const GOLDEN: &[u8] = b"synodbak\x01\
        \x32\0\0\0\xad\xb6\xe1\xe8\x01\0\0\0\0\0\0\0\0\
        \x07\0\0\0\0\0\0\0\x02\x03\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0\x06\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\
        \x0f\0\0\0\x0ar\x81\x8e\x01\0\0\0\0\0\0\0\0\x01state\
        \x16\0\0\0\x7e\xffyg\x01\0\0\0\0\0\0\0\0\x02\x05\0\0\0\0\0\0\0\xaf\x46\x04\x7e";

    fn info() -> BackupInfo {
        BackupInfo {
            id: 7,
            created: UNIX_EPOCH + Duration::from_secs(9),
            size_bytes: 5,
            ..BackupInfo::new(BackupKind::Local, NodeId(3), LogIndex(4), LogIndex(6))
        }
    }

    fn bytes_of<const N: usize>(chunks: [Bytes; N]) -> Vec<u8> {
        let (chunks, mut bytes) = (Chunks::new(chunks.into_iter().map(Ok)), Vec::new());
        Backup::new(&info(), chunks, ())
            .read_to_end(&mut bytes)
            .unwrap();
        bytes
    }

    #[test]
    fn the_bytes_are_pinned() {
        assert_eq!(bytes_of(["st", "", "ate"].map(Bytes::from)), GOLDEN);
        assert_eq!(verify(GOLDEN).unwrap(), info());
    }

    fn named_bytes(cluster: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut source = named(GOLDEN, cluster.into(), Some("0123456789abcdef".into()));
        source.read_to_end(&mut bytes).unwrap();
        bytes
    }

    #[test]
    fn a_name_is_a_prefix_of_128_bytes() {
        let bytes = named_bytes("orders");
        let front = b"synodbak\x02\x6f\0\0\0\xd2\xc0\x66\xd1\x01\0\0\0\0\0\0\0\0\
            \x06\0\0\0orders\x01\x10\0\0\x000123456789abcdef";
        assert_eq!(bytes, [front, &[0; 71][..], GOLDEN].concat());
        assert_eq!(&named_bytes(&"n".repeat(63))[128..], GOLDEN);
        let text = verify(&bytes[..]).unwrap().to_string();
        assert!(text.contains("from the cluster orders with the key 0123456789abcdef"));
    }

    #[test]
    fn every_flipped_bit_cut_and_appended_byte_is_found() {
        for file in [GOLDEN, &named_bytes("orders")] {
            for bit in 0..file.len() * 8 {
                let mut bytes = file.to_vec();
                bytes[bit / 8] ^= 1 << (bit % 8);
                verify(&bytes[..]).unwrap_err();
                verify(&file[..bit / 8]).unwrap_err();
            }
            verify(&[file, &[0]].concat()[..]).unwrap_err();
        }
    }

    #[test]
    fn swapped_frames_are_found() {
        let mut bytes = bytes_of(["a".into(), vec![0; 2 * CHUNK_MAX].into()]);
        assert_eq!(
            verify(&bytes[..]).unwrap().size_bytes,
            2 * CHUNK_MAX as u64 + 1
        );
        let (first, frame) = (67, HEADER + 1 + CHUNK_MAX);
        bytes[first..first + 2 * frame].rotate_left(frame);
        let error = verify(&bytes[..]).unwrap_err().to_string();
        assert!(error.contains("out of order"), "{error}");
    }

    #[test]
    fn a_failed_chunk_fails_all_later_reads_and_leaves_no_file() {
        let chunks = [Err(StateMachineError::new("lost")), Ok("later".into())];
        let mut backup = Backup::new(&info(), Chunks::new(chunks.into_iter()), ());
        let dir = tempfile::tempdir().unwrap();
        let saved = save(&mut backup, dir.path().join("backup"));
        assert!(
            matches!(saved, Err(BackupError::StateMachine(_))),
            "{saved:?}"
        );
        assert_eq!(dir.path().read_dir().unwrap().count(), 0);
        backup.read(&mut [0]).unwrap_err();
    }
}
