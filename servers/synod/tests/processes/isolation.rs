//! Once replicas are known to differ, all answers come from one state. No test sets `on_divergence`.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use futures::StreamExt as _;
use serde::{Deserialize, Serialize};
use synod::tables::{self, OnTables, Schema, Table, Tables, Transaction, View};
use synod::test::MemoryCluster;
use synod::{Admin, AdminError, Context, ReadLevel, Replicated, Server, ServerBuilder};
use synod_testkit::wait::eventually;
use tokio::time::sleep;

use crate::pods::Log;
use crate::support::{PATIENCE, PROTOCOLS, all_ready, assert_says, id, patient, wait_for};

/// Three regular comparisons of [`Jobs`].
const COMPARED: Duration = Duration::from_secs(9);

/// A state that begins with a setting of its node.
#[derive(Serialize, Deserialize)]
struct Shop {
    unit: String,
    count: u64,
}

impl Replicated for Shop {
    type Command = ();
    type Response = String;
    type Query = ();
    type Answer = String;

    fn apply(&mut self, (): ()) -> String {
        self.count += 1;
        self.query(&())
    }

    fn query(&self, (): &()) -> String {
        format!("{} {}", self.count, self.unit)
    }
}

fn shop(unit: &str) -> Shop {
    Shop {
        unit: unit.into(),
        count: 0,
    }
}

/// A state whose commands add a job, or take the first one in the order of a hash.
#[derive(Default, Serialize, Deserialize)]
struct Jobs(HashMap<u64, ()>);

impl Replicated for Jobs {
    type Command = Option<u64>;
    type Response = Option<u64>;
    type Query = ();
    type Answer = ();

    fn apply(&mut self, new: Option<u64>) -> Option<u64> {
        self.0.extend(new.map(|job| (job, ())));
        let taken = *self.0.keys().next().filter(|_| new.is_none())?;
        self.0.remove(&taken);
        Some(taken)
    }

    fn query(&self, (): &()) {}
}

/// Starts shops with these units under the leadership of node 1. No comparison runs by itself.
async fn shops(
    units: [&str; 3],
    configure: impl Fn(u64, ServerBuilder) -> ServerBuilder,
) -> (MemoryCluster, Admin, Vec<Server<Shop>>) {
    let cluster = MemoryCluster::new(3);
    let start = |k, node: ServerBuilder| {
        configure(k, node.verify_every(None)).start(shop(units[k as usize - 1]))
    };
    let servers = cluster.start(start).await.unwrap();
    all_ready(&servers).await;
    let admin = cluster.client().build_admin().unwrap();
    admin.transfer(id(&servers[0])).await.unwrap();
    patient(&servers[0]).submit(()).await.unwrap();
    (cluster, admin, servers)
}

/// Finds the difference, and lets all nodes apply the verdict.
async fn find_difference(admin: &Admin) {
    let outcome = admin.verify().await;
    assert!(
        matches!(outcome, Err(AdminError::Diverged(_))),
        "{outcome:?}"
    );
    sleep(Duration::from_secs(1)).await;
}

async fn serving<S>(servers: &[Server<S>]) -> Vec<bool> {
    let is_ready = async |it: &Server<S>| it.ready(Duration::from_secs(2)).await.is_ok();
    futures::future::join_all(servers.iter().map(is_ready)).await
}

