//! The chunks of a new snapshot, from the frozen state to the driver, which stores them.

use core::mem;
use core::panic::AssertUnwindSafe;
use core::task::{Context, Poll};
use std::panic::catch_unwind;

use bytes::{Bytes, BytesMut};
use futures::channel::mpsc::{Receiver, channel};
use futures::{SinkExt as _, StreamExt as _};
use synod_core::{Chunks, StateMachineError};
use synod_time::lockstep;

use super::worker::panic_message;
use crate::thread::spawn_thread;

/// The most chunks that may wait for the driver.
const MAX_CHUNKS: usize = 2;

/// A chunk; `None` after the last one.
type Chunk = Result<Option<Bytes>, StateMachineError>;

/// The driver's side: a source of chunks of equal size.
///
/// A thread of its own reads them from the frozen state, so
/// [`apply`](synod_core::StateMachine::apply) continues meanwhile. Dropping the source ends the
/// thread.
pub(crate) struct SnapshotChunks {
    ready: Receiver<Chunk>,
}

impl SnapshotChunks {
    /// Starts a thread that makes chunks of `size` bytes from those of the application.
    pub(crate) fn start(
        name: &str,
        chunks: Chunks,
        size: usize,
    ) -> Result<Self, StateMachineError> {
        // The sender has one place of its own.
        let (mut sender, ready) = channel(MAX_CHUNKS - 1);
        let mut push = move |chunk| lockstep::wait(sender.feed(chunk)).is_ok();

        spawn_thread(name, move || {
            let taken = catch_unwind(AssertUnwindSafe(|| resize(chunks, size, &mut push)));
            let end = match taken {
                Ok(Ok(())) => Ok(None),
                Ok(Err(error)) => Err(error),
                Err(panic) => Err(StateMachineError::new(format!(
                    "panicked: {}",
                    panic_message(&*panic)
                ))),
            };
            push(end);
        })
        .map_err(|error| StateMachineError::new(format!("no thread for it: {error}")))?;
        Ok(Self { ready })
    }

    /// Returns the next chunk; `Ok(None)` after the last one.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Chunk> {
        core::task::ready!(self.ready.poll_next_unpin(cx)).map_or(Poll::Pending, Poll::Ready)
    }
}

/// Turns the application's chunks, which may be tiny or huge, into chunks of `size` bytes.
/// `push` waits for room, and returns `false` if the driver needs no more chunks.
fn resize(
    chunks: Chunks,
    size: usize,
    push: &mut dyn FnMut(Chunk) -> bool,
) -> Result<(), StateMachineError> {
    let mut small = BytesMut::new();
    for chunk in chunks {
        let mut chunk = chunk?;
        while !chunk.is_empty() {
            let resized = if small.is_empty() && chunk.len() >= size {
                chunk.split_to(size)
            } else {
                let part = chunk.split_to(chunk.len().min(size - small.len()));
                small.extend_from_slice(&part);
                if small.len() < size {
                    break;
                }
                mem::take(&mut small).freeze()
            };
            if !push(Ok(Some(resized))) {
                return Ok(());
            }
        }
    }
    if !small.is_empty() {
        push(Ok(Some(small.freeze())));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;
    use futures::executor::block_on;

    fn sizes(chunks: &[usize], size: usize) -> Vec<usize> {
        let chunks: Vec<_> = chunks
            .iter()
            .map(|n| Ok(Bytes::from(vec![7; *n])))
            .collect();
        let mut source =
            SnapshotChunks::start("test", Chunks::new(chunks.into_iter()), size).unwrap();
        let mut sizes = Vec::new();
        while let Some(chunk) = block_on(core::future::poll_fn(|cx| source.poll(cx))).unwrap() {
            sizes.push(chunk.len());
        }
        sizes
    }

    #[test]
    fn chunks_have_equal_size() {
        assert_eq!(sizes(&[], 4), []);
        assert_eq!(sizes(&[1, 1, 1], 4), [3]);
        assert_eq!(sizes(&[3, 3, 3], 4), [4, 4, 1]);
        assert_eq!(sizes(&[10], 4), [4, 4, 2]);
        assert_eq!(sizes(&[1, 0, 8], 4), [4, 4, 1]);
    }

    #[test]
    fn a_panic_of_the_application_is_an_error() {
        let chunks = Chunks::new(core::iter::from_fn(|| panic!("no more")));
        let mut source = SnapshotChunks::start("test", chunks, 4).unwrap();
        let error = block_on(core::future::poll_fn(|cx| source.poll(cx))).unwrap_err();
        assert_eq!(error.to_string(), "panicked: no more");
    }

    #[test]
    fn a_dropped_source_ends_the_thread() {
        let (alive, ended) = std::sync::mpsc::channel::<()>();
        let endless = core::iter::repeat_with(move || {
            let _keep = &alive;
            Ok(Bytes::from_static(b"more"))
        });
        drop(SnapshotChunks::start("test", Chunks::new(endless), 4).unwrap());
        assert!(ended.recv().is_err(), "the iterator is dropped");
    }
}
