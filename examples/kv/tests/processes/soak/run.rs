//! The settings of a soak, and the record that its parts share.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};
use synod::{Admin, ClientBuilder};
use synod_core::NodeId;
use synod_core::machine::Rng;
use synod_kv::Addresses;
use synod_testkit::net::free_address;
use tokio::time::{Instant, sleep};

use crate::cables::Cables;
use crate::cluster::Layout;
use crate::trial::Settings;

pub(super) type Result<T = (), E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

/// The clients of a run. Each one ends only if a check fails.
pub(super) type Clients<'a> = FuturesUnordered<LocalBoxFuture<'a, Result>>;

/// The time-out of all that must succeed. It outlasts a round of faults on a busy machine.
pub(super) const ENDURANCE: Duration = Duration::from_secs(120);

/// The process of the clients, among the curves of the nodes.
pub(super) const CLIENTS: NodeId = NodeId(0);

/// The rows of ballast, which the clients overwrite so that logs and tables are compacted.
pub(super) const BALLAST_ROWS: u64 = 128;

/// Fails the run unless a condition holds.
macro_rules! ensure {
    ($condition:expr, $($text:tt)+) => {
        if !$condition {
            return Err(format!($($text)+).into());
        }
    };
}
pub(super) use ensure;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Subject {
    Tables,
    Memory,
    /// Only on virtual time.
    Database,
    Keeper,
}

impl FromStr for Subject {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        match word {
            "tables" => Ok(Self::Tables),
            "memory" => Ok(Self::Memory),
            "keeper" => Ok(Self::Keeper),
            _ => Err(format!(
                "the subject ({word}) must be tables, memory or keeper"
            )),
        }
    }
}

/// A planted bug.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Bug {
    /// The clients ask for stale reads, and record them as linearizable.
    StaleReads,
    /// The nodes acknowledge some writes without storing their values.
    LostWrite,
    /// The nodes apply one ordered command twice.
    AppliedTwice,
    /// The former holder of a lock sends its command without the fence.
    Unfenced,
    /// Each generator of ids has a counter of its own.
    SecondCounter,
    /// Each limiter has a limit of its own.
    SecondLimit,
    /// Node 1 leaks memory, disk space, files and threads.
    Leak,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Soak {
    pub(super) subject: Subject,
    pub(super) length: Duration,
    pub(super) settings: Settings,
    pub(super) bug: Option<Bug>,
    /// The nodes up to this one have a state. A further one is a witness.
    pub(super) replicas: u64,
}

impl Soak {
    pub(super) const fn new(subject: Subject, seconds: u64, settings: Settings) -> Self {
        Self {
            subject,
            length: Duration::from_secs(seconds),
            settings,
            bug: None,
            replicas: 3,
        }
    }

    /// Returns whether the run tests Porcupine. Our own checks must then not find the bug first.
    pub(super) const fn tests_porcupine(&self) -> bool {
        matches!(self.bug, Some(Bug::StaleReads | Bug::LostWrite))
    }

    /// Returns whether leaders have leases. These change elections, so tables keep the default.
    pub(super) fn has_leases(&self) -> bool {
        let can = ["raft", "multi-paxos"].contains(&self.settings.protocol);
        can && self.subject == Subject::Memory && self.bug.is_none()
    }

    /// Returns the time between two rounds of faults.
    pub(super) fn rest(&self) -> Duration {
        match self.bug {
            Some(_) => Duration::ZERO,
            None => (self.length / 60).min(Duration::from_secs(10)),
        }
    }
}

/// Times with their values.
type Curve = Vec<(f64, f64)>;

/// All that the page shows. Times are seconds since the start.
#[derive(Default, Serialize)]
pub(super) struct Record {
    /// The number of successes of each activity. Each must still succeed after the last fault.
    pub(super) answered: BTreeMap<&'static str, u64>,
    /// The numbers of other events.
    pub(super) counts: BTreeMap<String, u64>,
    pub(super) faults: Vec<(f64, String)>,
    /// The curve of each measure, for each process.
    pub(super) curves: BTreeMap<&'static str, BTreeMap<u64, Curve>>,
    pub(super) stretches: Vec<Stretch>,
}

/// A time until the end of the run, in which no curve may keep rising.
#[derive(Serialize)]
pub(super) struct Stretch {
    pub(super) name: &'static str,
    pub(super) start: f64,
    /// The nodes that still restart. Their lowest values only show when a sample met a start.
    pub(super) except: &'static [u64],
}

