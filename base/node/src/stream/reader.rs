//! A reader that splits a stream of bytes into frames. Its memory depends on the bytes that have
//! arrived, not on the length that a header claims.

use core::mem;

use bytes::Bytes;
use synod_core::{DecodeError, frame};

use crate::copy::copy;

/// The size of the buffer that each connection has, in bytes.
const BUFFER: usize = 64 << 10;

const ZEROS: &[u8] = &[0; 4096];

/// A reader of frames. Put bytes into [`space`](Self::space), report them with
/// [`filled`](Self::filled), and take frames with [`next`](Self::next).
///
/// Each frame is copied into memory of its own. Otherwise a payload that is kept for long would
/// keep the whole buffer of 64 KiB.
#[derive(Debug)]
pub(crate) struct FrameReader {
    limit: usize,
    buffer: Box<[u8]>,
    start: usize,
    end: usize,
    large: Option<Large>,
}

/// A frame that does not fit into the buffer.
#[derive(Debug)]
struct Large {
    bytes: Vec<u8>,
    filled: usize,
    total: usize,
}

impl FrameReader {
    /// Makes a reader that rejects frame bodies longer than `limit` bytes.
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            limit,
            buffer: vec![0; BUFFER].into_boxed_slice(),
            start: 0,
            end: 0,
            large: None,
        }
    }

    /// Returns the space for the next bytes. It is not empty after [`next`](Self::next) has
    /// returned `None`.
    pub(crate) fn space(&mut self) -> &mut [u8] {
        match &mut self.large {
            Some(large) => large.space(),
            None => &mut self.buffer[self.end..],
        }
    }

    /// Reports that the first `count` bytes of [`space`](Self::space) are filled.
    pub(crate) const fn filled(&mut self, count: usize) {
        match &mut self.large {
            Some(large) => large.filled += count,
            None => self.end += count,
        }
    }

    /// Returns the next complete frame.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the next bytes are not the start of a frame, or the frame is too long.
    /// The reader cannot continue after an error.
    pub(crate) fn next(&mut self) -> Result<Option<Bytes>, DecodeError> {
        if let Some(large) = self.large.take_if(|large| large.filled == large.total) {
            return Ok(Some(Bytes::from(large.bytes)));
        }
        if self.large.is_some() {
            return Ok(None);
        }
        let here = &self.buffer[self.start..self.end];
        let total = frame::frame_len(here, self.limit)?;
        match total {
            Some(total) if here.len() >= total => {
                let frame = copy(&here[..total]);
                self.start += total;
                Ok(Some(frame))
            }
            Some(total) if total > BUFFER => {
                self.large = Some(Large {
                    bytes: here.to_vec(),
                    filled: here.len(),
                    total,
                });
                (self.start, self.end) = (0, 0);
                Ok(None)
            }
            _ => {
                self.buffer.copy_within(self.start..self.end, 0);
                self.end -= mem::take(&mut self.start);
                Ok(None)
            }
        }
    }

    /// Returns how many bytes of the next frame have arrived, and its length, if that is known.
    pub(crate) fn partial(&self) -> Option<(usize, usize)> {
        if let Some(large) = &self.large {
            return Some((large.filled, large.total));
        }
        let here = &self.buffer[self.start..self.end];
        let total = frame::frame_len(here, self.limit).ok().flatten()?;
        Some((here.len(), total))
    }
}

impl Large {
    fn space(&mut self) -> &mut [u8] {
        if self.filled == self.bytes.len() {
            // Grows with the arrived bytes, so a false length in a header costs no memory.
            let len = self.total.min((self.filled * 2).max(BUFFER));
            self.bytes.reserve_exact(len - self.filled);
            // Without optimisation, `resize` would write one byte at a time.
            while self.bytes.len() < len {
                let missing = ZEROS.len().min(len - self.bytes.len());
                self.bytes.extend_from_slice(&ZEROS[..missing]);
            }
        }
        &mut self.bytes[self.filled..]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;
    use synod_core::GroupId;
    use synod_core::machine::Rng;

    fn frames(sizes: &[usize]) -> (BytesMut, Vec<Bytes>) {
        let mut whole = BytesMut::new();
        let mut bodies = Vec::new();
        for (position, size) in sizes.iter().enumerate() {
            let body = Bytes::from(vec![u8::try_from(position).unwrap(); *size]);
            frame::write_frame(GroupId(1), &mut whole, |out| out.extend_from_slice(&body));
            bodies.push(body);
        }
        (whole, bodies)
    }

    fn read(reader: &mut FrameReader, bytes: &mut &[u8], step: usize) -> Vec<Bytes> {
        let mut bodies = Vec::new();
        while !bytes.is_empty() {
            let space = reader.space();
            let count = space.len().min(step).min(bytes.len());
            space[..count].copy_from_slice(&bytes[..count]);
            reader.filled(count);
            *bytes = &bytes[count..];
            while let Some(mut frame) = reader.next().unwrap() {
                bodies.push(frame::read_frame(&mut frame, 1 << 20).unwrap().1);
            }
        }
        bodies
    }

    #[test]
    fn frames_are_whole_however_the_bytes_arrive() {
        let mut rng = Rng::new(1);
        for round in 0..60 {
            let sizes: Vec<usize> = (0..12)
                .map(|_| match rng.below(4) {
                    0 => 0,
                    1 => usize::try_from(rng.below(100)).unwrap(),
                    2 => usize::try_from(rng.within(65_000, 66_000)).unwrap(),
                    _ => usize::try_from(rng.below(300_000)).unwrap(),
                })
                .collect();
            let (whole, bodies) = frames(&sizes);
            let step = usize::try_from(rng.within(1, 200_000)).unwrap();
            let mut reader = FrameReader::new(1 << 20);
            assert_eq!(
                read(&mut reader, &mut &whole[..], step),
                bodies,
                "round {round}"
            );
        }
    }

    #[test]
    fn memory_follows_what_has_arrived() {
        let (whole, _) = frames(&[1 << 20]);
        let mut reader = FrameReader::new(1 << 20);
        read(&mut reader, &mut &whole[..70_000], usize::MAX);
        let _ = reader.space();
        assert!(reader.large.as_ref().unwrap().bytes.capacity() <= 140_000);
    }

    #[test]
    fn a_frame_has_memory_of_its_own_size() {
        let (whole, _) = frames(&[200_000]);
        let mut reader = FrameReader::new(1 << 20);
        let mut rest = &whole[..];
        while !rest.is_empty() {
            let count = reader.space().len().min(rest.len());
            reader.space()[..count].copy_from_slice(&rest[..count]);
            reader.filled(count);
            rest = &rest[count..];
            if let Some(frame) = reader.next().unwrap() {
                let vec = Vec::from(frame);
                assert_eq!((vec.len(), vec.capacity()), (whole.len(), whole.len()));
            }
        }
    }

    #[test]
    fn a_frame_above_the_limit_is_refused_by_its_first_bytes() {
        let (whole, _) = frames(&[1001]);
        let mut reader = FrameReader::new(1000);
        reader.space()[..4].copy_from_slice(&whole[..4]);
        reader.filled(4);
        assert!(matches!(
            reader.next(),
            Err(DecodeError::TooLong {
                len: 1001,
                limit: 1000,
                ..
            })
        ));
    }
}
