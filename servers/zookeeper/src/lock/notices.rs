//! Wake-ups and hand-overs, as watch events.
//!
//! Each client has one recursive watch, on a path that does not exist. A sender creates that path
//! and a child whose name spells the notice, and deletes both in the same transaction. So only the
//! addressee gets an event, it needs no read, and a dead client leaves nothing behind.

use alloc::sync::Arc;
use core::time::Duration;

use futures::stream::{self, BoxStream, StreamExt as _};
use synod_core::machine::Backoff;
use synod_lock::ServerError;
use synod_lock::protocol::{ClientId, Notice};
use synod_monitor::Task;
use zookeeper_client::{AddWatchMode, Client, Error, EventType, PersistentWatcher};

use super::ensemble::Ensemble;
use super::paths;

/// The pauses after failures to set the watch.
const RETRIES: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// Sends a notice to the client of its owner.
pub(super) async fn send(ensemble: &Ensemble, via: &Client, notice: Notice) -> Result<(), Error> {
    let inbox = paths::inbox(notice.owner.client);
    let child = paths::notice(notice);
    let mut multi = via.new_multi_writer();
    multi.add_create(&inbox, &[], &ensemble.persistent())?;
    multi.add_create(&child, &[], &ensemble.persistent())?;
    multi.add_delete(&child, None)?;
    multi.add_delete(&inbox, None)?;
    multi.commit().await?;
    Ok(())
}

/// Returns the notices of a client. It misses those that are sent while it has no connection.
pub(super) fn receive(ensemble: Arc<Ensemble>, addressee: ClientId) -> BoxStream<'static, Notice> {
    let task = Task::start("zookeeper_watch", &ensemble.connect_string);
    let watchers = stream::unfold((ensemble, task), move |(ensemble, task)| async move {
        let mut failures = 0;
        loop {
            let attempt = watch(&ensemble, addressee).await;
            task.attempted(ensemble.clock.now(), &attempt);
            match attempt {
                Ok(watcher) => return Some((watcher, (ensemble, task))),
                Err(_) => ensemble.pause(RETRIES, failures, addressee).await,
            }
            failures = failures.saturating_add(1);
        }
    });
    let notices = watchers.flat_map(|watcher| stream::unfold(watcher, next_notice));
    notices.boxed()
}

async fn watch(ensemble: &Ensemble, addressee: ClientId) -> Result<PersistentWatcher, ServerError> {
    let client = ensemble.client().await?;
    let inbox = paths::inbox(addressee);
    let watcher = client.watch(&inbox, AddWatchMode::PersistentRecursive);
    watcher.await.map_err(|error| ensemble.failed(&error))
}

/// Waits for a notice. Returns `None` when the connection ends, even if its session continues:
/// `zookeeper-client` 0.11 does not restore persistent watches on a new connection.
async fn next_notice(mut watcher: PersistentWatcher) -> Option<(Notice, PersistentWatcher)> {
    loop {
        let event = watcher.changed().await;
        match (event.event_type, paths::parse_notice(&event.path)) {
            (EventType::Session, _) => return None,
            (EventType::NodeCreated, Some(notice)) => return Some((notice, watcher)),
            _ => {}
        }
    }
}
