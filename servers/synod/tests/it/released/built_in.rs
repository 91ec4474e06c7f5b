//! The built-in services as a release has stored them. Their entries must keep their effects, so
//! each replica must give the answers that the release gave.

use std::time::Duration;

use futures::future::{join_all, select_all};
use serde::{Deserialize, Serialize};
use synod::id::{Layout, Seats, Segments, TokioClock, UnixTime, Worker};
use synod::limit::distributed::{self, Distributed, Outage};
use synod::lock::backend::LockServer as _;
use synod::lock::protocol::{LeaseState, Operation, Outcome, Terms, Waiting};
use synod::lock::{Fence, Locks, Mode, Token};
use synod::store::{Delay, Store as _};
use synod::{
    Api, BuiltIn, Client, Protocol, Replicated, RequestError, Server, ServerBuilder, limit,
};
use synod_testkit::recorded;
use synod_testkit::recording::lines;
use synod_testkit::wait::eventually;

use super::{Cluster, QUOTAS, database};
use crate::fake::{Command, Disk, Fake};
use crate::support::*;

/// The releases with built-in services. The first has stored them in format 1.
const RELEASES: [&str; 4] = ["33df8490", "9d79b000", "92fbec9e", "0d6dc23b"];

/// The releases that have stored them in format 2.
const IN_FORMAT_2: [&str; 3] = ["9d79b000", "92fbec9e", "0d6dc23b"];

/// The length of a new lease. The recorded clusters have counted a longer time since their restore.
const BRIEF: Duration = Duration::from_secs(1);

/// The rows of a [`Fake`] in memory. The release has added each row once.
#[derive(Default, Serialize, Deserialize)]
struct Rows<const COPIES: usize = 1>(Vec<String>);

impl<const COPIES: usize> Replicated for Rows<COPIES> {
    type Command = Command;
    type Response = usize;
    type Query = ();
    type Answer = String;

    fn apply(&mut self, command: Command) -> usize {
        let (Command::Add(row) | Command::AddAfter(row, _)) = command;
        self.0.extend(vec![row; COPIES]);
        self.0.len()
    }

    fn query(&self, (): &()) -> String {
        self.0.join(" ")
    }
}

/// A recorded cluster, or one from a recorded backup.
struct Recorded {
    recording: String,
    /// The name in the recording. Only the cluster "database" has a durable state.
    name: &'static str,
    protocol: Protocol,
    cluster: Cluster,
}

/// A running node with either kind of state.
enum Node {
    InMemory(Server<Rows>),
    InDatabase(Server<Fake>),
}

impl Recorded {
    fn unpack(release: &str, file: &str, name: &'static str, protocol: Protocol) -> Self {
        let recording = recorded!(release, file);
        let cluster = Cluster::unpack(&recording, name);
        Self {
            recording,
            name,
            protocol,
            cluster,
        }
    }

    fn builder(&self, id: u64) -> ServerBuilder {
        let node = self.cluster.node(id).protocol(self.protocol);
        let services = [BuiltIn::Locks, BuiltIn::Limits, BuiltIn::Store];
        services.into_iter().fold(node, ServerBuilder::service)
    }

    /// Restores the recorded backup of a cluster into the directories of a new one.
    async fn restore(release: &str, name: &'static str, protocol: &str) -> Self {
        let mut recorded = Self::unpack(release, "built_in.txt", "backup", Protocol::Raft);
        recorded.name = name;
        let file = recorded.cluster.site.root.path().join(name);
        let report = recorded.builder(1).restore(file).await.unwrap();
        assert_eq!(report.backup.cluster.as_deref(), Some("test"));
        assert_eq!(report.backup.protocol.as_deref(), Some(protocol));
        recorded
    }

    async fn start(&self, disks: &[Disk; 3]) -> Vec<Node> {
        let start = async |(id, disk): (u64, &Disk)| {
            let node = self.builder(id);
            match self.name {
                "database" => Node::InDatabase(node.start_durable(disk.open()).await.unwrap()),
                _ => Node::InMemory(node.start(Rows::default()).await.unwrap()),
            }
        };
        soon(join_all((1..).zip(disks).map(start))).await
    }

