//! Distributed locks with fencing tokens: all of [`synod_lock`], and a service for them on Raft, Paxos or ZAB.
//! With the feature `paxos`, [`RegisterLocks`] keeps them in CASPaxos registers instead.
//!
//! A server carries the locks beside the state of your application. The manual has
//! [a whole program](crate::manual::using::services).
//!
//! ```no_run
//! use std::time::Duration;
//! use synod::lock::Locks;
//! use synod::{BuiltIn, Server};
//!
//! # async fn run<S: synod::Replicated>(name: &str, state: S, command: S::Command) -> Result<(), Box<dyn std::error::Error>> {
//! // On each of three nodes:
//! let server = Server::named("shop", name)
//!     .peers("shop-0=127.0.0.1:7000, shop-1=127.0.0.1:7001, shop-2=127.0.0.1:7002")
//!     .data("/var/lib/shop")
//!     .service(BuiltIn::Locks)
//!     .start(state)
//!     .await?;
//!
//! // With any client of the cluster, also in another process:
//! let client = server.client();
//! let locks = Locks::start(client.locks())?;
//! let held = locks.acquire("nightly-report", Duration::from_secs(30)).await?;
//! // The log applies the command only while this grant holds.
//! client.submit_fenced(held.fence(), command).await?;
//! held.release().await?;
//! # Ok(()) }
//! ```
//!
//! - A token grows with the index of its entry, so tokens grow through failovers and restarts. They
//!   begin at the time of the first command in microseconds, so store them in 64 bits. After the
//!   start of a node, they
//!   [rise to the clock](crate::manual::operating::backup#fencing-tokens-on-copies-of-directories).
//! - A holder keeps its lock through an outage that is shorter than about half of its time-to-live. [`replicated`] explains
//!   when the lease of a failed holder ends, and has the limits. While any lease exists, the log gets ten ticks a second.
//! - Waiters are served in their order. A release hands the lock to the next one in the same entry,
//!   and a server sends the token to that client at once.
//! - The renewals of a client share entries.
//! - Up to 2,048 clients get notices through the [backends](LockService::backend) of one server, or
//!   through one [`connect`]. The waiters of further ones poll.
//! - After a [restore](crate::ServerBuilder::restore) or a recovery, all grants end, and acquisitions
//!   wait by themselves, as
//!   [the page on backups](crate::manual::operating::backup#built-in-services-after-a-restore)
//!   describes.
//!
//! # A cluster only for locks
//!
//! This is deprecated for new clusters. A running one stays as it is, since no data moves over.
//! Its servers pass their builder to [`LockService::start`]. Its clients get their backend from
//! [`connect`], or in a server's own process from [`LockService::backend`].
//!
//! A restored or recovered [`LockService`] has greater tokens, but may lack the latest leases. Wait
//! for the longest time-to-live before you start it.
//!
//! # Upgrades
//!
//! Before you change the release of synod, read [the page on releases](crate::manual::releases). It
//! has the steps.
//!
//! # Busy executors
//!
//! With the feature `tokio`, `Locks::start` also moves the connections of [`connect`] to its thread. With only
//! `smol`, they stay on the global executor. [`Client::locks`](crate::Client::locks) and [`LockService::backend`]
//! always depend on the runtime of their client or server, so start those on a runtime that the application does not block.

#[cfg(feature = "paxos")]
mod register;
mod service;

#[cfg(feature = "paxos")]
pub use register::RegisterLocks;
#[allow(deprecated, reason = "existing clusters keep working")]
pub use service::LockService;
pub use synod_lock::*;

#[allow(deprecated, reason = "existing clusters keep working")]
pub use crate::client::connect;
