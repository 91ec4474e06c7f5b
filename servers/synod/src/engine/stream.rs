//! Snapshots as writers and readers.

use std::io::{self, BufWriter, Read, Write};

use bytes::{Buf as _, Bytes};
use futures::channel::mpsc::{Sender, channel};
use futures::{SinkExt as _, StreamExt as _};
use synod_core::{Chunks, StateMachineError};
use synod_time::lockstep;

use crate::durable::Export;

/// The length of a chunk, in bytes.
const CHUNK: usize = 256 * 1024;

/// Runs an export on a thread of its own, which waits for the reader of the chunks and ends when they are dropped.
pub(super) fn chunks_of(export: Export) -> io::Result<Chunks> {
    let (sender, mut receiver) = channel(1);
    let thread =
        synod_node::spawn_thread("synod-export", move || -> crate::durable::Result<()> {
            let mut out = BufWriter::with_capacity(CHUNK, Pipe(sender));
            export(&mut out)?;
            Ok(out.flush()?)
        })?;
    // Without this last item, a failed export would look like a shorter state.
    let outcome = std::iter::once_with(move || match lockstep::join(thread) {
        Ok(Ok(())) => None,
        Ok(Err(error)) => Some(Err(StateMachineError::new(error.to_string()))),
        Err(_) => Some(Err(StateMachineError::new("the export has panicked"))),
    });
    let chunks = std::iter::from_fn(move || lockstep::wait(receiver.next())).map(Ok);
    Ok(Chunks::new(chunks.chain(outcome.flatten())))
}

struct Pipe(Sender<Bytes>);

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = &bytes[..bytes.len().min(CHUNK)];
        let sent = lockstep::wait(self.0.feed(Bytes::copy_from_slice(chunk)));
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A reader of chunks. It repeats their error, which the application may have ignored.
pub(crate) struct Reader {
    chunks: std::iter::Fuse<Chunks>,
    front: Result<Bytes, StateMachineError>,
}

impl Reader {
    pub(crate) fn new(chunks: Chunks) -> Self {
        Self {
            chunks: chunks.fuse(),
            front: Ok(Bytes::new()),
        }
    }
}

impl Read for Reader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.front.as_ref().is_ok_and(Bytes::is_empty)
            && let Some(next) = self.chunks.next()
        {
            self.front = next;
        }
        match &mut self.front {
            Ok(front) => front.reader().read(into),
            Err(error) => Err(io::Error::other(error.clone())),
        }
    }
}
