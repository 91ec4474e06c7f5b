//! A node on a write-ahead log and TCP.

mod builder;
mod error;
mod exposure;
mod given;
mod init;
mod members;
mod tasks;

use alloc::string::String;
use alloc::sync::{Arc, Weak};
use core::fmt::Display;
use core::net::SocketAddr;
use core::sync::atomic::{AtomicBool, Ordering::Relaxed};
use core::time::Duration;

use synod_core::io::Calls;
use synod_core::{Clock as _, NodeId};
use synod_monitor::Task;
use synod_node::{MachineHandle, clock::TokioClock};
use tokio::{sync::watch, task::JoinSet};

use crate::error::ChangeError;
use crate::machine::{Command, Replica, Status};
use crate::{layout::Layout, values::Values};
pub use builder::ServerBuilder;
pub use error::ServerError;
use exposure::Exposure;
use given::Given;
pub use members::Members;
use tasks::INTERVAL;

/// A node with its data in a directory and its links over TCP. Dropping it stops the node as a
/// crash would.
///
/// ```no_run
/// use std::time::Duration;
/// use synod_replicate::Server;
///
/// #[tokio::main(flavor = "current_thread")]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let server = Server::builder("shop", "api-1")
///         .members("api-1=10.0.0.1:7100, api-2=10.0.0.2:7100, api-3=10.0.0.3:7100".parse()?)
///         .trusted_network(true) // or TLS, with `security`
///         .start("/var/lib/shop")
///         .await?;
///     // For a new cluster, run `touch /var/lib/shop/init` on one node now.
///     server.ready(Duration::from_secs(300)).await?;
///     let carts = server.values();
///     let cart = carts.read("cart-7").await?;
///     carts.write("cart-7", "milk", cart.seen()).await?;
///     Ok(server.stopped().await?)
/// }
/// ```
///
/// # Restoring a node from an older copy
///
/// A node can start from an older copy of its disk. A virtual machine can also return to a snapshot
/// that includes its memory. In both cases the node has forgotten writes, and only its peers can
/// notice that.
///
/// Each node therefore tells its peers how far its storage has advanced: at each start, and every
/// 5 s while it stores writes. A restored node may meet a peer that remembers a later state of the
/// node's storage. The node then fetches its data again, as if its disk were empty. These risks
/// remain:
///
/// - While all peers that know the later state are down or unreachable, the restore looks like an
///   ordinary restart. Reads can then miss writes.
/// - A virtual machine that is restored with its memory answers requests at once. Until the first
///   peer has answered that machine, a read that needs no other replica can miss writes.
/// - With weak or sloppy quorums, the answer to a write that begins on the restored node can
///   contain values that were replaced after the copy was taken.
/// - Writes with W = 1 may be lost.
/// - A virtual machine that is restored with its memory can erase the writes that it has forgotten
///   from the other replicas, too. That happens only if two things coincide. First, the machine
///   begins new writes before it notices that its connections have ended. Second, the first peer
///   that it then meets has missed the forgotten writes, and so cannot tell the machine about them.
///
/// # Space that is never freed
///
/// A deletion leaves a *tombstone*, a record that the key was deleted. The nodes normally remove
/// the tombstone once they have compared their data. Some tombstones can stay forever in two cases:
///
/// - A node has lost its disk.
/// - A node has lost an unacknowledged write in a crash, but a later write of that node has
///   survived.
///
/// Each time a node starts and then writes to a partition, that partition also grows by 16 bytes
/// forever. The same happens each time a node loses all its links and then writes to the partition.
#[derive(Debug)]
#[must_use = "dropping a server stops it"]
pub struct Server {
    id: NodeId,
    address: SocketAddr,
    copies: usize,
    exposure: Exposure,
    machine: MachineHandle<Replica>,
    given: watch::Sender<Given>,
    /// The members that the node dials.
    book: watch::Receiver<Members>,
    /// Whether `ready` has yet to report the outcome of `set_members`.
    has_asked: AtomicBool,
    /// Whether `ready` has succeeded. Before that, a former member may wait to be added again.
    was_ready: AtomicBool,
    /// The error of the last `set_members`, until `ready` has reported it.
    invalid: watch::Sender<Result<(), ServerError>>,
    reports: Weak<Task>,
    /// The result of the driver, once the directory and the port are free.
    end: watch::Receiver<Option<Result<(), ServerError>>>,
    _task: JoinSet<()>,
}

impl Server {
    /// Returns the replicated keys.
    pub fn values(&self) -> Values {
        let members = self.book.clone();
        let mut values = Values::new(self.machine.clone());
        values.names = Arc::new(move || members.borrow().names.clone());
        values
    }

