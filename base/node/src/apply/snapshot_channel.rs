//! The channel for the chunks of a snapshot that is restored: the driver reads them from the
//! storage, and the state machine takes them.

use alloc::sync::Arc;
use core::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::StreamExt as _;
use futures::channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};
use synod_core::{Chunks, StateMachineError};
use synod_time::lockstep;

/// The most chunks that may wait for the state machine.
pub(crate) const MAX_CHUNKS: usize = 2;

enum Message {
    Chunk(Bytes),
    End,
    Superseded,
}

/// Whether a newer snapshot has replaced this one while it was read.
#[derive(Clone)]
pub(super) struct Superseded(Arc<AtomicBool>);

impl Superseded {
    pub(super) fn get(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

/// The driver's side of the channel.
pub(crate) struct ChunkSender {
    messages: UnboundedSender<Message>,
    superseded: Superseded,
}

/// The state machine's side of the channel.
pub(crate) struct ChunkReceiver {
    messages: UnboundedReceiver<Message>,
    on_taken: Box<dyn Fn() + Send>,
    superseded: Superseded,
}

/// Makes a channel. The receiver calls `on_taken` for each chunk that the state machine takes.
pub(super) fn snapshot_channel(
    on_taken: impl Fn() + Send + 'static,
) -> (ChunkSender, ChunkReceiver) {
    let (sender, receiver) = unbounded();
    let superseded = Superseded(Arc::new(AtomicBool::new(false)));
    let sender = ChunkSender {
        messages: sender,
        superseded: superseded.clone(),
    };
    let receiver = ChunkReceiver {
        messages: receiver,
        on_taken: Box::new(on_taken),
        superseded,
    };
    (sender, receiver)
}

impl ChunkSender {
    /// Sends a chunk; an empty one marks the end of the snapshot. If the state machine takes no
    /// more chunks, this does nothing: the result of the restore reports the reason.
    pub(crate) fn push(&self, chunk: Bytes) {
        let message = if chunk.is_empty() {
            Message::End
        } else {
            Message::Chunk(chunk)
        };
        let _gone = self.messages.unbounded_send(message);
    }

    /// Ends the restore because a newer snapshot has replaced this one.
    pub(crate) fn supersede(&self) {
        self.superseded.0.store(true, Ordering::Release);
        let _gone = self.messages.unbounded_send(Message::Superseded);
    }
}

impl ChunkReceiver {
    pub(super) fn superseded(&self) -> Superseded {
        self.superseded.clone()
    }

    pub(super) fn into_chunks(mut self) -> Chunks {
        let mut over = false;
        Chunks::new(core::iter::from_fn(move || {
            if over {
                return None;
            }
            let message = lockstep::wait(self.messages.next());
            over = !matches!(message, Some(Message::Chunk(_)));
            match message {
                Some(Message::Chunk(chunk)) => {
                    (self.on_taken)();
                    Some(Ok(chunk))
                }
                Some(Message::End) => None,
                Some(Message::Superseded) => Some(Err(StateMachineError::new(
                    "the snapshot was replaced by a newer one",
                ))),
                None => Some(Err(StateMachineError::new("the node has ended"))),
            }
        }))
    }
}
