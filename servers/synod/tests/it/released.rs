//! Directories and a backup that a release has written. Each recording says what it contains.
//! All nodes start under names, also on the directories of numbered nodes.

mod built_in;
mod founding;
mod key_value;
mod leases;
mod members;
mod recovered;
mod tables;

use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::{join_all, try_join_all};
use synod::limit::distributed::{Distributed, Outage};
use synod::limit::{self, LimitService, LogLimits, Quota, TokioClock};
use synod::lock::backend::LockServer as _;
use synod::lock::protocol::{Operation, Outcome};
use synod::lock::{LockService, Token};
use synod::store::{Records, Store as _};
use synod::test::MemoryCluster;
use synod::{
    ClientBuilder, Divergence, LogIndex, Protocol, ReadLevel, Replicated as _, Server,
    ServerBuilder, StartError,
};
use synod_testkit::recorded;
use synod_testkit::recording::{lines, parse_words, unpack};
use synod_testkit::wait::eventually;

use crate::fake::{Command, Disk};
use crate::random::{Vouchers, guessed};
use crate::support::*;

/// The releases with a recorded cluster, and its file. Only `named.txt` has nodes with names.
const CLUSTERS: [(&str, &str); 9] = [
    ("4cfb0ae", "logs.txt"),
    ("d84831b1", "named.txt"),
    ("bb99846e", "named.txt"),
    ("845aac3e", "named.txt"),
    ("33df8490", "named.txt"),
    ("9d79b000", "named.txt"),
    ("92fbec9e", "named.txt"),
    ("92fbec9e", "numbered.txt"),
    ("0d6dc23b", "named.txt"),
];

/// The releases with named nodes, durable states, stores and journals.
pub(crate) const LATER: [&str; 7] = [
    "d84831b1", "bb99846e", "845aac3e", "33df8490", "9d79b000", "92fbec9e", "0d6dc23b",
];

/// The releases with older copies, weights and imported rows.
const WITH_VOTERS: [&str; 6] = [
    "bb99846e", "845aac3e", "33df8490", "9d79b000", "92fbec9e", "0d6dc23b",
];

/// The releases with witnesses, markers, leases and tables.
const WITH_TABLES: [&str; 3] = ["9d79b000", "92fbec9e", "0d6dc23b"];

/// So long that no unit returns during a test.
const PERIOD: Duration = Duration::from_hours(100 * 24);

const QUOTAS: [Quota; 5] = [
    Quota::token_bucket(10, PERIOD),
    Quota::leaky_queue(10, PERIOD, 10),
    Quota::fixed_window(10, PERIOD),
    Quota::sliding_window(10, PERIOD),
    Quota::sliding_log(10, PERIOD),
];

/// The directories of three nodes. Nodes store their addresses, so most run without ports.
struct Cluster {
    site: Site,
    memory: Option<MemoryCluster>,
    /// Adds settings to a node without ports. It also gets the directory of that node.
    configure: fn(ServerBuilder, PathBuf) -> ServerBuilder,
}

impl Cluster {
    fn unpack(recording: &str, name: &str) -> Self {
        let site = Site::new(3);
        unpack(recording, name, site.root.path());
        Self {
            site,
            memory: Some(MemoryCluster::new(3)),
            configure: |node, _| node,
        }
    }

    /// Unpacks a part of one of [`CLUSTERS`]. The oldest has the cluster name of a [`Site`].
    fn counters((release, file): (&str, &str), name: &str) -> Self {
        let mut cluster = Self::unpack(&recorded!(release, file), name);
        cluster.memory.take_if(|_| release == "4cfb0ae");
        cluster
    }

    fn node(&self, id: u64) -> ServerBuilder {
        let data = self.site.data(id);
        match &self.memory {
            Some(memory) => (self.configure)(memory.node(id).data(&data), data),
            None => self.site.node(id),
        }
    }

    fn client(&self) -> ClientBuilder {
        match &self.memory {
            Some(memory) => memory.client(),
            None => self.site.remote(),
        }
    }

