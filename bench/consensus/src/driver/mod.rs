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

use core::time::Duration;

use bytes::Bytes;

use self::measure::{Shape, measure};
use self::openraft::OpenRaft;
use self::synod::Synod;
use crate::Entrant;
use crate::payload::Tally;
use crate::work::Work;

/// A running cluster, node 0 leading, and the handle through which clients propose at it.
pub trait Service: Clone + Send + Sync + 'static {
    /// Starts `nodes` nodes on the current runtime and returns once node 0 leads all of them.
    fn start(nodes: usize) -> impl Future<Output = Self> + Send;

    /// Proposes one command at the leader and waits until it is committed and applied there.
    fn propose(&self, command: Bytes) -> impl Future<Output = ()> + Send;

    /// Waits until every node has applied `count` commands, stops the cluster, and tells what each node applied.
    fn stop(self, count: u64) -> impl Future<Output = Vec<Tally>> + Send;
}

/// A service with one shape of the runtime. A run returns the CPU time of the process and the time on the clock.
pub type Driver = Entrant<fn(&Work) -> (Duration, Duration)>;

/// All services, in the order in which passes interleave them and tables list them.
pub const ROSTER: &[Driver] = &[
    Entrant {
        name: "synod",
        family: "synod",
        about: "everything on one thread, applying on the driver's path",
        run: |work| measure::<Synod<true>>(work, Shape::OneThread),
    },
    Entrant {
        name: "synod-pool",
        family: "synod",
        about: "everything on a pool of two threads, applying on the driver's path",
        run: |work| measure::<Synod<true>>(work, Shape::Pool),
    },
    Entrant {
        name: "synod-split",
        family: "synod",
        about: "one thread for the cluster, one for the clients, applying on the driver's path",
        run: |work| measure::<Synod<true>>(work, Shape::Split),
    },
    Entrant {
        name: "synod-apart",
        family: "synod",
        about: "everything on one thread but the state machines, which have their own (the default)",
        run: |work| measure::<Synod<false>>(work, Shape::OneThread),
    },
    Entrant {
        name: "openraft",
        family: "openraft",
        about: "everything on one thread",
        run: |work| measure::<OpenRaft>(work, Shape::OneThread),
    },
    Entrant {
        name: "openraft-pool",
        family: "openraft",
        about: "everything on a pool of two threads",
        run: |work| measure::<OpenRaft>(work, Shape::Pool),
    },
    Entrant {
        name: "openraft-split",
        family: "openraft",
        about: "one thread for the cluster, one for the clients, as its own benchmark does",
        run: |work| measure::<OpenRaft>(work, Shape::Split),
    },
];
