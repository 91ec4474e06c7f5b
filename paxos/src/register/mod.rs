//! Replicated registers without a log: CASPaxos (Rystsov, *CASPaxos: Replicated State Machines without logs*,
//! arXiv:1802.07000, 2018).
//!
//! [`CasPaxos`] is one node. Any node changes any register by compare-and-set, by a plain write, or by a function that
//! the application computes. There is no leader and no log.
//!
//! ```
//! use synod_core::{Instant, Machine, NodeId};
//! use synod_core::machine::Output;
//! use synod_paxos::register::{CasPaxos, Change, Command, Condition, Config, Event, Restored};
//!
//! // A cluster of one. `Restored` is a disk in memory.
//! let now = Instant::START;
//! let mut disk = Restored::new();
//! let config = Config::builder(NodeId(1)).acceptors([NodeId(1)]).seed(7).build()?;
//! let mut node = CasPaxos::new(config, disk.clone(), now)?;
//!
//! let change = Change::Write { value: "alice".into(), when: Condition::Absent };
//! let ticket = node.call(now, Command::Change { key: "lock".into(), change })?;
//! let mut done = None;
//! while let Some(output) = node.poll() {
//!     match output {
//!         Output::Send(envelope) => unreachable!("there is no peer for {envelope:?}"),
//!         Output::Persist(write, records) => {
//!             records.into_iter().for_each(|record| disk.apply(record)); // in order, then one sync
//!             node.persisted(now, write);
//!         }
//!         Output::Load(_, never) => match never {},
//!         Output::Event(Event::Done { ticket, current, .. }) => done = Some((ticket, current)),
//!         Output::Event(_) => {}
//!     }
//! }
//! let (settled, current) = done.expect("the change is made");
//! assert_eq!(Some(settled), ticket);
//! assert_eq!(current.expect("the register has a value").value, "alice");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! `examples/register.rs` runs a cluster: a counter, a lock, and the replacement of a node.
//!
//! # Guarantees
//!
//! - Changes and reads of one register are linearizable. There is no guarantee across registers.
//! - Each ticket resolves once: *done* (the change was made once), *refused* (it was not made and will not be) or
//!   *unknown*. The node repeats a proposal only after it has found out that the first one was not made.
//! - A [`Version`] only grows, also when a register is deleted and created again and when acceptors are replaced. A
//!   deleted value does not return.
//! - After a crash the application does not learn the outcome of its open tickets. Read the version, or write values
//!   that identify the writer.
//! - The application may have to compute a [`Change::Custom`] more than once. The result must
//!   depend only on the content in [`Event::Ask`].
//!
//! # Changing the acceptors
//!
//! ```text
//! while configuration.toward(&target)? is a step:
//!     node.call(now, Command::Configure(step))?, then wait for Event::Stepped
//! ```
//!
//! [`Configuration::toward`] returns the next step on the way to any set of quorums. Each step is proved: the new
//! phase-1 quorums intersect every phase-2 quorum that may still hold a chosen value. A step without that proof is
//! refused. [`Step::Settle`] is the paper's rescan: it chooses every register once more, page by page, and then drops
//! the old quorums. It costs a read of each register, and a change of those that the new quorums lack. It is refused as
//! `Full` if an acceptor has no room: make room and repeat it. Replace nodes one at a time, and complete each
//! replacement before you begin the next.
//!
//! # Lost disks and older copies
//!
//! A founding acceptor with an empty storage votes only after all other acceptors have recorded that storage. A new
//! cluster therefore serves once its acceptors have met each other, and reports [`Event::AwaitsFounders`] if that takes
//! long. [`allow_partial_founding`](ConfigBuilder::allow_partial_founding) ends the wait. An acceptor that a step adds
//! waits for nobody, so only the peers that have met its disk notice the loss of that disk.
//!
//! A node that returns with another disk, or with an older copy of its own, has forgotten promises and ballots. Once it
//! meets a peer that knows better, it reports [`Event::Stopped`]. A copy then stops at each start. Start the node on its
//! latest storage if that exists. Otherwise replace it by an empty node with a new id, as above.
//!
//! Peers recognise a copy by a marker that a node writes with its other records, at most once a second. A copy votes as
//! long as it meets only peers that have not seen a later marker, so never restore a single node from a backup. To back
//! up a cluster, stop all nodes and copy all storages, and restore them together. Include the nodes that only propose: one
//! that keeps its later storage stops every restored acceptor.
//!
//! # Files and sections of the paper
//!
//! | section | subject | file |
//! |---|---|---|
//! | §2.2 | acceptors: promises and votes, durable before they are sent | `acceptor.rs`, `record.rs` |
//! | §2.2 | proposers: two phases around a change function | `proposer.rs`, `round.rs` |
//! | §2.2 | change functions, as data; the outcome of interrupted ones | `types.rs`, `job.rs` |
//! | §2.2.1 | one round trip | `cache.rs` |
//! | §2.3 | changes of the acceptors | `configuration.rs`, `rescan.rs` |
//! | §3.1 | deletion | `purge.rs` |
//!
//! `machine.rs` dispatches inputs, `node.rs` has the state that acceptor and proposer share,
//! `message.rs` and `codec.rs` are the protocol between nodes, and `config.rs`, `event.rs` and
//! `error.rs` the interface to the application.
//!
//! # Differences from the paper
//!
//! - **Reads** need only phase 1 if a phase-2 quorum has the same vote of the current
//!   configuration: then its content is chosen. Otherwise the proposer proposes the content again
//!   before it returns it, even if the register is empty: a value that a minority has accepted must
//!   not appear after a read that missed it (`round.rs`). The proposer reads with its cached
//!   ballot, which costs no write. Its requests are numbered, so that a late answer to an earlier
//!   one does not confirm a later read.
//! - **Flexible quorums** (appendix of the paper): a change takes one round trip only if a phase-1
//!   quorum has promised its ballot. The acceptors of the previous change need not be one.
//! - **An unknown outcome** uses up its ballot. A later ballot finds the outcome from the previous
//!   version, which each content names (`job.rs`).
//! - **Deletion** keeps one ballot for all deleted registers instead of the ages of proposers
//!   (`purge.rs`).
//! - **Configurations** are chosen in a register, one for each epoch. Votes are ordered by epoch, then by ballot
//!   (`configuration.rs`).

mod acceptor;
mod cache;
mod codec;
mod config;
mod configuration;
mod error;
mod event;
mod job;
mod machine;
mod message;
mod node;
#[cfg_attr(not(feature = "planted"), doc(hidden))]
pub mod planted;
mod proposer;
mod purge;
mod record;
mod rescan;
mod round;
mod slots;
mod types;
mod wire;

pub use config::{Config, ConfigBuilder};
pub use configuration::{Configuration, Member, Step, StepError};
pub use error::{ConfigError, RestoreError};
pub use event::{Command, Event, Refusal, Rejected, Rejection};
pub use machine::CasPaxos;
pub use message::{Accept, Body, Held, Message, Nack, Page, Phase};
pub use record::{Record, Register, Restored, Slot};
pub use types::{Before, Change, Condition, Decision, Key, State, Version, Versioned, Vote};