    /// Starts the nodes twice, and returns those of the second start. In the first, a node replays
    /// its log and checks the digests in it, or else continues from its database.
    async fn replay(&self) -> Vec<Node> {
        let disks = [1, 2, 3].map(|id| match (self.name, id) {
            ("database", 1 | 2) => database(&self.recording, format!("database/{id}")),
            _ => Disk::default(),
        });
        let first = self.start(&disks).await;
        self.assert_unchanged(&first).await;
        for node in first {
            node.shutdown().await;
        }
        let second = self.start(&disks).await;
        self.assert_unchanged(&second).await;
        second
    }

    async fn assert_unchanged(&self, nodes: &[Node]) {
        for node in nodes {
            let answers = describe(&node.client()).await;
            assert_eq!(answers, self.answers(""), "{}", self.name);
        }
        self.cluster.assert_agreement().await;
    }

    /// Returns the rest of each answer of the release that begins with `prefix`.
    fn answers(&self, prefix: &str) -> Vec<&str> {
        lines(&self.recording, &format!("answer {} {prefix}", self.name))
    }

    /// Returns the fence with which client 1 has held a lock.
    fn fence(&self, lock: &str) -> Fence {
        let token = self.answers(&format!("lock {lock} 1 Exclusive Holding(Token("))[0];
        let token = token.trim_end_matches(')').parse().unwrap();
        Fence::new(lock, Token(token), true)
    }

    /// Returns the next number that the release would have taken from the counter "tickets".
    fn next_ticket(&self) -> u64 {
        let record = self.answers("record id/counter/tickets ")[0];
        let (_, next) = record.split_once("next=").unwrap();
        next.trim_end_matches("\\n\"").parse().unwrap()
    }

    /// Uses the last grant and the counter of the release, and then takes a new lock.
    async fn continue_with(&self, client: &Client<Fake>, lock: &str) {
        let fence = self.fence(lock);
        let rows = self.answers("rows ")[0].split(' ').count();
        assert_eq!(add_fenced(client, &fence).await, Ok(rows + 1));
        assert_eq!(take_ticket(client).await, self.next_ticket());

        let outcome = acquire_briefly(client).await;
        let is_greater = matches!(outcome, Outcome::Granted(token) if token > fence.token());
        assert!(is_greater, "{outcome:?} after {fence:?}");
    }
}

impl Node {
    fn client(&self) -> Client<Fake> {
        let raw = match self {
            Self::InMemory(server) => server.raw_client(),
            Self::InDatabase(server) => server.raw_client(),
        };
        Client::from(raw).with_timeout(PATIENCE)
    }

    async fn shutdown(self) {
        match self {
            Self::InMemory(server) => server.shutdown().await.unwrap(),
            Self::InDatabase(server) => server.shutdown().await.unwrap(),
        }
    }
}

/// Returns the state and the services in the form of the recording. It leaves out waiters, which
/// expire after 10 s. The digests cover them.
async fn describe(client: &Client<Fake>) -> Vec<String> {
    let mut answers = vec![format!("rows {}", client.query(&()).await.unwrap())];

    let locks = client.locks();
    for name in locks.names("", 100).await.unwrap() {
        let inspection = lock_request(&name, 0, Operation::Inspect);
        let Ok(Outcome::Leases(leases)) = locks.execute(&inspection).await else {
            panic!("{name} cannot be inspected");
        };
        for lease in leases.iter().filter(|it| it.state != LeaseState::Waiting) {
            let owner = lease.owner.client.0;
            let (mode, state) = (lease.mode, &lease.state);
            answers.push(format!("lock {name} {owner} {mode:?} {state:?}"));
        }
    }

    let store = client.store();
    for name in store.names("", 100).await.unwrap() {
        let record = store.read(&name).await.unwrap();
        let value = record.value.escape_ascii();
        answers.push(format!("record {name} {} \"{value}\"", record.version));
    }

    for key in ["ada", "bob"] {
        answers.push(format!("limit {key} {}", units_left(client, key).await));
    }
    answers
}

