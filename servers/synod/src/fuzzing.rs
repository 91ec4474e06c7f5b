//! The private decoders, for the fuzz targets. This module is not part of the interface.

use std::future::poll_fn;
use std::task::Poll;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::io::Cursor;
use serde::de::DeserializeOwned;

use crate::encoding::{self, EncodingError};
use crate::wire::{Framed, Message, Request, Response};

/// Reads a connection as a server does, up to the first error. Returns each request, encoded again.
#[must_use]
pub fn read_requests(stream: &[u8]) -> Vec<Bytes> {
    read::<Request>(stream)
}

/// Reads a connection as a client does, up to the first error. Returns each response, encoded again.
#[must_use]
pub fn read_responses(stream: &[u8]) -> Vec<Bytes> {
    read::<Response>(stream)
}

/// Decodes a response or an answer as a client does.
pub fn decode_result<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, EncodingError> {
    encoding::decode_result(bytes)
}

/// Reads a list, a block and a batch of the tables of release 0.1.5.
#[cfg(feature = "tables")]
pub fn read_released_tables(bytes: &[u8]) {
    crate::tables::parse_any(bytes);
}

fn read<T: Message>(stream: &[u8]) -> Vec<Bytes> {
    let mut framed = Framed::new(Box::new(Cursor::new(stream.to_vec())));
    let next = || {
        let frame = poll_fn(|cx| framed.poll_frame(cx, |_, _| Poll::Ready(())));
        let frame = frame.now_or_never()?.ok()?;
        Some(framed.decode::<T>(frame).ok()?.to_bytes())
    };
    std::iter::from_fn(next).collect()
}
