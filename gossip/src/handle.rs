//! The handle to a node that runs on the family's driver.

mod builder;
mod changes;
mod error;
mod network;
mod seeds;
#[cfg(feature = "tokio")]
mod udp;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::future::poll_fn;
use core::task::Poll;

use bytes::Bytes;
use synod_node::driver::{CallError, MachineHandle};

use crate::machine::{Command, Swim};
use crate::{Change, Error, Keys, Member, Status};
pub use builder::GossipBuilder;
pub use changes::Changes;
use changes::View;
pub use error::StartError;
pub use network::Network;

/// A handle to a running node. Clones are cheap and equal, and dropping the last one leaves the
/// cluster.
///
/// A command takes effect even if its future is dropped after the first poll.
#[derive(Clone, Debug)]
pub struct Gossip {
    shared: Shared,
    _owner: Arc<Owner>,
}

/// The part of the handles whose drop leaves the cluster.
#[derive(Debug)]
struct Owner(MachineHandle<Swim>);

/// The parts that the handles share with the future of the node.
#[derive(Clone, Debug)]
struct Shared {
    machine: MachineHandle<Swim>,
    view: Arc<View>,
    /// This node at its start.
    local: Member,
}

impl Gossip {
    /// Returns the changes that no reader has taken yet. They end when this node has left.
    ///
    /// A node has one queue of changes, so each call continues where the last reader stopped, and
    /// readers in several tasks each get a part. If 1,024 changes wait, the queue is replaced by
    /// the difference between what the reader has seen and the present members. In that difference
    /// a member that has left is `Down`, and conflicts are missing.
    #[must_use]
    pub fn changes(&self) -> Changes {
        Changes(Arc::clone(&self.shared.view))
    }

    /// Returns the present members, with this node, in the order of their names.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.shared.view.lock().members.values().cloned().collect()
    }

    /// Returns this node, with the address that it advertises.
    #[must_use]
    pub fn local(&self) -> Member {
        let Shared { view, local, .. } = &self.shared;
        let state = view.lock();
        state.members.get(local.name()).unwrap_or(local).clone()
    }

    /// Sets a tag of this node. The other members get a [`Change::Changed`], and may skip versions.
    ///
    /// # Errors
    ///
    /// [`Error`] if the key is not a valid name, if all tags together exceed 384 bytes, or if this
    /// node has left.
    pub async fn set_tag(&self, key: &str, value: impl Into<String>) -> Result<(), Error> {
        self.change_tag(key.into(), Some(value.into())).await
    }

    /// Removes a tag of this node, if it has that tag.
    ///
    /// # Errors
    ///
    /// [`Error::Left`].
    pub async fn remove_tag(&self, key: &str) -> Result<(), Error> {
        self.change_tag(key.into(), None).await
    }

    /// Spreads `payload` to the members that list this node. Delivery is likely and not certain,
    /// has no order, and is not repeated for later members. Use a tag for state that must arrive.
    ///
    /// # Errors
    ///
    /// [`Error::Range`] above 512 bytes, [`Error::Busy`] while this node spreads 128 broadcasts,
    /// and [`Error::Left`].
    pub async fn broadcast(&self, payload: impl Into<Bytes>) -> Result<(), Error> {
        let command = Command::Broadcast(payload.into());
        self.call(command).await.map(drop)
    }

    /// Waits for a broadcast of another member, and returns `None` when this node has left. While
    /// 1,024 broadcasts are unread, the node drops further ones and reports that.
    pub async fn next_broadcast(&self) -> Option<(Member, Bytes)> {
        poll_fn(|cx| {
            let mut state = self.shared.view.lock();
            match state.broadcasts.pop_front() {
                None => state.poll_end(cx).map(|()| None),
                next => Poll::Ready(next),
            }
        })
        .await
    }

    /// Replaces the keys of this node. [`Keys`] has the steps of a rotation.
    ///
    /// # Errors
    ///
    /// [`Error::Left`].
    pub async fn set_keys(&self, keys: Keys) -> Result<(), Error> {
        self.call(Command::SetKeys(keys)).await.map(drop)
    }

    /// Returns the health and the counters of this node.
    ///
    /// # Errors
    ///
    /// [`Error::Left`].
    pub async fn status(&self) -> Result<Status, Error> {
        self.call(Command::Status).await
    }

    /// Tells the members that this node leaves, and returns when the node has ended and released
    /// its socket. That takes less than one probe interval.
    pub async fn leave(&self) {
        // If the queue of commands is full, the others learn of the end as of a crash.
        if let Err(Error::Busy(_)) = self.call(Command::Leave).await {
            self.shared.machine.shutdown().await;
        }
        poll_fn(|cx| self.shared.view.lock().poll_end(cx)).await;
    }

    async fn change_tag(&self, key: String, value: Option<String>) -> Result<(), Error> {
        let status = self.call(Command::SetTag { key, value }).await?;
        // The reply can overtake the event, and the caller expects its own tag in `members`.
        let change = Change::Changed(status.local);
        self.shared.view.update(|state| state.apply(change));
        Ok(())
    }

    async fn call(&self, command: Command) -> Result<Status, Error> {
        match self.shared.machine.call(command).await {
            Ok(reply) => reply,
            Err(CallError::Busy(limit)) => Err(Error::Busy(limit)),
            Err(_) => Err(Error::Left),
        }
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        // The command is queued without its future.
        drop(self.0.call(Command::Leave));
    }
}