    /// Starts all nodes together. `start` gets the number and the builder of each node.
    async fn start<T, F>(&self, start: impl Fn(u64, ServerBuilder) -> F) -> Vec<T>
    where
        F: Future<Output = Result<T, StartError>>,
    {
        let starts = (1..=3).map(|id| start(id, self.node(id)));
        soon(try_join_all(starts)).await.unwrap()
    }

    /// Waits for a comparison in which all nodes have the same state.
    async fn assert_agreement(&self) {
        let admin = self.client().build_admin().unwrap();
        eventually(async || admin.verify().await.is_ok_and(|it| it.majority.len() == 3)).await;
    }

    /// Starts the nodes twice. Each time a client counts on, and each node has all counts, its name
    /// and a vote. Returns their ids.
    async fn count_on(&self, protocol: Protocol) -> Vec<u64> {
        let mut voters = Vec::new();
        for late in [3, 4] {
            let starts = (1..=3).map(|id| serve(self.node(id).protocol(protocol)));
            let servers = soon(join_all(starts)).await;
            let client = self.client().connect::<Counters>().await.unwrap();
            let client = client.with_timeout(PATIENCE);
            assert_eq!(client.submit("late".into()).await, Ok(late), "{protocol:?}");

            let level = ReadLevel::Session(client.token());
            for replica in servers.iter().map(patient) {
                assert_eq!(replica.query_at("early", level).await, Ok(3));
                assert_eq!(replica.query_at("late", level).await, Ok(late));
            }

            let admin = self.client().build_admin().unwrap();
            voters = Vec::from_iter(servers.iter().map(|it| it.node().node().0));
            for (number, id) in (1..).zip(&voters) {
                let name = format!("node-{number}");
                eventually(async || admin.find(&name).await.is_ok_and(|it| it == *id)).await;
            }
            voters.sort_unstable();
            assert_members(&admin, &voters, &[]).await;
            stop_all(&servers).await;
        }
        voters
    }
}

#[tokio::test]
async fn a_cluster_continues_on_every_protocol() {
    for (release, file) in CLUSTERS {
        join_clusters(PROTOCOLS.map(async |protocol| {
            let cluster = Cluster::counters((release, file), protocol.as_str());
            let voters = cluster.count_on(protocol).await;
            assert!(file == "named.txt" || voters == [1, 2, 3], "{voters:?}");
        }))
        .await;
    }
}

#[tokio::test]
async fn a_backup_becomes_a_new_cluster() {
    join_clusters(CLUSTERS.map(async |recorded| {
        let cluster = Cluster::counters(recorded, "backup");
        let file = cluster.site.root.path().join("orders");
        cluster.node(1).restore(file).await.unwrap();
        cluster.count_on(Protocol::Raft).await;
    }))
    .await;
}

#[tokio::test]
async fn a_standalone_node_continues() {
    for release in ["92fbec9e", "0d6dc23b"] {
        let cluster = Cluster::unpack(&recorded!(release, "named.txt"), "standalone");
        let server = soon(serve(Server::standalone("test", cluster.site.data(1)))).await;
        let client = patient(&server);
        assert_eq!(client.query("early").await, Ok(3));
        assert_eq!(client.submit("late".into()).await, Ok(3));
    }
}

/// The other tests read padded segments only if the recordings have them.
#[test]
fn each_recorded_write_begins_in_a_block_of_its_own() {
    let recording = recorded!("0d6dc23b", "named.txt");
    let segment = parse_words(lines(&recording, "file raft/1/log-0000000000000001.wal ")[0]);
    let is_used = |block: &&[u8]| block[..4] != [0; 4];
    let blocks = Vec::from_iter(segment.chunks(4096).take_while(is_used));
    assert!(blocks.len() > 10, "{}", blocks.len());
    assert!(blocks.iter().all(|block| block.ends_with(&[0; 1024])));
}

/// A node would also start if it could not read the file `members`, which has the name.
#[tokio::test]
async fn a_directory_keeps_the_name_of_its_node() {
    for release in LATER {
        let cluster = Cluster::unpack(&recorded!(release, "named.txt"), "raft");
        let mistaken = cluster.node(2).data(cluster.site.data(1));
        soon(refuses(mistaken, "belongs to the node node-1")).await;
    }
}

