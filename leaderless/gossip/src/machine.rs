//! The protocol as a [`Machine`](synod_core::Machine), for simulations and loops of your own.
//!
//! [`Swim`] has no storage, and only one link: its socket, which never goes down. A [`Packet`]
//! carries the address of its peer, so the ids and links of envelopes have no meaning.
//!
//! ```
//! use synod_core::machine::{Instant, Machine, Output};
//! use synod_gossip::Life;
//! use synod_gossip::machine::{Config, Packet, Swim};
//!
//! let now = Instant::from_millis(0);
//! let addresses = ["10.0.0.1:7946".parse()?, "10.0.0.2:7946".parse()?];
//! let first = Config::builder("shop", "api-1").build(addresses[0])?;
//! let second = Config::builder("shop", "api-2").seeds([addresses[0]]).build(addresses[1])?;
//! // In production, each life is a random number from the operating system.
//! let mut nodes = [Swim::new(first, Life(1), now), Swim::new(second, Life(2), now)];
//!
//! nodes[1].tick(now);
//! for sender in [1, 0, 1, 0] {
//!     while let Some(output) = nodes[sender].poll() {
//!         if let Output::Send(envelope) = output {
//!             let packet = Packet { peer: addresses[sender], ..envelope.message };
//!             nodes[1 - sender].step(now, packet.into());
//!         }
//!     }
//! }
//! assert!(nodes.iter().all(|node| node.members().count() == 2));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The comments cite *SWIM* (Das, Gupta and Motivala, DSN 2002) and *Lifeguard* (Dadgar, Phillips
//! and Currey, 2018).
//!
//! # Differences from SWIM and Lifeguard
//!
//! A *suspect* is a member that has failed a probe, and its *accusers* are the nodes whose probes
//! it has failed. A *helper* pings a member on behalf of another node. A *rumour* is a piece of
//! news that a node still has to pass on.
//!
//! A node reports a member as `Up` only after the member's current life has answered a ping. The
//! ping contains a fresh random number, which the answer must repeat. Old gossip and replayed
//! packets therefore cannot bring back a dead member, and nodes need no tombstones, that is,
//! records of dead members. This check costs one ping and one answer in each direction for each
//! pair of members. A joining node is therefore pinged by all members within a few round trips. In
//! a large cluster its socket may drop some of the pings, and their senders then repeat them.
//!
//! The detection of failures differs in these rules:
//!
//! - A node that hears that another node has declared a member down does not remove the member at
//!   once. It only suspects the member, with the shortest time-out.
//! - In the last probe interval before a suspicion times out, a node probes the suspect once more.
//! - If one of a node's timers fires more than a quarter of an interval late, the node assumes that
//!   it has stalled. It raises `Status::health`, where a higher number means worse health and
//!   slower probes. The node also repeats the pings of each probe that is about to fail, at most
//!   three times for each probe.
//! - A helper that is asked to ping a member confirms the request at once (the *nack* of
//!   Lifeguard). The helper therefore needs no timer or other state for the request.
//! - A node does not choose suspects as helpers. A node sends each rumour a limited number of
//!   times, and a send to a suspect does not count towards that limit.
//! - A suspicion with only two accusers gets the shortest time-out if no further accuser can be
//!   expected. That is so if each other member is itself a suspect, or has joined after the
//!   suspicion began.
//! - A node that receives no packet for the longest time-out of a suspicion declares all members
//!   down, and reports `Alone`.
//! - When a member fails a probe, the probing node at once probes the next two members in its order
//!   of probing, because members often fail together. The node begins an extra probe only while it
//!   is probing fewer than 16 members for failure.
//!
//! # Healing a partition
//!
//! Each node remembers the addresses of up to 256 members that it has declared down. These
//! addresses do not expire. The node groups them by how long their members had been up, and makes
//! room by forgetting the oldest address of the largest group. So short-lived members cannot
//! displace all addresses of long-lived members.
//!
//! In each attempt to reach absent nodes, a node pings one seed that is not among its members, and
//! up to four remembered addresses. A node that lists no other member pings up to 8 seeds and 26
//! remembered addresses. Two parts of a cluster merge if a node of one part knows a current address
//! in the other part: as a seed, as a member, or as a remembered address.
//!
//! # Versions of the protocol
//!
//! Each packet states a version of the protocol. A release that only adds content to the packets
//! keeps this version, so old and new nodes form one cluster during a rolling update.
//!
//! A node drops and counts the packets of a version that it does not know. A release that needs a
//! new version must therefore read both versions. Its nodes may send the new version only after all
//! nodes can read it.

mod config;
mod contacts;
mod packets;
mod planted;
mod probes;
mod swim;
mod table;

pub use crate::event::Event;
pub use config::{Config, ConfigBuilder};
pub use packets::Packet;
#[cfg(feature = "planted")]
pub use planted::Bug;
pub use swim::{Command, Swim};
