//! A stream of committed entries that can be resumed.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use core::pin::Pin;
use core::task::{Context, Poll, ready};
use std::sync::Mutex;

use bytes::Bytes;
use futures::Stream;
use synod_core::LogIndex;
use synod_core::replicated_log::{Entries, EntryKind};

use super::request::{Compacted, FetchResult, Request};
use super::{CommittedError, Shared, acquire};
use crate::mailbox::{Answer, Cost};

/// A committed entry of the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommittedEntry {
    /// The index of the entry.
    pub index: LogIndex,
    /// The kind: [`EntryKind::Command`] for commands, others for entries of the protocol.
    pub kind: EntryKind,
    /// The command, or the protocol's encoding of a configuration.
    pub payload: Bytes,
}

/// A stream of committed entries in order: those that the log has, then new ones as they are
/// committed.
///
/// To resume, keep the index of the last entry that you have processed, and start a stream at the
/// next index. This works across restarts and on other nodes.
///
/// A stream holds one portion of entries in memory
/// ([`fetch_bytes`](crate::ConfigBuilder::fetch_bytes)), and a slow consumer does not delay the
/// node. If the log is compacted beyond the next entry, the stream returns
/// [`CommittedError::Compacted`]. It ends after an error.
pub struct CommittedStream {
    shared: Arc<Shared>,
    /// The permit under the limit on streams; `None` if the limit was reached.
    permit: Option<Arc<Mutex<()>>>,
    /// The last entry that the stream returned.
    after: LogIndex,
    runs: VecDeque<Entries>,
    fetch: Option<Answer<FetchResult>>,
    over: bool,
}

impl CommittedStream {
    pub(super) fn new(shared: Arc<Shared>, from: LogIndex) -> Self {
        Self {
            permit: acquire(&shared.streams, shared.max_streams),
            shared,
            after: from.previous(),
            runs: VecDeque::new(),
            fetch: None,
            over: false,
        }
    }

    fn take(&mut self) -> Option<CommittedEntry> {
        let index = self.after.next();
        loop {
            let run = self.runs.front()?;
            if let Some(entry) = run.get(index) {
                self.after = index;
                return Some(CommittedEntry {
                    index,
                    kind: entry.kind,
                    // A slice would keep the whole portion in memory for as long as the entry.
                    payload: Bytes::copy_from_slice(&entry.payload),
                });
            }
            self.runs.pop_front();
        }
    }

    fn fail(&mut self, error: CommittedError) -> Poll<Option<<Self as Stream>::Item>> {
        self.over = true;
        self.permit = None;
        Poll::Ready(Some(Err(error)))
    }

    /// Asks the node for the next entries.
    fn start_fetch(&self) -> Result<Answer<FetchResult>, CommittedError> {
        let busy = |(what, limit)| CommittedError::Busy {
            wanted: self.after.next(),
            what,
            limit,
        };
        if self.permit.is_none() {
            let limit = self.shared.max_streams;
            return Err(busy(("streams of committed entries", limit)));
        }

        let request = |promise| Request::Fetch(self.after, promise);
        self.shared.inbox.ask(Cost::ONE, request).map_err(|full| {
            let exceeded = self.shared.exceeded_limit(full);
            exceeded.map_or(CommittedError::Stopped, busy)
        })
    }
}

impl Stream for CommittedStream {
    type Item = Result<CommittedEntry, CommittedError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if self.over {
                return Poll::Ready(None);
            }
            if let Some(entry) = self.take() {
                return Poll::Ready(Some(Ok(entry)));
            }
            let Some(fetch) = &mut self.fetch else {
                match self.start_fetch() {
                    Ok(fetch) => self.fetch = Some(fetch),
                    Err(error) => return self.fail(error),
                }
                continue;
            };
            let answer = ready!(Pin::new(fetch).poll(cx));
            self.fetch = None;
            match answer {
                Some(Ok(runs)) => self.runs = runs.into(),
                Some(Err(Compacted { first })) => {
                    let wanted = self.after.next();
                    return self.fail(CommittedError::Compacted { wanted, first });
                }
                None => return self.fail(CommittedError::Stopped),
            }
        }
    }
}

impl Drop for CommittedStream {
    fn drop(&mut self) {
        if let Some(fetch) = self.fetch.take() {
            fetch.abandon();
        }
    }
}

crate::debug::opaque!(CommittedStream, after);