pub(super) struct Run {
    pub(super) soak: Soak,
    pub(super) layout: Layout,
    /// The addresses for clients of ZooKeeper.
    pub(super) zookeeper: Addresses,
    pub(super) record: RefCell<Record>,
    /// The process of each node that has one.
    pub(super) processes: RefCell<BTreeMap<NodeId, u32>>,
    /// The latencies since the last sample: of reads for each node, and of writes for [`CLIENTS`].
    pub(super) latencies: RefCell<BTreeMap<NodeId, Vec<Duration>>>,
    pub(super) start: Instant,
    /// The network, if the run is on virtual time.
    pub(super) cables: Option<Cables>,
    /// The time since which the operator only waits for the clients.
    pub(super) calm_since: Cell<Option<Instant>>,
    /// The time before the command of each timer and lease that has not fired.
    pub(super) armed: RefCell<BTreeMap<u64, Instant>>,
    /// The greatest token in the feed. It must not fall, even in a restored cluster.
    pub(super) token: Cell<u64>,
    /// The latest ids. None may repeat there either.
    pub(super) ids: RefCell<BTreeSet<u64>>,
    rng: RefCell<Rng>,
    serial: Cell<u64>,
}

impl Run {
    pub(super) fn new(soak: Soak, layout: Layout) -> Self {
        Self {
            zookeeper: layout
                .peers
                .keys()
                .map(|node| (*node, free_address()))
                .collect(),
            record: RefCell::default(),
            processes: RefCell::default(),
            latencies: RefCell::default(),
            start: Instant::now(),
            cables: None,
            calm_since: Cell::default(),
            armed: RefCell::default(),
            token: Cell::default(),
            ids: RefCell::default(),
            rng: RefCell::new(Rng::new(soak.settings.seed)),
            serial: Cell::new(0),
            soak,
            layout,
        }
    }

    /// Returns the builder of a client that knows these nodes at first.
    pub(super) fn client(&self, nodes: impl IntoIterator<Item = u64>) -> ClientBuilder {
        if let Some(cables) = &self.cables {
            return cables.client(nodes);
        }
        let addresses = nodes
            .into_iter()
            .map(|it| &*self.layout.clients[&NodeId(it)]);
        let list = Vec::from_iter(addresses).join(",");
        match self.soak.subject {
            Subject::Keeper => ClientBuilder::any_cluster(list),
            Subject::Tables | Subject::Memory | Subject::Database => {
                ClientBuilder::new("soak", list)
            }
        }
    }

    pub(super) fn admin(&self) -> Admin {
        self.client(1..=3)
            .build_admin()
            .unwrap()
            .with_timeout(ENDURANCE)
    }

    pub(super) fn mark(&self, fault: impl std::fmt::Debug) {
        let fault = (self.now(), format!("{fault:?}"));
        self.record.borrow_mut().faults.push(fault);
    }

    pub(super) fn now(&self) -> f64 {
        self.start.elapsed().as_secs_f64()
    }

    pub(super) fn has(&self, bug: Bug) -> bool {
        self.soak.bug == Some(bug)
    }

    /// Declares an activity, and returns the function that counts one success of it.
    pub(super) fn activity(&self, name: &'static str) -> impl Fn() {
        self.record.borrow_mut().answered.entry(name).or_default();
        move || *self.record.borrow_mut().answered.entry(name).or_default() += 1
    }

    pub(super) fn count(&self, name: &str, more: u64) {
        *self
            .record
            .borrow_mut()
            .counts
            .entry(name.into())
            .or_default() += more;
    }

    /// Returns a number that no earlier call has returned.
    pub(super) fn unique(&self) -> u64 {
        self.serial.set(self.serial.get() + 1);
        self.serial.get()
    }

    pub(super) fn below(&self, bound: u64) -> u64 {
        self.rng.borrow_mut().below(bound)
    }

    /// Waits for a random time with this mean, in milliseconds.
    pub(super) async fn pause(&self, mean: u64) {
        sleep(Duration::from_millis(self.below(2 * mean))).await;
    }

    /// Returns 32 KiB that cannot be compressed. On virtual time, 1 KiB leaves more time for faults.
    pub(super) fn ballast(&self) -> Vec<u8> {
        (0..if self.cables.is_some() { 128 } else { 4096 })
            .flat_map(|_| self.below(u64::MAX).to_le_bytes())
            .collect()
    }
}

/// Returns the name of a node, in the form that keeper uses.
pub(super) fn name(node: NodeId) -> String {
    format!("server.{}", node.0)
}

pub(super) fn list(addresses: &Addresses) -> String {
    Vec::from_iter(addresses.values().cloned()).join(",")
}
