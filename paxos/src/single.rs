//! One decree: single-decree Paxos and Fast Paxos.
//!
//! A [`Decree`] is one node's part in choosing one value. Its roles are those of Lamport's *Paxos Made Simple* (2001):
//! proposers (§2.2), acceptors (§2.2) and learners (§2.3), any of which may share a node. With fast quorums its first
//! round is that of Lamport's *Fast Paxos* (2006).
//!
//! ```
//! use synod_core::{Instant, Machine, NodeId};
//! use synod_core::machine::Output;
//! use synod_paxos::single::{Config, Decree, Event, Value};
//!
//! // One node has all roles. Its disk is the list of records written so far.
//! let (now, mut disk) = (Instant::START, Vec::new());
//! let config = Config::builder(NodeId(1)).acceptors([NodeId(1)]).seed(7).build()?;
//! let mut decree = Decree::new(config, disk.clone(), now)?;
//!
//! // A value is identified by its client and the client's number for it.
//! let ticket = decree.propose(now, Value::new(100, 1, "red".into()))?;
//! let mut won = false;
//! while let Some(output) = decree.poll() {
//!     match output {
//!         Output::Send(envelope) => unreachable!("there is no peer for {envelope:?}"),
//!         Output::Persist(write, records) => {
//!             disk.extend(records); // in order, then one sync
//!             decree.persisted(now, write);
//!         }
//!         Output::Load(_, never) => match never {},
//!         Output::Event(Event::Won(settled)) => won = settled == ticket,
//!         Output::Event(_) => {}
//!     }
//! }
//! assert!(won && decree.chosen().unwrap().payload == "red");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! `examples/single.rs` runs three nodes.
//!
//! # Proposals
//!
//! - At most one value is chosen, and it was proposed. Values are compared by [`ValueId`], never by their bytes.
//! - A ticket resolves as won or lost, at most once, and only until the node restarts. Propose the value again under
//!   the same identity after a restart: it counts as the same proposal.
//! - Proposers that compete wait for random times from a range that doubles. With a [distinguished
//!   proposer](ConfigBuilder::distinguished), the others wait as long as they hear from it.
//! - A proposer stores its ballot before it sends it, and never uses it again after a restart. It repeats unanswered
//!   requests in the same ballot with the same value. A rejection names the promised ballot, and the next ballot is
//!   higher.
//!
//! # Learners
//!
//! [`Learning`] selects how learners hear of votes. When a learner that informs others is gone, the acceptors inform
//! the next one. A learner on a node without an acceptor is not informed again if its link was down while the others
//! learned: call [`Decree::learn`], and it asks until it knows the value.
//!
//! # Fast rounds
//!
//! Set [`fast_acceptors`](ConfigBuilder::fast_acceptors), or quorums that include fast ones, and a distinguished
//! proposer. That proposer, the coordinator, opens the fast round in advance, and clients' values go straight to the
//! acceptors. A value is chosen after two message delays if a fast quorum votes for it. The coordinator detects a
//! collision as soon as no value can be chosen any more, without a timer. It then proposes in a classic ballot the
//! value that the recovery rule permits (`recover.rs`). Each fast vote is also a promise of that ballot, so no phase 1
//! is necessary. With [`Recovery::Uncoordinated`] the acceptors apply the same rule themselves, which saves one delay
//! and costs more messages. After a collision, and when fewer than a fast quorum can be reached, ballots are classic.
//!
//! # Lost disks and older copies
//!
//! An acceptor with an empty storage votes only after all other acceptors have recorded that storage. A new decree
//! therefore waits until its acceptors have met each other once, and reports [`Event::AwaitsFounders`] if that takes
//! long. It does not wait for nodes that only propose or learn. If a decree must be chosen while an acceptor has never
//! started, set [`allow_partial_founding`](ConfigBuilder::allow_partial_founding).
//!
//! A node that returns with another disk, or with an older copy of its own, has forgotten promises. Once it meets a peer
//! that knows better, it reports [`Event::Fenced`] and only learns, also after restarts. Start it on its latest storage
//! if that exists. Otherwise it counts as a failed acceptor of this decree.
//!
//! Peers recognise a copy by a marker that a node writes with a ballot, promise or vote, at most once a second. A copy
//! votes as long as it meets only peers that have not seen a later marker, so never restore a single node from a backup.
//!
//! # Changing the configuration
//!
//! The acceptors and their quorums cannot change, because a new quorum could miss a chosen value.
//! Each node stores them, and [`Decree::new`] refuses others with [`RestoreError::OtherQuorums`].
//! An acceptor stores them when its wait for the others ends, so you can correct a wrong list until
//! then. A storage without [`Record::Quorums`] adopts those of its next start.
//!
//! All other settings may change at any restart, such as the proposers and the learners.
//!
//! # Files
//!
//! `decree.rs` is the machine and passes on what the roles say to each other; `proposer.rs`, `acceptor.rs` and
//! `learner.rs` are the roles; `recover.rs` is the rule for the value of a new ballot; `record.rs` is what a restart
//! reads back.

mod acceptor;
mod choice;
mod codec;
mod config;
mod decree;
mod error;
mod event;
mod learner;
mod message;
mod node;
#[cfg_attr(not(feature = "planted"), doc(hidden))]
pub mod planted;
mod proposer;
mod record;
mod recover;
mod value;
mod wire;

pub use choice::{Learning, Recovery};
pub use config::{Config, ConfigBuilder};
pub use decree::{Command, Decree};
pub use error::{ConfigError, Rejected, RestoreError};
pub use event::Event;
pub use message::{Body, Message};
pub use record::{Record, Vote};
pub use recover::Pick;
pub use value::{Value, ValueId};
