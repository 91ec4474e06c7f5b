//! Tests of a single decree through its public interface, with a test for each rule of Paxos and
//! Fast Paxos.

mod acceptors;
mod amnesia;
mod chaos;
pub(crate) mod cluster;
mod codec;
mod configs;
mod costs;
mod fast;
mod golden;
mod learners;
mod proposers;
mod quorums;
mod recovery;
mod restart;
mod solo;
mod voters;