/// The copy has a later start than its peers know, so only its own mark shows that it is older.
#[tokio::test]
async fn an_older_copy_abstains_until_it_has_caught_up() {
    for release in WITH_VOTERS {
        abstains(release, "copy").await;
    }
}

/// Node 2 stopped before the lost record was written, so only node 3 knows of the loss.
#[tokio::test]
async fn a_node_with_a_cut_log_abstains_until_it_has_caught_up() {
    for name in ["cut", "marked"] {
        abstains("845aac3e", name).await;
        abstains("33df8490", name).await;
        abstains("9d79b000", name).await;
        abstains("92fbec9e", name).await;
        abstains("0d6dc23b", name).await;
    }
}

async fn abstains(release: &str, name: &str) {
    let recording = recorded!(release, "voters.txt");
    join_clusters(PROTOCOLS.map(async |protocol| {
        let cluster = Cluster::unpack(&recording, &format!("{name}/{protocol}"));
        let starts = [3, 2].map(|id| serve(cluster.node(id).protocol(protocol)));
        let servers = soon(join_all(starts)).await;
        let admin = cluster.client().build_admin().unwrap();
        let mark = ("abstains".to_owned(), 1);
        let details = async || admin.details(servers[0].node().node().0).await;
        eventually(async || details().await.is_ok_and(|it| it.counters.contains(&mark))).await;
        stop_all(&servers).await;
        cluster.count_on(protocol).await;
    }))
    .await;
}

#[tokio::test]
async fn a_voter_with_most_of_the_weight_leads_alone() {
    for release in WITH_VOTERS {
        weights(release, "voters.txt", &[Protocol::Raft, Protocol::Zab]).await;
    }
    // These nodes had their weights from their settings, which now have none.
    weights("92fbec9e", "numbered.txt", &[Protocol::Raft, Protocol::Zab]).await;
    weights("0d6dc23b", "voters.txt", &[Protocol::MultiPaxos]).await;
}

async fn weights(release: &str, file: &str, protocols: &[Protocol]) {
    let recording = recorded!(release, file);
    join_clusters(protocols.iter().map(async |&protocol| {
        let cluster = Cluster::unpack(&recording, &format!("weights/{protocol}"));
        let heavy = soon(serve(cluster.node(1).protocol(protocol))).await;
        wait_for(heavy.node(), |it| it.leader == Some(it.node)).await;
        heavy.shutdown().await.unwrap();
        cluster.count_on(protocol).await;
    }))
    .await;
}

/// Node 1 stopped before the last commands, so it can get them only from the witness.
#[tokio::test]
async fn a_witness_keeps_the_entries_that_a_replica_lacks() {
    join_clusters(WITH_TABLES.map(witness)).await;
}

async fn witness(release: &str) {
    let cluster = Cluster::unpack(&recorded!(release, "witness.txt"), "witness");
    let starts = [1, 3].map(|id| serve(cluster.node(id).witness(id == 3)));
    let servers = soon(join_all(starts)).await;
    let client = patient(&servers[0]);
    assert_eq!(client.query("early").await, Ok(3));
    assert_eq!(client.submit("late".into()).await, Ok(3));
}

/// Node 1 has the secret from its snapshot, and the others have it from their logs.
#[tokio::test(start_paused = true)]
async fn random_numbers_follow_from_the_stored_secret() {
    let recording = recorded!("0d6dc23b", "secret.txt");
    let cluster = Cluster::unpack(&recording, "secret");
    let servers = cluster
        .start(|_, node| node.start(<Vouchers>::default()))
        .await;
    patient(&servers[0]).submit(false).await.unwrap();
    for client in servers.iter().map(patient) {
        let draws = client.query(&()).await.unwrap();
        let replayed = format!("{:?}", [draws[0].2, draws[1].2]);
        assert_eq!(replayed, lines(&recording, "answer ")[0]);
        assert_eq!(guessed(&draws), [false; 3]);
    }
    cluster.assert_agreement().await;
}