#[tokio::test(start_paused = true)]
async fn the_clients_of_a_node_in_the_minority_go_on_through_the_port_for_peers() {
    for protocol in PROTOCOLS {
        let (cluster, admin, servers) =
            shops(["lb", "kg", "kg"], |_, it| it.protocol(protocol)).await;
        let local = patient(&servers[0]);
        let mut watch = Box::pin(local.watch(&()));
        assert_eq!(watch.next().await.unwrap().unwrap(), "1 lb");
        find_difference(&admin).await;
        assert_eq!(serving(&servers).await, [false, true, true]);

        assert_eq!(watch.next().await.unwrap().unwrap(), "1 kg");
        assert_eq!(local.query_at(&(), ReadLevel::Stale).await.unwrap(), "1 kg");
        assert_eq!(local.submit(()).await.unwrap(), "2 kg");
        assert_eq!(watch.next().await.unwrap().unwrap(), "2 kg");
        let together = futures::future::try_join_all([(); 50].map(|()| local.submit(())));
        assert_eq!(BTreeSet::from_iter(together.await.unwrap()).len(), 50);
        let ordered = Box::pin(local.submit_all([(); 48]));
        let ordered: Vec<_> = ordered.map(Result::unwrap).collect().await;
        assert!(
            ordered
                .into_iter()
                .eq((53..=100).map(|it| format!("{it} kg")))
        );

        // Whichever peer has served them, the other one takes over.
        for node in [2, 3] {
            cluster.isolate(node);
            assert_eq!(local.query(&()).await.unwrap(), "100 kg");
            cluster.reconnect(node);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn no_backup_and_no_replaced_node_gets_the_state_of_the_minority() {
    let (cluster, admin, mut servers) =
        shops(["lb", "kg", "kg"], |_, it| it.replace_lost(true)).await;
    find_difference(&admin).await;
    _ = admin.transfer(id(&servers[0])).await;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("backup");
    admin.backup(&file).await.unwrap();
    let bytes = std::fs::read(file).unwrap();
    assert!(bytes.windows(7).any(|it| it == b"unit\xa2kg"));

    for server in &servers {
        patient(server).submit(()).await.unwrap();
        server.node().snapshot().await.unwrap();
        synod::node::compact_retained(server.node()).await;
    }
    servers[2].shutdown().await.unwrap();
    cluster.wipe(3);
    let node = cluster.node(3).replace_lost(true);
    servers[2] = node.start(shop("kg")).await.unwrap();
    servers[2].ready(PATIENCE).await.unwrap();
    find_difference(&admin).await;
    assert_eq!(serving(&servers).await, [false, true, true]);
    assert_eq!(patient(&servers[2]).query(&()).await.unwrap(), "4 kg");
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_with_the_highest_priority_leaves_the_leadership_alone() {
    let first = |k, it: ServerBuilder| it.raft(move |it| it.priority(u32::from(k == 1)));
    let (_cluster, admin, servers) = shops(["lb", "kg", "kg"], first).await;
    find_difference(&admin).await;
    sleep(Duration::from_secs(5)).await;
    let before = admin.leader().await.unwrap();
    assert_ne!(before.node.0, id(&servers[0]));
    sleep(Duration::from_secs(30)).await;
    assert_eq!(admin.leader().await.unwrap().term, before.term);
}

#[tokio::test(start_paused = true)]
async fn without_a_majority_no_job_is_handed_out_twice() {
    let cluster = MemoryCluster::new(3);
    let start = |_, node: ServerBuilder| node.verify_every(COMPARED / 3).start(Jobs::default());
    let mut servers = cluster.start(start).await.unwrap();
    all_ready(&servers).await;
    let admin = cluster.client().build_admin().unwrap();
    let leader = admin.leader().await.unwrap().node.0;
    let first = servers.iter().position(|it| id(it) == leader).unwrap();
    let mut taken = BTreeSet::new();
    let mut take = async |server: &Server<Jobs>| {
        for _ in 0..15 {
            let job = patient(server).submit(None).await.unwrap().unwrap();
            assert!(taken.insert(job), "job {job} was handed out twice");
        }
    };
    let added = patient(&servers[first]).submit_all((0..200).map(Some));
    assert!(added.all(async |it| it.is_ok()).await);
    take(&servers[first]).await;
    sleep(COMPARED).await;

    for server in &servers {
        _ = admin.transfer(id(server)).await;
        take(server).await;
        find_difference(&admin).await;
    }

    // The state that serves outlasts a restart, and no other one takes its place meanwhile.
    let (number, other) = (first as u64 + 1, (first + 1) % 3);
    servers[first].shutdown().await.unwrap();
    sleep(COMPARED).await;
    assert_says(servers[other].client().submit(None).await, "state differs");
    servers[first] = start(number, cluster.node(number)).await.unwrap();
    take(&servers[other]).await;

    // A replay cannot rebuild it.
    find_difference(&admin).await;
    cluster.crash(number).await;
    servers[first] = start(number, cluster.node(number)).await.unwrap();
    let end = tokio::time::timeout(PATIENCE, servers[first].stopped()).await;
    assert_says(end.unwrap(), "the replay has led to another state");
}

#[tokio::test(start_paused = true)]
async fn of_two_replicas_beside_a_witness_the_leader_serves() {
    let (_cluster, admin, servers) = shops(["lb", "kg", ""], |k, it| it.witness(k == 3)).await;
    find_difference(&admin).await;
    assert_eq!(serving(&servers).await, [true, false, true]);
    assert_eq!(patient(&servers[1]).submit(()).await.unwrap(), "2 lb");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_missed_a_tie_answers_nothing_until_it_has_ended_the_tie() {
    for (third, after) in [
        ("kg", [false, true, true]),
        ("lb", [true, false, true]),
        ("oz", [true, false, false]),
    ] {
        let (cluster, admin, servers) = shops(["lb", "kg", third], |_, it| it).await;
        cluster.isolate(3);
        find_difference(&admin).await;
        assert_eq!(serving(&servers[..2]).await, [true, false]);

        cluster.reconnect(3);
        sleep(Duration::from_secs(10)).await;
        eventually(async || serving(&servers).await == after).await;
        let expected = if third == "kg" { "1 kg" } else { "1 lb" };
        for server in &servers {
            assert_eq!(patient(server).query(&()).await.unwrap(), expected);
        }
    }
}

/// The next release of [`Shop`].
#[derive(Default, Serialize, Deserialize)]
struct LaterShop<const VERSION: u32> {
    unit: String,
    count: u64,
    #[serde(default)]
    note: Option<String>,
}

impl<const VERSION: u32> Replicated for LaterShop<VERSION> {
    type Command = ();
    type Response = String;
    type Query = ();
    type Answer = String;

    const VERSION: u32 = VERSION;

    fn apply(&mut self, (): ()) -> String {
        self.count += 1;
        self.query(&())
    }

    fn query(&self, (): &()) -> String {
        format!("{} {}", self.count, self.unit)
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollout_that_adds_a_field_to_a_state_in_memory_isolates_no_node() {
    roll_out::<0>().await;
    roll_out::<1>().await;
}

async fn roll_out<const VERSION: u32>() {
    let (cluster, admin, earlier) = shops([""; 3], |_, it| it).await;
    let mut later = Vec::new();
    for (k, server) in (1..).zip(&earlier) {
        server.shutdown().await.unwrap();
        let state = LaterShop::<VERSION>::default();
        later.push(cluster.node(k).start(state).await.unwrap());
        patient(&later[0]).submit(()).await.unwrap();
        let outcome = admin.verify().await;
        assert!(!matches!(outcome, Err(AdminError::Diverged(_))));
        all_ready(&later).await;
        all_ready(&earlier[k as usize..]).await;
    }
    assert_eq!(admin.verify().await.unwrap().majority.len(), 3);
}

/// A release of [`Shop`] whose upgrade gives each unit one spelling.
#[derive(Serialize, Deserialize)]
struct LowerShop(Shop);

impl Replicated for LowerShop {
    type Command = ();
    type Response = String;
    type Query = ();
    type Answer = String;

    const VERSION: u32 = 1;

    fn apply(&mut self, (): ()) -> String {
        self.0.apply(())
    }

    fn upgrade(&mut self, _: &mut Context<Self>) {
        self.0.unit.make_ascii_lowercase();
    }

    fn query(&self, (): &()) -> String {
        self.0.query(&())
    }
}

#[tokio::test(start_paused = true)]
async fn the_state_that_has_served_wins_although_an_upgrade_lets_the_others_agree() {
    let (cluster, admin, earlier) = shops(["lb", "kg", "KG"], |_, it| it).await;
    find_difference(&admin).await;
    let (log, mut later) = (Log::default(), Vec::new());
    for (k, server) in (1..).zip(&earlier) {
        server.shutdown().await.unwrap();
        let node = log.of(cluster.node(k), k);
        later.push(node.start(LowerShop(shop(""))).await.unwrap());
    }
    all_ready(&later).await;
    for server in &later {
        let answer = patient(server).query_at(&(), ReadLevel::Stale).await;
        assert_eq!(answer.unwrap(), "1 lb");
    }
    let has_copied = |node| log.has(&[node, "has replaced its state by that of node"]);
    assert_eq!(["1: ", "2: ", "3: "].map(has_copied), [false, true, true]);
}

/// A release of [`Jobs`] that takes the least job from its version on, if it `IS_CORRECTED`.
#[derive(Default, Serialize, Deserialize)]
struct LaterJobs<const IS_CORRECTED: bool>(Jobs);

impl<const IS_CORRECTED: bool> Replicated for LaterJobs<IS_CORRECTED> {
    type Command = Option<u64>;
    type Response = Option<u64>;
    type Query = ();
    type Answer = ();

    const VERSION: u32 = 1;

    fn apply_with(&mut self, new: Option<u64>, cx: &mut Context<Self>) -> Option<u64> {
        if new.is_some() || !IS_CORRECTED || cx.version() < 1 {
            return self.0.apply(new);
        }
        let least = *self.0.0.keys().min()?;
        self.0.0.remove(&least);
        Some(least)
    }

    fn query(&self, (): &()) {}
}

/// Three replicas of [`Jobs`] that all differ, and the jobs that their clients have got.
struct Queue {
    cluster: MemoryCluster,
    admin: Admin,
    log: Log,
    taken: BTreeSet<u64>,
}

impl Queue {
    /// Lets the replicas differ, and gives the nodes the next release in this order.
    async fn roll_out<const IS_CORRECTED: bool>(
        order: [u64; 3],
    ) -> (Self, Vec<Server<LaterJobs<IS_CORRECTED>>>) {
        let cluster = MemoryCluster::new(3);
        let earlier = cluster.start(|_, node| node.start(Jobs::default())).await;
        let earlier = earlier.unwrap();
        all_ready(&earlier).await;
        let mut queue = Self {
            admin: cluster.client().build_admin().unwrap(),
            cluster,
            log: Log::default(),
            taken: BTreeSet::new(),
        };
        queue.admin.transfer(id(&earlier[0])).await.unwrap();
        let added = patient(&earlier[0]).submit_all((0..300).map(Some));
        assert!(added.all(async |it| it.is_ok()).await);
        queue.take(&earlier[0]).await;
        find_difference(&queue.admin).await;

        let mut later = Vec::new();
        for k in order {
            assert_eq!(queue.copies(), 0, "the old effect lasts until the upgrade");
            earlier[k as usize - 1].shutdown().await.unwrap();
            let node = queue.log.of(queue.cluster.node(k), k);
            later.push(node.start(LaterJobs::default()).await.unwrap());
            if later.len() < 3 {
                queue.take(&later[0]).await;
            }
            sleep(COMPARED).await;
        }
        all_ready(&later).await;
        assert_eq!(queue.copies(), 2, "{}", queue.log.text());
        (queue, later)
    }

    async fn take<S: Replicated<Command = Option<u64>, Response = Option<u64>>>(
        &mut self,
        server: &Server<S>,
    ) {
        for _ in 0..15 {
            let job = patient(server).submit(None).await.unwrap().unwrap();
            assert!(self.taken.insert(job), "job {job} was handed out twice");
        }
    }

    fn copies(&self) -> usize {
        self.log.text().matches("has replaced its state").count()
    }
}

#[tokio::test(start_paused = true)]
async fn a_corrected_release_heals_all_replicas_and_hands_out_no_job_twice() {
    for order in [[1, 2, 3], [3, 2, 1]] {
        let (mut queue, later) = Queue::roll_out::<true>(order).await;
        for server in &later {
            queue.take(server).await;
        }
        assert_eq!(queue.admin.verify().await.unwrap().majority.len(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_release_that_keeps_the_mistake_gives_each_node_only_one_copy() {
    let (mut queue, later) = Queue::roll_out::<false>([1, 2, 3]).await;
    queue.take(&later[0]).await;
    find_difference(&queue.admin).await;
    sleep(Duration::from_secs(120)).await;
    assert_eq!(queue.copies(), 2);
    assert_eq!(serving(&later).await.iter().filter(|it| **it).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_lost_its_database_takes_only_the_state_that_serves() {
    let (cluster, root) = (MemoryCluster::new(3), tempfile::tempdir().unwrap());
    let path = |k: u64| root.path().join(k.to_string());
    let start = async |k| {
        eventually(async || Tables::<Dice>::open(path(k)).is_ok()).await;
        let node = cluster.node(k).verify_every(None);
        let node = node.node(|it| it.snapshot_every_entries(10));
        node.start_durable(Tables::<Dice>::open(path(k)).unwrap())
            .await
    };
    let mut servers = cluster.start(|k, _| start(k)).await.unwrap();
    all_ready(&servers).await;
    let admin = cluster.client().build_admin().unwrap();
    admin.transfer(id(&servers[0])).await.unwrap();
    for key in 0..30 {
        patient(&servers[0]).submit(key).await.unwrap().unwrap();
    }
    wait_for(servers[2].node(), |it| it.snapshot.0 > 0).await;
    servers[2].shutdown().await.unwrap();
    find_difference(&admin).await;
    let serves = patient(&servers[0]).query(&0).await.unwrap();

    servers[0].shutdown().await.unwrap();
    std::fs::remove_dir_all(path(3)).unwrap();
    servers[2] = start(3).await.unwrap();
    sleep(Duration::from_secs(5)).await;
    assert_says(
        servers[2].ready(COMPARED).await,
        "waits for the state of a peer",
    );
    servers[0] = start(1).await.unwrap();
    servers[2].ready(PATIENCE).await.unwrap();
    assert_eq!(patient(&servers[2]).query(&0).await.unwrap(), serves);
}

/// Tables in which each node stores other numbers.
struct Dice;

const THROWS: Table<u64, u64> = Table::new("throws");

impl OnTables for Dice {
    type Command = u64;
    type Response = ();
    type Error = String;
    type Query = u64;
    type Answer = Option<u64>;

    const TABLES: Schema = &[&THROWS];

    fn apply(tx: &mut Transaction, key: u64, _: &mut Context<Tables<Self>>) -> Result<(), String> {
        Ok(THROWS.insert(tx, &key, &RandomState::new().hash_one(key))?)
    }

    fn query(view: &View, key: &u64) -> Result<Option<u64>, tables::Error> {
        THROWS.get(view, key)
    }
}

fn beside_a_witness(cluster: &MemoryCluster, k: u64) -> ServerBuilder {
    cluster.node(k).witness(k == 3)
}

/// Returns two replicas with about 1,000 jobs, of which the first serves, and a witness.
async fn tied_jobs(cluster: &MemoryCluster) -> Vec<Server<Jobs>> {
    let start = |k, _| beside_a_witness(cluster, k).start(Jobs::default());
    let servers = cluster.start(start).await.unwrap();
    all_ready(&servers).await;
    let admin = cluster.client().build_admin().unwrap();
    admin.transfer(id(&servers[0])).await.unwrap();
    let client = patient(&servers[0]);
    let jobs = (0..1000).map(Some).chain([None; 15]);
    assert!(client.submit_all(jobs).all(async |it| it.is_ok()).await);
    find_difference(&admin).await;
    servers
}

#[tokio::test(start_paused = true)]
async fn the_state_that_serves_outlasts_a_comparison_of_itself_alone() {
    let cluster = MemoryCluster::new(3);
    let servers = tied_jobs(&cluster).await;
    servers[1].shutdown().await.unwrap();
    patient(&servers[0]).submit(None).await.unwrap();
    let admin = cluster.client().build_admin().unwrap();
    admin.verify().await.unwrap_err();
    servers[0].shutdown().await.unwrap();

    let server = beside_a_witness(&cluster, 1).start(Jobs::default()).await;
    patient(&server.unwrap()).submit(None).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_state_that_serves_outlasts_a_shutdown_under_load() {
    let cluster = MemoryCluster::new(3);
    let servers = tied_jobs(&cluster).await;
    let mut taken = BTreeSet::new();
    let mut take = async |server: &Server<Jobs>| {
        let client = server.client();
        while let Ok(Some(job)) = client.submit(None).await {
            assert!(taken.insert(job), "job {job} was handed out twice");
        }
        taken.len()
    };
    let (stopped, before) = tokio::join!(servers[0].shutdown(), take(&servers[0]));
    stopped.unwrap();

    let server = beside_a_witness(&cluster, 1).start(Jobs::default()).await;
    let server = server.unwrap();
    server.ready(PATIENCE).await.unwrap();
    assert!(take(&server).await > before);
}

/// A state that differs between the nodes, and whose commands set a lease.
#[derive(Serialize, Deserialize)]
struct Leased(u64);

impl Replicated for Leased {
    type Command = ();
    type Response = ();
    type Query = ();
    type Answer = ();

    fn apply_with(&mut self, (): (), cx: &mut Context<Self>) {
        cx.set_lease("lease", Duration::from_secs(60), &());
    }

    fn query(&self, (): &()) {}
}

#[tokio::test(start_paused = true)]
async fn leases_and_the_log_stand_still_while_no_node_serves() {
    let cluster = MemoryCluster::new(3);
    let start = |k, node: ServerBuilder| node.start(Leased(k));
    let servers = cluster.start(start).await.unwrap();
    all_ready(&servers).await;
    let admin = cluster.client().build_admin().unwrap();
    admin.transfer(id(&servers[0])).await.unwrap();
    patient(&servers[0]).submit(()).await.unwrap();
    find_difference(&admin).await;

    servers[0].shutdown().await.unwrap();
    let last = async || servers[1].node().status().await.unwrap().last.0;
    let before = last().await;
    sleep(Duration::from_secs(60)).await;
    // The leases would have ticked 300 times.
    assert!(last().await < before + 30);
}
