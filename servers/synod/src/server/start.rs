//! The start of a server. Each phase is a type that is made from the one before.
//!
//! | phase | what is done |
//! |---|---|
//! | [`Checked`] | the settings are valid, and nothing is created |
//! | [`Opened`] | the directory, the storage and the database are open, and the node has its id |
//! | [`Linked`] | the port for peers is open |
//! | [`Joined`] | the node knows its cluster, its log has started, and the port for clients is open |
//! | [`Running`] | the tasks run, and clients get answers |
//!
//! The port for peers opens first, because an empty node must ask its peers whether to found or to
//! join. The port for clients stays closed until then, so that a client tries another node instead
//! of waiting for this one. It is only tried once earlier, so that an occupied port fails the start
//! before any peer has met this node. While the node waits for `init`, it is open for that command.
//!
//! A phase owns its files and ports, so an error or a dropped future releases them. A failed start
//! also waits for its tasks as a shutdown does, by [`InUse`], so that the next attempt finds the
//! ports free. A further step that can fail therefore needs only a `?`, in any phase before the
//! last.

mod checked;
#[cfg(feature = "test")]
pub(super) mod in_test;
mod joined;
mod linked;
mod opened;
mod own_ip;
mod ports;
mod serving;

use std::marker::PhantomData;

use futures::future::BoxFuture;
use synod_core::StateMachine;
use synod_core::replicated_log::LogConfig;

use super::builder::ServerBuilder;
use super::protocol::{Builders, Protocol};
use super::running::{Running, Server};
use super::shutdown_guard::InUse;
use crate::durable::Durable;
use crate::encoding::stack;
use crate::endpoint::Rules;
use crate::engine::{App, InMemory, OnDisk, Raw};
use crate::error::StartError;
use crate::release::TYPES_OF_TABLES;
use crate::replicated::Replicated;
use checked::Checked;
use joined::Joined;
use linked::{Linked, Log, Select};
use opened::Opened;

/// The most files that the engine of tables keeps open.
const FILES_OF_TABLES: usize = 64;

impl ServerBuilder {
    /// Starts the server. `initial` is the state before the first command, and must be the same on all nodes and at all
    /// starts.
    ///
    /// This does not wait for a leader, so nodes may restart in any order; requests and [`Server::ready`] do. Only a node
    /// with an empty directory waits, as [`Server::named`] says. It then
    /// waits up to a second for its first write, so that it keeps its id after a power cut.
    ///
    /// # Errors
    ///
    /// [`StartError`], with the value and the fix. Stored data is unchanged.
    pub async fn start<S: Replicated>(mut self, initial: S) -> Result<Server<S>, StartError> {
        let state = InMemory::checked(initial).map_err(|why| StartError::setting("start", why))?;
        self.settings.node = self.settings.node.stack_bytes(stack::for_commands());
        host(self, Box::new(state), Rules::of::<S>()).await
    }

    /// Starts the server with a state in a database. The database must be empty, or belong to this
    /// node. The server refuses the database of a cluster with another name. If the names are
    /// equal, it notices the mistake only if the database has applied more entries than the node's
    /// log contains.
    ///
    /// To import an existing database, start all founders of a new cluster on copies of it. The
    /// cluster begins with the database of one founder, and records its hash in the log. A node
    /// with an empty database gets the data from a peer, and answers no client until then. A node
    /// with [other data](Durable::has_data) stops, and keeps that data.
    ///
    /// To save memory, the server lowers the protocol's `log_bytes` and `unapplied_bytes` to 8 MiB
    /// each. If you give the protocol `limits` of your own, set these two yourself. Raft's
    /// `apply_before_write` has no effect, because a crash could leave the database ahead of the
    /// log.
    ///
    /// # Errors
    ///
    /// As for [`start`](Self::start).
    pub async fn start_durable<D: Durable>(mut self, database: D) -> Result<Server<D>, StartError> {
        self.adjust_protocols.insert(0, Box::new(Builders::frugal));
        let mut rules = Rules::of::<D>();
        if D::IS_TABLES {
            self.settings.database_files = FILES_OF_TABLES;
            rules.release.add_capability(TYPES_OF_TABLES);
            self.settings.engine.has_tables = true;
            self.settings.engine.build_of_tables = rules.release.build;
        }
        host(self, Box::new(OnDisk::new(database)), rules).await
    }

