//! The command `backup`: a node streams its state to a local file.

use std::cmp::Reverse;
use std::io::{self, Read};
use std::path::PathBuf;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use synod_core::ReadLevel;
use synod_node::backup;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use crate::args::Addresses;
use crate::client::Admin;
use crate::leader::{ask_any, reason, views};
use crate::output::print_line;
use crate::wire::{Request, Response};

/// The number of chunks that wait between the network and a blocking thread.
const QUEUE: usize = 4;

/// The time-out for each chunk.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Saves a backup of the most advanced node that can take one.
pub(crate) async fn save(
    cluster: &Addresses,
    file: PathBuf,
    level: ReadLevel,
) -> Result<(), String> {
    let mut nodes = views(cluster).await;
    nodes.sort_by_key(|(_, view)| Reverse(view.as_ref().ok().map(|view| view.applied)));
    let nodes = Vec::from_iter(nodes.into_iter().map(|(node, _)| node));
    let begun = ask_any(cluster, &nodes, &Request::Backup(level), TIMEOUT).await;
    let (admin, first) = begun.map_err(|why| {
        format!("no backup was taken: {why}\nwithout a majority, only `backup save --stale` and `recover` work")
    })?;
    let ended = crate::signals::ended().map_err(|error| error.to_string())?;
    let (queue, chunks) = mpsc::channel(QUEUE);
    let (download, path) = (
        Download {
            rest: first,
            chunks,
        },
        file.clone(),
    );
    let saved = spawn_blocking(move || backup::save(download, path));
    let received = tokio::select! {
        received = receive(admin, queue) => received,
        () = ended => Err("interrupted".into()),
    };
    // After a failure this waits until the partial file is removed.
    match (saved.await.map_err(|error| error.to_string())?, received) {
        (Ok(info), _) => print_line(&format!("saved {file:?}: {info}")),
        (Err(_), Err(why)) => return Err(format!("no backup was saved: {why}")),
        (Err(error), Ok(())) => return Err(error.to_string()),
    }
    Ok(())
}

/// Queues chunks until the backup is complete or the file has failed.
async fn receive(mut admin: Admin, queue: mpsc::Sender<Bytes>) -> Result<(), String> {
    while let Ok(room) = queue.reserve().await {
        match admin.next(TIMEOUT).await {
            Ok(Response::Data(chunk)) => room.send(chunk),
            Ok(Response::Changed(_)) => break,
            Ok(other) => return Err(reason(&other)),
            Err(error) => return Err(format!("the node has stopped sending: {error}")),
        }
    }
    Ok(())
}

/// A blocking reader of the chunks that arrive.
struct Download {
    rest: Bytes,
    chunks: mpsc::Receiver<Bytes>,
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.rest.is_empty() {
            self.rest = self.chunks.blocking_recv().unwrap_or_default();
        }
        (&mut self.rest).reader().read(buffer)
    }
}