    /// Returns the address on which the node listens.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the members that this node has stored, during a change the new ones. Returns `None`
    /// until the node has founded or joined a cluster, and after it has stopped.
    ///
    /// A node [at other addresses](ServerBuilder::members) omits those that it has forgotten.
    pub async fn members(&self) -> Option<Members> {
        let layout = self.values().status().await.ok()?.layout?;
        Some(self.given.borrow().members_of(&layout))
    }

    /// Returns the name for an id in a [`Status`], also before the node has joined a cluster. The
    /// id stands for a node that no list has named, or one that this node has only just received.
    pub fn name(&self, id: NodeId) -> String {
        let given = self.given.borrow().latest.name(id).map(String::from);
        given.unwrap_or_else(|| self.book.borrow().names.of(id))
    }

    /// Creates the cluster of nodes that [wait for this command](ServerBuilder::wait_for_init). One
    /// founder suffices. If the node meets a cluster that lists it, it joins that instead.
    ///
    /// **Call this only when an operator asks for it, and never at each start.** After the loss of
    /// all volumes, such a program would create an empty cluster.
    ///
    /// # Errors
    ///
    /// [`ServerError::Exists`] if the node has a cluster. [`ServerError::Waiting`] if a founder is
    /// still absent after `limit`. The command then ends.
    pub async fn init(&self, limit: Duration) -> Result<(), ServerError> {
        if self.members().await.is_some() {
            return Err(ServerError::Exists);
        }
        drop(Calls::call(&self.machine, Command::Init(limit)));
        self.wait_until(limit, |it| it.list > 0).await.map(drop)
    }

    /// Changes the members of the cluster, and waits until the data has moved. One member suffices,
    /// and the same call on others does no harm.
    ///
    /// The change begins once this node reaches a majority of the members and all new ones. From
    /// then on it survives any restart. It replaces a change that is under way, so the old list
    /// cancels one. Dropping the future does not.
    ///
    /// # Errors
    ///
    /// [`ServerError::Waiting`] after `limit`, and the change then goes on.
    /// [`ServerError::Refused`] if the node has given it up, and [`ServerError::OpenPort`] if the
    /// node may not dial a member.
    pub async fn change_members(
        &self,
        members: Members,
        limit: Duration,
    ) -> Result<(), ServerError> {
        self.exposure.check(members.addresses.values())?;
        let wanted = members.layout.digest();
        self.place(members);
        self.has_asked.store(false, Relaxed);
        let is_wanted = |it: &Status| it.layout.as_ref().map(Layout::digest) == Some(wanted);
        // A node forgets its wish when it joins or gets a later call, and the data still moves.
        let has_ended = |it: &Status| match is_wanted(it) {
            true => !it.is_asking && it.moving_from.is_none(),
            false => it.refusal.is_some() || it.list > 0 && !it.is_asking,
        };
        let mut status = self.wait_until(limit, has_ended).await?;
        if is_wanted(&status) {
            return Ok(());
        }
        // The refusal in the status belongs to the last call.
        let is_last = self.given.borrow().latest.layout.digest() == wanted;
        let own = status.refusal.filter(|_| is_last);
        status.refusal = own.or(Some(ChangeError::Overtaken));
        refusal(&status)
    }

    /// Asks for a change as [`change_members`](Self::change_members) does, and does not wait. The
    /// log and the next [`ready`](Self::ready) of any caller report a refusal.
    ///
    /// On a node that has no cluster yet, the call replaces the members of the builder.
    pub fn set_members(&self, members: Members) {
        let checked = self.exposure.check(members.addresses.values());
        drop(self.invalid.send_replace(checked.clone()));
        if let Err(why) = checked {
            return self.incident("refused_change", why);
        }
        self.place(members);
        self.has_asked.store(true, Relaxed);
    }

    /// Waits until the cluster lists this node, and the node has [filled](Status::filling) its
    /// partitions. With an empty directory and 3/2/2, that needs both other replicas of each.
    /// Earlier requests may time out. A new cluster may also need [`init`](Self::init).
    ///
    /// After [`set_members`](Self::set_members) on this node, it also waits for the end of that
    /// change.
    ///
    /// # Errors
    ///
    /// [`ServerError::Waiting`] after `limit`, or the reason why the node has stopped.
    /// [`ServerError::Removed`] at once, if the node was ready and has been removed since.
    /// [`ServerError::Refused`] or [`ServerError::OpenPort`] if `set_members` was refused.
    /// Only one call reports that, because the node stays healthy.
    pub async fn ready(&self, limit: Duration) -> Result<(), ServerError> {
        self.invalid.send_replace(Ok(()))?;
        let has_asked = self.has_asked.load(Relaxed);
        let is_refused = |status: &Status| has_asked && status.refusal.is_some();
        let is_ready = |status: &Status| {
            let count = self.given.borrow().latest.layout.members().len();
            let may_found = count >= self.copies && !status.waits_for_init;
            let serves = status.is_listed && (status.list > 0 || may_found);
            // A node that is being removed has nothing to get ready for.
            let has_left = has_asked && status.may_stop;
            (serves || has_left) && status.filling == 0 && !(has_asked && status.is_asking)
        };
        let was_ready = self.was_ready.load(Relaxed) && !has_asked;
        let is_removed = |status: &Status| was_ready && status.list > 0 && !status.is_listed;
        let has_ended = |it: &Status| is_refused(it) || is_removed(it) || is_ready(it);
        let status = self.wait_until(limit, has_ended).await?;
        self.has_asked.fetch_and(!has_asked, Relaxed);
        if is_refused(&status) {
            return refusal(&status);
        }
        self.was_ready.store(true, Relaxed);
        (!is_removed(&status)).ok_or(ServerError::Removed)
    }

