//! Whole services on an async runtime, in memory: machine, driver, log, network and clients in one process.
//!
//! # How to add one
//!
//! Write `driver/NAME.rs` with a type that implements [`Service`], and add one line per runtime shape to [`ROSTER`].
//! Our own driver is at the top of it, in the family `synod`.

mod measure;
mod openraft;
mod openraft_network;
mod openraft_store;
mod synod;

use bytes::Bytes;
use synod_bench::Result;

use self::measure::{one_thread, pool, split};
use self::openraft::OpenRaft;
use self::synod::Synod;
use crate::Entrant;
use crate::payload::Tally;

/// A running cluster, node 0 leading, and the handle through which clients propose at it.
pub trait Service: Clone + Send + Sync + 'static {
    /// Starts `nodes` nodes on the current runtime and returns once node 0 leads all of them.
    fn start(nodes: usize) -> impl Future<Output = Result<Self>> + Send;

    /// Proposes one command at the leader and waits until it is committed and applied there.
    fn propose(&self, command: Bytes) -> impl Future<Output = ()> + Send;

    /// Waits until every node has applied exactly these commands, and stops the cluster.
    fn stop(self, proposed: Tally) -> impl Future<Output = Result> + Send;
}

/// All services, in the order in which passes interleave them and tables list them.
pub const ROSTER: &[Entrant] = &[
    ("synod", one_thread::<Synod<true>>),
    ("synod, pool", pool::<Synod<true>>),
    ("synod, split", split::<Synod<true>>),
    ("synod, apart", one_thread::<Synod<false>>),
    ("openraft", one_thread::<OpenRaft>),
    ("openraft, pool", pool::<OpenRaft>),
    ("openraft, split", split::<OpenRaft>),
];