/// Returns the units that a key has left under each quota, and `None` for a refusal.
pub(super) async fn units_left<S: Api>(client: &Client<S>, key: &str) -> String {
    let peek = async |quota| {
        let clock = TokioClock::new();
        let limiter = Distributed::new("api", client.limits(), quota, Outage::Refuse, clock);
        let limiter = limiter.unwrap().timeout(PATIENCE).unwrap();
        match limiter.apply(key, limit::Operation::Peek(1)).await {
            Err(distributed::Error::Refused(_)) => None,
            other => Some(other.unwrap().remaining),
        }
    };
    format!("{:?}", join_all(QUOTAS.map(peek)).await)
}

async fn add_fenced(client: &Client<Fake>, fence: &Fence) -> Result<usize, RequestError> {
    let command = Command::Add("new".into());
    client.submit_fenced(fence, command).await
}

async fn acquire_briefly(client: &Client<Fake>) -> Outcome {
    let terms = Terms {
        mode: Mode::Exclusive,
        ttl: BRIEF,
        label: "new".into(),
        waiting: Waiting::No,
    };
    let request = lock_request("new", 1, Operation::Acquire(terms));
    client.locks().execute(&request).await.unwrap()
}

async fn take_ticket(client: &Client<Fake>) -> u64 {
    let segments = Segments::new(client.store(), TokioClock::new());
    let (tickets, _refills) = segments.take("tickets").await.unwrap();
    tickets.next().unwrap().into()
}

/// Pairs each case with each release.
fn in_each_release<T: Copy, const N: usize>(
    cases: [T; N],
) -> impl Iterator<Item = (&'static str, T)> {
    let with_cases = move |release| cases.map(|case| (release, case));
    RELEASES.into_iter().flat_map(with_cases)
}

#[tokio::test(start_paused = true)]
async fn the_services_keep_their_tokens_records_and_usage() {
    let clusters = [
        ("memory", Protocol::Raft),
        ("database", Protocol::MultiPaxos),
    ];
    join_clusters(
        in_each_release(clusters).map(async |(release, (name, protocol))| {
            let recorded = Recorded::unpack(release, "built_in.txt", name, protocol);
            let nodes = recorded.replay().await;
            let client = nodes[0].client();
            recorded.continue_with(&client, "late").await;

            // Ten seconds before the recorded reservation, so the clock alone would lead into it.
            let wall = || UnixTime::from_millis(1_800_000_590_000);
            let seats = Seats::new(client.store(), TokioClock::new()).wall_clock(wall);
            let seats = seats.worker(Worker(2));
            let (ids, _refills) = seats.take("orders", Layout::BIGINT).await.unwrap();
            assert!(ids.reservation().from.as_millis() >= 1_800_000_630_000);
        }),
    )
    .await;
}

/// Its log has entries in format 1, the switch to format 2, and entries in that format.
#[tokio::test(start_paused = true)]
async fn an_upgraded_cluster_keeps_its_tokens_and_its_lock_on_the_store() {
    join_clusters(IN_FORMAT_2.map(upgraded)).await;
}

async fn upgraded(release: &str) {
    let recorded = Recorded::unpack(release, "built_in.txt", "upgraded", Protocol::Raft);
    let nodes = recorded.replay().await;
    let client = nodes[0].client();
    recorded.continue_with(&client, "upgraded").await;

    let on_store = Locks::start(client.store()).unwrap();
    let refusal = on_store.try_acquire("upgraded-store", PATIENCE).await;
    assert_says(refusal, "released");
}

#[tokio::test(start_paused = true)]
async fn the_entries_after_a_restore_keep_their_effects() {
    let clusters = [
        ("memory", Protocol::Zab),
        ("database", Protocol::Raft),
        ("plain", Protocol::MultiPaxos),
    ];
    join_clusters(
        in_each_release(clusters).map(async |(release, (name, protocol))| {
            let recorded = Recorded::unpack(release, "restored.txt", name, protocol);
            let nodes = recorded.replay().await;
            recorded.continue_with(&nodes[0].client(), "second").await;
        }),
    )
    .await;
}

