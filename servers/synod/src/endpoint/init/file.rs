//! The command to found a cluster as a file in the directory, for a node without a client port.
//! [`synod_node::init`] has its rules.

use std::io;

use synod_core::Clock as _;
pub(crate) use synod_node::init::INIT_FILE;
use synod_node::init::{self, INTERVAL, PATIENCE};
use synod_time::timeout;

use super::{Arrived, InitPort};
use crate::files::DataDirectory;
use crate::wire::Response;

/// Deletes the file, and returns whether it was there. This blocks.
pub(crate) fn take_init_file(data: &DataDirectory) -> io::Result<bool> {
    data.on_disk().map_or(Ok(false), init::take_file)
}

impl InitPort<'_> {
    /// Carries out each command that comes as a file, until the node has `arrived`.
    pub(super) async fn watch_file(&self, arrived: Arrived) {
        while self.still_waits(arrived.clone()).await {
            let data = self.data.clone();
            match self.runtime.unblock(move || take_init_file(&data)).await {
                Ok(true) => self.obey_file(arrived.clone()).await,
                Ok(false) => {}
                Err(why) => return (self.warn)(format!("{why}; delete it, and restart the node")),
            }
        }
    }

    async fn obey_file(&self, arrived: Arrived) {
        let until = self.runtime.now() + PATIENCE;
        let mut has_told = false;
        let why = loop {
            match self.found(|| false, arrived.clone()).await {
                Response::Unfinished(why) if self.runtime.now() < until => {
                    if !std::mem::replace(&mut has_told, true) {
                        let what = format!("has deleted the file `{INIT_FILE}`");
                        (self.warn)(format!("{what}, and waits up to {PATIENCE:?}: {why}"));
                    }
                }
                Response::Unfinished(why) => break why,
                Response::Refused(_, why) => break why.to_string(),
                _ => return,
            }
            if !self.still_waits(arrived.clone()).await {
                return;
            }
        };
        (self.warn)(init::failed(why));
    }

    /// Pauses, and returns whether the node has not `arrived` meanwhile.
    async fn still_waits(&self, arrived: Arrived) -> bool {
        timeout(self.runtime, INTERVAL, arrived).await.is_err()
    }
}
