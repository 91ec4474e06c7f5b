//! The command to found a cluster as a file in the directory. [`synod_node::init`] has its rules.

use alloc::string::ToString as _;
use alloc::sync::Arc;
use std::path::PathBuf;

use synod_core::Clock as _;
use synod_core::io::Calls;
use synod_monitor::Task;
use synod_node::init::{self, INTERVAL, PATIENCE};
use synod_node::{MachineHandle, clock::TokioClock};
use tokio::sync::watch;

use super::{error::ServerError, members::Members};
use crate::machine::{Command, Replica};
use crate::values::Values;

/// Deletes the file, and returns whether it was there.
pub(super) async fn take_file(directory: PathBuf) -> Result<bool, ServerError> {
    let taken = tokio::task::spawn_blocking(move || init::take_file(&directory));
    let taken = taken.await.map_err(|_| ServerError::Stopped)?;
    taken.map_err(|why| ServerError::InitFile(why.to_string()))
}

/// Carries out each command that comes as a file, until the node has a cluster.
pub(super) async fn watch_file(
    directory: PathBuf,
    machine: MachineHandle<Replica>,
    members: watch::Receiver<Members>,
    task: Arc<Task>,
) {
    let clock = TokioClock::new();
    let values = Values::new(machine.clone());
    let mut ends_at = None;
    while let Ok(status) = values.status().await
        && status.list == 0
    {
        if ends_at.take_if(|end| *end <= clock.now()).is_some() {
            let why = members.borrow().complaint(&status, status.copies);
            task.incident(clock.now(), "init", init::failed(why.unwrap_or_default()));
        }
        match take_file(directory.clone()).await {
            Ok(true) => {
                drop(Calls::call(&machine, Command::Init(PATIENCE)));
                ends_at = Some(clock.now() + PATIENCE);
            }
            Ok(false) => {}
            Err(why) => return task.incident(clock.now(), "init", why),
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