/// The tests above rely on this check for the data that no query shows.
#[tokio::test(start_paused = true)]
async fn the_recorded_digests_stop_a_replay_with_another_effect() {
    let clusters = [
        ("built_in.txt", "memory", Protocol::Raft),
        ("restored.txt", "memory", Protocol::Zab),
        ("restored.txt", "plain", Protocol::MultiPaxos),
    ];
    let upgraded = IN_FORMAT_2.map(|it| (it, ("built_in.txt", "upgraded", Protocol::Raft)));
    let clusters = in_each_release(clusters).chain(upgraded);
    join_clusters(clusters.map(async |(release, (file, name, protocol))| {
        let recorded = Recorded::unpack(release, file, name, protocol);
        // The nodes that stop first can leave the last one without a quorum.
        let run = async |id| match recorded.builder(id).start(Rows::<2>::default()).await {
            Ok(server) => server.stopped().await.unwrap_err().to_string(),
            Err(error) => error.to_string(),
        };
        let runs = [1, 2, 3].map(|id| Box::pin(run(id)));
        let (why, ..) = soon(select_all(runs)).await;
        assert!(why.contains("than the one recorded in entry"), "{why}");
    }))
    .await;
}

/// Up to 92fbec9e, the gap in its indexes is small, so only the file `members` shows the restore.
#[tokio::test(start_paused = true)]
async fn the_first_service_learns_of_a_restore_by_the_release() {
    for release in RELEASES {
        let recorded = Recorded::unpack(release, "restored.txt", "unused", Protocol::Raft);
        let nodes = recorded.start(&Default::default()).await;
        let restore = nodes[0].client().store().last_restore().await;
        assert!(restore.unwrap().is_some(), "{release}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_keeps_its_services_and_ends_their_grants() {
    let backups = [("memory", "raft"), ("database", "multi-paxos")];
    join_clusters(
        in_each_release(backups).map(async |(release, (name, protocol))| {
            let recorded = Recorded::restore(release, name, protocol).await;
            let nodes = recorded.start(&Default::default()).await;
            let client = nodes[0].client();

            let fenced = add_fenced(&client, &recorded.fence("late")).await;
            assert!(matches!(fenced, Err(RequestError::Fenced { .. })));
            let answers = describe(&client).await;
            assert!(answers.contains(&"lock late 1 Exclusive Lingering".into()));
            for kind in ["rows ", "limit "] {
                let found = answers.iter().filter_map(|it| it.strip_prefix(kind));
                assert_eq!(Vec::from_iter(found), recorded.answers(kind));
            }
            for name in ["early", "late"] {
                let record = client.store().read(name).await.unwrap();
                assert!(record.value == name && record.version > 1, "{record:?}");
            }
            assert!(take_ticket(&client).await > recorded.next_ticket());
        }),
    )
    .await;
}

/// Without the recorded lengths, each request would wait only for the length of its own lease.
#[tokio::test(start_paused = true)]
async fn a_backup_in_format_2_keeps_the_lengths_of_the_longest_leases() {
    join_clusters(IN_FORMAT_2.map(longest_leases)).await;
}

async fn longest_leases(release: &str) {
    let recorded = Recorded::restore(release, "long", "raft").await;
    let nodes = recorded.start(&Default::default()).await;
    let client = nodes[0].client();
    let store = client.store();
    let longest = Duration::from_mins(20);
    eventually(async || {
        let write = store.write_lease("new", 0, "".into(), BRIEF).await;
        let Ok(Err(Delay::For(rest))) = write else {
            panic!("the store has not delayed a lease: {write:?}");
        };
        assert!(rest > longest / 2, "{rest:?}");
        rest < longest - BRIEF
    })
    .await;

    // The time since the restore now exceeds the time-to-live of this request.
    let outcome = acquire_briefly(&client).await;
    assert!(matches!(outcome, Outcome::Blocked { .. }), "{outcome:?}");
}