/// Nodes 2 and 3 are a majority, so they would choose one of their own states if they had
/// forgotten the tie-break.
#[tokio::test(start_paused = true)]
async fn the_state_that_has_won_a_tie_keeps_serving() {
    let cluster = Cluster::unpack(&recorded!("0d6dc23b", "tie.txt"), "tie");
    let start = async |id| {
        let mut state = Counters::default();
        state.apply(name(id));
        cluster.node(id).start(state).await.unwrap()
    };
    let losers = soon(join_all([2, 3].map(start))).await;
    for server in &losers {
        let write = server.client().submit("late".into()).await;
        assert_says(write, "state differs");
    }

    let _winner = soon(start(1)).await;
    for (late, client) in (2..).zip(losers.iter().map(patient)) {
        assert_eq!(client.query("node-1").await, Ok(1));
        assert_eq!(client.submit("late".into()).await, Ok(late));
    }
}

fn database(recording: &str, node: impl Display) -> Disk {
    let disk = Disk::default();
    let rows = lines(recording, &format!("rows {node} "))[0].split(' ');
    disk.lock().committed.rows.extend(rows.map(String::from));
    for record in lines(recording, &format!("record {node} ")) {
        let (key, value) = record.split_once('=').unwrap();
        let [key, value] = [key, value].map(|words| parse_words(words).into());
        disk.lock().committed.records.insert(key, value);
    }
    disk
}

#[tokio::test]
async fn a_durable_state_keeps_its_version_timer_and_feed() {
    for release in LATER {
        durable_state(release).await;
    }
}

async fn durable_state(release: &str) {
    let recording = recorded!(release, "durable.txt");
    let add = |row: &str| Command::Add(row.into());
    let history = [
        add("early"),
        Command::AddAfter("due".into(), Duration::from_hours(1)),
        Command::AddAfter("fired".into(), Duration::ZERO),
        add("fired"),
        add("late"),
        add("due"),
    ];

    let continue_on = async |disks: [Disk; 3]| {
        let cluster = Cluster::unpack(&recording, "logs");
        let started = cluster.start(|id, node| {
            let node = node.keep_feed(1 << 20);
            let node = node.on_divergence(Divergence::Repair);
            node.start_durable(disks[id as usize - 1].open())
        });
        let servers = started.await;

        for server in &servers {
            let has_rows = |rows: String| rows == "v1 early fired late due";
            eventually(async || server.client().query(&()).await.is_ok_and(has_rows)).await;
            let feed = server.feed(LogIndex::START).map(|it| it.unwrap().command);
            assert_eq!(soon(feed.take(6).collect::<Vec<_>>()).await, history);
            assert_eq!(server.cluster_version(), 1);
        }
        assert_eq!(patient(&servers[2]).submit(add("new")).await, Ok(6));
    };

    // Only nodes with empty databases read their snapshots and replay their logs.
    let databases = [1, 2, 3].map(|id| database(&recording, id));
    join_clusters([continue_on(databases), continue_on(Default::default())]).await;
}

/// The logs begin with markers, so only the databases have the early rows.
#[tokio::test]
async fn databases_keep_serving_as_the_snapshots() {
    for release in WITH_TABLES {
        markers(release).await;
    }
}

async fn markers(release: &str) {
    let recording = recorded!(release, "markers.txt");
    let protocols = [Protocol::Raft, Protocol::MultiPaxos, Protocol::Zab];
    join_clusters(protocols.map(async |protocol| {
        let cluster = Cluster::unpack(&recording, protocol.as_str());
        let disks = [1, 2, 3].map(|id| database(&recording, format!("{protocol}/{id}")));
        let started = cluster.start(|id, node| {
            let disk = &disks[id as usize - 1];
            disk.lock().syncs_bytes = Some(100);
            node.protocol(protocol).start_durable(disk.open())
        });
        let servers = started.await;

        let add = Command::Add("new".into());
        patient(&servers[2]).submit(add).await.unwrap();
        let rows = lines(&recording, &format!("answer {protocol} "))[0];
        for client in servers.iter().map(patient) {
            assert_eq!(client.query(&()).await.unwrap(), format!("{rows} new"));
        }
        cluster.assert_agreement().await;
        // A repair from a peer would hide a database that the node cannot continue.
        assert_eq!(disks.map(|disk| disk.count("restore")), [0; 3]);
    }))
    .await;
}

