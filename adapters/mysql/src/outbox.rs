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
//! If two open transactions have both added to one key, their messages are sent in either order,
//! and none is lost. To get the order of the commits, lock first and add afterwards: update the row
//! that the key stands for, or call [`Outbox::lock_key`].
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
//!   primary. Do not give its database user the right to write on a `read_only` server, or the
//!   relay would keep writing to the former primary.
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
