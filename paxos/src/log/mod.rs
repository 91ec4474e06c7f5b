//! Multi-Paxos: a replicated log (Lamport, *Paxos Made Simple*, §3), with fast rounds as an option.
//!
//! [`MultiPaxos`] implements [`ReplicatedLog`](synod_core::ReplicatedLog), so it runs under the same driver and
//! simulator and on the same write-ahead log as Raft. The crate documentation has an example.
//!
//! # Differences from Raft
//!
//! - **Slots are independent.** An acceptor votes in a slot whatever it holds in the others, so messages may arrive in
//!   any order. Slots are chosen in any order and delivered in order.
//! - **One phase 1 covers all slots** that are not known to be chosen. The leader proposes the values again that phase
//!   1 has found, and fills gaps with blanks. It needs no complete log: it fetches missing slots.
//! - **Nodes ask for the slots that they lack**, several ranges at a time from several members. The leader sends only
//!   entries of its own ballot, and keeps no record of followers that lack earlier ones.
//! - **A ballot is not a term.** The same entry may have different ballots on different nodes. After a change of
//!   leader, the ticket of an entry that was chosen in a later ballot resolves as unknown.
//!
//! # Elections
//!
//! Elections are ballot leader election, as in Omni-Paxos (Ng, Haridi, Carbone, 2023). A node can lead if it reaches a
//! quorum of each phase in both directions. A node that merely cannot reach the leader does not disturb it. In the
//! three scenarios of that paper, with links cut in one or both directions, a new entry is chosen within four [election
//! rounds](ConfigBuilder::election_round). A voter that is sending or receiving a long message counts
//! as connected, however long the message takes, and for three further rounds. So does a voter whose
//! answers take more than a third of a round.
//!
//! With [priorities](ConfigBuilder::priority) that takes up to five rounds. A leader hands over to a voter of higher
//! priority that has followed it for eight rounds and holds all chosen entries. The number of rounds doubles after each
//! handover, so a node that cannot keep the leadership does not take it again and again.
//!
//! # Reads
//!
//! - With [`quorum_reads`](ConfigBuilder::quorum_reads), a node that does not lead asks the voters for the last slot in
//!   which they have voted (Charapko et al., 2019). It answers the read when it has applied every slot up to the
//!   greatest answer of a quorum. A slot that a failed leader left open delays the read until the next leader fills it.
//! - With [`leader_lease`](ConfigBuilder::leader_lease), the leader answers reads at
//!   [`ReadLevel::Lease`](synod_core::ReadLevel::Lease) by itself. A voter that grants a lease promises no other
//!   candidate and does not stand for election until `duration` after it received the request. The leader counts from
//!   the time of its request, less `max_drift`.
//!
//! # Fast rounds
//!
//! With [`fast_rounds`](ConfigBuilder::fast_rounds) the log is Fast Paxos (Lamport, 2006), slot by slot:
//!
//! 1. The leader opens all slots after its own, once for its leadership.
//! 2. A voter offers each command that it receives to all voters, in the next slot of which it knows nothing.
//! 3. Each voter votes for the first command that it receives for a slot, and tells all others when the vote is
//!    durable.
//! 4. A command is chosen when a fast quorum has voted for it.
//!
//! Two commands for one slot collide. The leader notices as soon as no command can be chosen there, and proposes in its
//! classic ballot a command that the votes permit. The node that has offered the other command offers it again in
//! another slot, under the same ticket. No other node does, and only one slot is open for it at a time, so it is chosen
//! once. Commands are compared by their ids, not by their bytes: two clients that propose equal bytes collide.
//!
//! The leader measures how long votes take. When they are late, it continues without them. It returns to classic rounds
//! under a new ballot when fewer than a fast quorum answer, when a quarter of the last 64 slots have collided, or when
//! a slot stays open. It tries fast rounds again after eight election rounds, then after twice as many each time.
//!
//! While slots are open, linearizable reads ask a quorum of the voters, and leases are not used. Changes of the
//! configuration need classic rounds: a request ends the fast rounds, and is refused if the same node does not lead in
//! classic rounds within four election rounds. Recovery is coordinated; uncoordinated recovery exists for a [single
//! decree](crate::single) only.
//!
//! # Changing the voters
//!
//! [`Change::Voters`](synod_core::Change::Voters) replaces any number of voters at once. Add a new voter as a learner
//! first: it must hold the log up to the last 1,000 slots, and the refusal names what is missing. Link it to all
//! members, since it fetches entries from those that it can reach. Only majorities, with their fast quorums, can
//! change.
//!
//! The change is a *stop-sign*, the last entry of an epoch: the voters of one epoch choose each slot (`stop.rs` has the
//! proof). Until it is chosen, the leader refuses proposals as
//! [`Refusal::ChangeUnderWay`](synod_core::Refusal::ChangeUnderWay). It then prepares a ballot among the next voters,
//! which takes one round trip. A leader that is not among them asks the voter with the most complete log to take over.
//!
//! - A former voter stays as a learner. Keep it running until its removal with
//!   [`Change::RemoveLearner`](synod_core::Change::RemoveLearner) is committed. If all old voters stop earlier, the new
//!   ones may never learn that they are voters.
//! - A removed node can return as a learner, with its old disk. With an empty disk give it a new id, because a node
//!   that remembers the old disk would make it stop.

// `paxos/src/lib.rs` shows how these files build on each other.
mod catch_up;
mod codec;
mod config;
mod delivery;
mod elect;
mod error;
mod event;
mod fast;
mod fetch;
mod follower;
mod forward;
mod leader;
mod lease;
mod membership;
mod message;
mod multi;
mod node;
mod peer;
#[cfg_attr(not(feature = "planted"), doc(hidden))]
pub mod planted;
mod prepare;
mod proposal;
mod quorum_read;
mod record;
mod recovery;
mod removal;
mod replicated;
mod restore;
mod slot_set;
mod slots;
mod stop;
mod voter;
mod window;
mod wire;

pub use config::{Config, ConfigBuilder};
pub use error::{ConfigError, RestoreError};
pub use event::{Event, PaxosEvent};
pub use membership::{Epoch, Membership};
pub use message::{Accept, Content, SlotRange, SnapshotChunk};
pub use multi::MultiPaxos;
pub use proposal::{ProposalId, Votes};
pub use slot_set::SlotSet;
pub use wire::Message;