/// Node 3 has never started, and now joins. It would stop if the cluster had no origin, or one with
/// another digest.
#[tokio::test]
async fn a_late_node_with_the_imported_rows_is_accepted() {
    join_clusters(WITH_VOTERS.map(late_node)).await;
}

async fn late_node(release: &str) {
    let recording = recorded!(release, "import.txt");
    let cluster = Cluster::unpack(&recording, "logs");
    let late = Disk::default();
    late.lock().committed.rows = vec!["imported".into()];
    late.lock().has_data = Some(true);
    let disks = [database(&recording, 1), database(&recording, 2), late];

    let started = cluster.start(|id, node| node.start_durable(disks[id as usize - 1].open()));
    let admin = cluster.client().build_admin().unwrap();
    let added = eventually(async || admin.add_named("node-3").await.is_ok());
    let (servers, ()) = tokio::join!(started, added);
    let voters = Vec::from_iter(servers.iter().map(id));
    // A numbered cluster has counted the absent node among its founders.
    if voters[..2] == [1, 2] {
        admin.remove(3).await.unwrap();
    }
    assert_members(&admin, &voters, &[]).await;
    for server in servers.iter().map(patient) {
        assert_eq!(server.query(&()).await.unwrap(), "imported v1 late");
    }
}

fn unpack_service(release: &str, name: &str) -> Site {
    let site = Site::new(1);
    unpack(&recorded!(release, "services.txt"), name, site.root.path());
    site
}

#[tokio::test]
async fn a_store_keeps_its_records() {
    for release in LATER {
        let site = unpack_service(release, "store");
        let server = site.node(1).start(Records::default()).await.unwrap();
        let store = patient(&server);
        for name in ["early", "late"] {
            assert_eq!(store.read(name).await.unwrap().value, name);
            assert_eq!(store.write(name, 1, "new".into()).await, Ok(true));
        }
    }
}

#[tokio::test]
async fn holders_keep_their_locks_and_tokens_grow() {
    let tokens = [
        ("4cfb0ae", 5, 6),
        ("d84831b1", 4, 6),
        ("bb99846e", 4, 33),
        ("845aac3e", 4, 8),
        ("33df8490", 4, 10),
        ("9d79b000", 4, 8),
        ("92fbec9e", 5, 26),
        ("0d6dc23b", 4, 5),
    ];
    join_all(tokens.map(|(release, early, late)| locks(release, Token(early), Token(late)))).await;
}

async fn locks(release: &str, early: Token, late: Token) {
    let site = unpack_service(release, "locks");
    let service = LockService::start(site.node(1)).await.unwrap();
    service.server().ready(PATIENCE).await.unwrap();
    let locks = open_locks(service.backend());
    for (name, token) in [("early", early), ("late", late)] {
        assert_says(
            locks.try_acquire(name, PATIENCE).await,
            &format!("{name:?}"),
        );
        let ttl = PATIENCE;
        let renewal = lock_request(name, 1, Operation::Renew { token, ttl });
        let outcome = service.backend().execute(&renewal).await;
        assert_eq!(outcome, Ok(Outcome::Granted(token)));
    }
    let held = locks.acquire("new", PATIENCE).await.unwrap();
    assert!(held.fence().token() > late);
}

#[tokio::test]
async fn limiters_keep_their_usage() {
    join_all(["4cfb0ae"].into_iter().chain(LATER).map(limits)).await;
}

async fn limits(release: &str) {
    let site = unpack_service(release, "limits");
    let service = LimitService::start(site.node(1)).await.unwrap();
    service.server().ready(PATIENCE).await.unwrap();
    let one_more = limit::Operation::Reserve {
        units: 1,
        within: PERIOD,
    };
    for quota in QUOTAS {
        let store = LogLimits::new(service.server().client(), TokioClock::new());
        let limiter = Distributed::new("api", store, quota, Outage::Refuse, TokioClock::new());
        let limiter = limiter.unwrap().timeout(PATIENCE).unwrap();
        let allowance = limiter.apply("ada", one_more).await.unwrap();
        assert_eq!(allowance.remaining, 6, "{quota:?}");
    }
}
