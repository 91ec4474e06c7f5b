//! The transactional outbox and inbox (feature `sqlx`).
//!
//! An [`Outbox`] stores a message in the transaction that changes your data. A relay sends it after
//! the commit, at least once and in order for each key. An [`Inbox`] lets the consumer apply it
//! once. The calls are those of `synod_postgres::outbox`, and the [crate's page](crate) has a whole
//! program. [`synod_commit::outbox`] states the guarantees, retries and limits, and
//! `docs/using/outbox.md` in the repository is the page for operators.
//!
//! # Order of concurrent transactions
//!
//! If two open transactions have both added to one key, their messages are sent in either order,
//! and none is lost. To get the order of the commits, lock first and add afterwards: update the row
//! that the key stands for, or call [`Outbox::lock_key`].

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
