//! Downloads a backup to a file.

use std::cmp::Reverse;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use synod_core::{Clock as _, NodeId, ReadLevel};
use synod_node::backup::{self, BackupInfo};

use super::AdminError;
use super::leader::SURVEY;
use super::nodes::{Nodes, PAUSE};
use crate::wire::{CHUNK_TIMEOUT, Framed, Operation, Response};

/// The number of chunks that wait for the thread that writes the file.
const QUEUE: usize = 4;

/// How long the servers are asked again, to outlast an election.
const RETRY: Duration = Duration::from_secs(3);

pub(super) async fn save(
    nodes: &Nodes,
    file: PathBuf,
    level: ReadLevel,
) -> Result<BackupInfo, AdminError> {
    let runtime = &nodes.dialler.runtime;
    let (node, mut framed, rest) = begin(nodes, level).await?;
    let (queue, chunks) = sync_channel(QUEUE);
    let saved = runtime.unblock(move || backup::save(Download { rest, chunks }, file));
    let received = async move {
        loop {
            let chunk = match nodes.wait(node, CHUNK_TIMEOUT, framed.receive()).await? {
                Response::Chunk(chunk) => chunk,
                Response::Done(_) => return Ok(()),
                other => return Err(AdminError::refused(node, other)),
            };
            let queue = queue.clone();
            if runtime.unblock(move || queue.send(chunk)).await.is_err() {
                // The file has failed.
                return Ok(());
            }
        }
    };
    // After a failure this waits until the partial file is removed.
    let (saved, received) = futures::join!(saved, received);
    saved.or_else(|error| received.and(Err(AdminError::Backup(error))))
}

/// Returns the most advanced server that can take a backup, the connection and the first chunk.
async fn begin(nodes: &Nodes, level: ReadLevel) -> Result<(NodeId, Framed, Bytes), AdminError> {
    let runtime = &nodes.dialler.runtime;
    let (until, mut within) = (runtime.now() + RETRY, SURVEY);
    loop {
        let mut statuses = Vec::from_iter(nodes.statuses(within).await);
        statuses
            .sort_by_key(|(_, status)| Reverse(status.as_ref().ok().map(|status| status.applied)));
        let mut errors = Vec::new();
        for (node, status) in statuses {
            let begun = async {
                nodes
                    .begin(status?.node, Operation::Backup(level), CHUNK_TIMEOUT)
                    .await
            };
            errors.push(match begun.await {
                Ok((Response::Chunk(first), framed)) => return Ok((node, framed, first)),
                Ok((other, _)) => AdminError::refused(node, other),
                Err(error) => error,
            });
        }
        if runtime.now() >= until {
            return Err(AdminError::AllFailed(errors));
        }
        within = RETRY;
        runtime.sleep(PAUSE).await;
    }
}

/// A blocking reader of the chunks that arrive.
struct Download {
    rest: Bytes,
    chunks: Receiver<Bytes>,
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.rest.is_empty() {
            self.rest = self.chunks.recv().unwrap_or_default();
        }
        (&mut self.rest).reader().read(buffer)
    }
}
