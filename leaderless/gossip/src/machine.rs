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