    /// Starts the server with a state machine over bytes, which has its own encoding and snapshots. The server adds
    /// sessions in memory, so the state must be rebuilt at each start, too.
    ///
    /// # Errors
    ///
    /// As for [`start`](Self::start).
    pub async fn start_raw(
        self,
        state: impl StateMachine + Send + 'static,
    ) -> Result<Server, StartError> {
        if state.applied().0 > 0 {
            let why = format!(
                "the state machine has applied entry {} already, but its sessions are lost; \
                 start with an empty one, or implement `Durable` and use `start_durable`",
                state.applied().0
            );
            return Err(StartError::setting("start_raw", why));
        }
        let app = Box::new(Raw(state, Vec::new()));
        host(self, app, Rules::default()).await
    }
}

/// Starts a server with any kind of state.
pub(crate) async fn host<S>(
    builder: ServerBuilder,
    app: Box<dyn App>,
    rules: Rules,
) -> Result<Server<S>, StartError> {
    Ok(Server {
        running: launch(builder, app, rules).await?,
        state: PhantomData,
    })
}

/// Boxed, so that the protocols are compiled with this crate and not again with each change of the application.
#[inline(never)]
fn launch(
    builder: ServerBuilder,
    app: Box<dyn App>,
    rules: Rules,
) -> BoxFuture<'static, Result<Running, StartError>> {
    let cluster = &builder.settings.cluster;
    let name = cluster.group().filter(|_| cluster.check().is_ok());
    let group = builder.settings.groups().zip(name.map(String::from));
    #[cfg(feature = "test")]
    let (builder, supervise) = in_test::prepare(builder);
    let start = Box::pin(async move {
        let opened = Box::pin(Opened::new(Checked::new(builder, app, rules)?)).await?;
        match opened.parts.settings.protocol {
            Protocol::Raft => run(opened, Builders::raft).await,
            #[cfg(feature = "paxos")]
            Protocol::MultiPaxos => run(opened, Builders::multi_paxos).await,
            #[cfg(feature = "paxos")]
            Protocol::FastPaxos => run(opened, Builders::fast_paxos).await,
            #[cfg(feature = "zab")]
            Protocol::Zab => run(opened, Builders::zab).await,
            #[cfg(not(all(feature = "paxos", feature = "zab")))]
            other => other.not_built(),
        }
    });
    #[cfg(feature = "test")]
    let start = supervise(start);
    Box::pin(async move {
        let started = start.await;
        if started.is_err() {
            if let Some((groups, name)) = group {
                groups.note_failure(&name);
            }
            crate::stderr::drain().await;
        }
        started
    })
}

/// Runs the phases that depend on the protocol. Each future is boxed, because in a debug build the
/// frames of nested ones would overflow the stack of a thread.
fn run<P: LogConfig<Log: Log> + 'static>(
    opened: Opened,
    select: Select<P>,
) -> BoxFuture<'static, Result<Running, StartError>> {
    let (in_use, released) = InUse::new();
    let ended = released.clone();
    let phases = Box::pin(async move {
        let linked = Box::pin(Linked::new(opened, select, &in_use)).await?;
        let joined = Box::pin(Joined::new(linked, &in_use)).await?;
        Ok(Box::pin(serving::serve(joined, &in_use, ended)).await)
    });
    Box::pin(async move {
        let started = phases.await;
        if started.is_err() {
            _ = released.await;
        }
        started
    })
}
