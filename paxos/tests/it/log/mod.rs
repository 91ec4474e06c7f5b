//! Tests of Multi-Paxos, on a small cluster in virtual time and on single machines with simulated
//! peers and disk.

mod changes;
pub(crate) mod cluster;
mod codec;
mod disks;
mod elections;
mod fast;
mod fast_late;
mod fast_votes;
mod fetch;
mod golden;
mod leaders;
mod leases;
mod membership;
mod messages;
mod nonsense;
mod priorities;
mod quorum_reads;
mod reads;
mod recovery;
mod refusals;
mod slots;
mod slow_links;
pub(crate) mod solo;
mod subject;
#[path = "../../../../dev/testkit/log_suite/mod.rs"]
mod suite;
mod survivors;
mod thrifty;
mod tickets;
