//! Tests of ZAB on small clusters. The network, the disks and the clock are in memory.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(
    clippy::std_instead_of_alloc,
    clippy::std_instead_of_core,
    reason = "tests have std"
)]

mod ask_all;
mod broadcast;
mod catch_up;
mod cluster;
mod codec;
mod elections;
mod failover;
mod fast_election;
mod follower;
mod forward;
mod full_epochs;
mod golden;
mod hung_disks;
mod invalid_messages;
mod leader;
mod limits;
mod lost_proposals;
mod membership;
mod named_storages;
mod normal_operation;
mod observers;
mod pending_voters;
mod planted;
mod reads;
mod released_api;
mod restart;
mod scenarios;
mod settings;
mod sim;
mod slow_links;
mod solo;
mod storage_identity;
mod synchronisation;
mod transfer;
mod voter_changes;
mod voter_handover;
mod zookeeper;
