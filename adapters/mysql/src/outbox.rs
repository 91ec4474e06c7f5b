//! The transactional outbox and inbox (feature `sqlx`).
//!
//! An [`Outbox`] stores a message in the transaction that changes your data. A relay sends it after
//! the commit, at least once and in order for each key. An [`Inbox`] lets the consumer apply it
//! once. The calls are those of `synod_postgres::outbox`, and the [crate's page](crate) has a whole
//! program. [`synod_commit::outbox`] states the guarantees, retries and limits, and
//! [Operating an outbox][outbox] is the page for operators.
//!
//! [outbox]: https://docs.rs/synod/latest/synod/manual/using/outbox/index.html
//!
//! # Order of concurrent transactions
//!
//! The server has no trigger that runs at a commit. So [`Outbox::add`] locks its key until the
//! transaction ends, and the messages of a key are sent in the order of the commits. The lock is
//! one of 2²⁰ rows, chosen by a hash of the key, and obeys `innodb_lock_wait_timeout`.
//!
//! Like any row lock, it can cause a deadlock, after which you
//! [repeat the transaction](OutboxError::is_conflict):
//!
//! - Transactions take their keys and rows in different orders. To avoid that, add last and in the
//!   order of the keys, or begin with [`Outbox::lock_key`].
//! - Concurrent transactions each add to hundreds of keys, so that their hashes collide. Direct
//!   inserts take no lock, and suit such loads.
//! - The first transaction that ever uses a hash rolls back while several others wait for it.
//!
//! # Relays
//!
//! - **Polling.** The server sends no notifications, so a new message can wait for up to
//!   `poll_interval`. A poll that finds nothing costs one read.
//! - **Short outages.** While the server is down, a relay waits for a connection from its pool. It
//!   reports the outage only after the pool's `acquire_timeout` or after `claim_ttl`, whichever is
//!   shorter.
//! - **Locks.** Relays and producers never wait for each other, even if a producer's XA transaction
//!   stays prepared.
//! - **A paused relay.** A relay locks its topic during each write transaction, but normally does
//!   not keep that lock while its process is paused. If it pauses just after a failed statement, it
//!   blocks the other relays of the topic for 10 s. If it pauses while it receives a long answer
//!   about dead letters, it can block them until `net_write_timeout` expires.
//! - **Failover.** After any failed request, a relay reconnects by host name, and so finds the new
//!   primary. Each request fails on a `read_only` server, whatever rights the user has.
//! - **A long snapshot**, such as that of `mysqldump --single-transaction`, slows the relays down.
//!   They must scan past the rows of sent messages until the snapshot ends.

mod inbox;
mod producer;
mod store;

pub use inbox::Inbox;
pub use producer::Outbox;
pub use store::MySqlOutbox;
#[doc(no_inline)]
pub use synod_commit::outbox::{
    AfterDeadLetter, Arrival, DeadLetter, Message, MessageId, OutboxStore, Problem, Relay,
    RelayConfig, Resolution, SendError, Status, StoreError,
};

#[doc(no_inline)]
pub use crate::TableError as OutboxError;