    /// Changes the members to the `remaining` ones, hands all data over to them, and shuts down.
    ///
    /// # Errors
    ///
    /// [`ServerError::Waiting`] if the node [may not stop](Status::may_stop) after `limit`. It then
    /// continues to leave. [`ServerError::Refused`] if it has given up the change.
    /// [`ServerError::TooFew`] if fewer than N members remain, and [`ServerError::OpenPort`] if the
    /// node may not dial one.
    pub async fn leave(&self, remaining: Members, limit: Duration) -> Result<(), ServerError> {
        let count = remaining.layout.members().len();
        if count < self.copies {
            return Err(ServerError::TooFew {
                copies: self.copies,
                remaining: count,
            });
        }
        self.exposure.check(remaining.addresses.values())?;
        self.set_members(remaining);
        // The change that has overtaken this one may remove the node, too.
        let stays = |it: &Status| it.layout.as_ref().is_none_or(|it| it.lists(self.id));
        let has_ended = |it: &Status| it.may_stop || it.refusal.is_some() && stays(it);
        let status = self.wait_until(limit, has_ended).await?;
        if !status.may_stop {
            refusal(&status)?;
        }
        self.shutdown().await
    }

    /// Stops the node for a later start, and frees its directory and its port.
    ///
    /// # Errors
    ///
    /// As for [`stopped`](Self::stopped).
    pub async fn shutdown(&self) -> Result<(), ServerError> {
        self.machine.shutdown().await;
        self.stopped().await
    }

    /// Waits until the node has stopped.
    ///
    /// # Errors
    ///
    /// The cause, unless it was a shutdown: for example a disk that is full or has failed.
    pub async fn stopped(&self) -> Result<(), ServerError> {
        let mut end = self.end.clone();
        let result = end.wait_for(Option::is_some).await.map(|end| end.clone());
        result.ok().flatten().ok_or(ServerError::Stopped)?
    }

    fn incident(&self, kind: &'static str, cause: impl Display) {
        if let Some(task) = self.reports.upgrade() {
            task.incident(TokioClock::new().now(), kind, cause);
        }
    }

    fn place(&self, members: Members) {
        // A node behind a proxy listens on loopback, and only this list shows where it runs. A
        // command that ends at once leaves it waiting for the next one.
        if self.exposure.waits_for_init(&members) {
            drop(Calls::call(&self.machine, Command::Init(Duration::ZERO)));
        }
        // Under the lock of the channel, so that concurrent calls leave one list and its layout.
        self.given.send_modify(|given| {
            let place = Command::Place(members.layout.clone());
            drop(Calls::call(&self.machine, place));
            given.replace(members);
        });
    }

    async fn wait_until(
        &self,
        limit: Duration,
        holds: impl Fn(&Status) -> bool,
    ) -> Result<Status, ServerError> {
        let clock = TokioClock::new();
        let deadline = clock.now() + limit;
        loop {
            match self.values().status().await {
                Ok(status) if holds(&status) => return Ok(status),
                Ok(_) if clock.now() < deadline => tokio::time::sleep(INTERVAL / 100).await,
                Ok(status) => {
                    let book = self.given.borrow().book(&status);
                    let why = book.complaint(&status, self.copies);
                    let Status {
                        partitions,
                        handing_over,
                        ..
                    } = status;
                    let moving = || {
                        alloc::format!(
                            "the node has {partitions} partitions, and hands over {handing_over}"
                        )
                    };
                    return Err(ServerError::Waiting(why.unwrap_or_else(moving)));
                }
                Err(_) => return self.stopped().await.and(Err(ServerError::Stopped)),
            }
        }
    }
}

fn refusal(status: &Status) -> Result<(), ServerError> {
    let refused = |why: ChangeError| Err(ServerError::Refused(alloc::format!("{why}")));
    status.refusal.map_or(Ok(()), refused)
}
