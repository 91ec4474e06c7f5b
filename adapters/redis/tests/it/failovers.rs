//! Sentinel and Cluster.

use std::ops::Range;
use std::time::Duration;

use futures::future::join_all;
use futures::stream::{BoxStream, StreamExt as _};
use synod_limit::Quota;
use synod_limit::distributed::{Distributed, Outage};
use synod_lock::protocol::{Operation, Owner, Waiting};
use synod_lock::{BestEffort, Held, Locks, Mode};
use synod_redis::RedisLimits;
use synod_testkit::process::Signal;
use tokio::net::TcpSocket;
use tokio::time::timeout;

use crate::limits::limiter;
use crate::managed::quarantine;
use crate::process::{Redis, Service};
use crate::support::{
    Direct, LONG, acquire, assert_says, backend, blocks, end_quarantine, open, owner, request,
    strict, until,
};

/// Starts a Sentinel that always names `server`. Without its password, it finds no other Sentinel.
async fn stale_sentinel(server: &Redis) -> Redis {
    let monitor = format!("sentinel monitor main 127.0.0.1 {} 9", server.port);
    Redis::configured(&format!("requirepass other\n{monitor}")).await
}

/// A holder and a waiter of the lock `job`, and a limiter whose clients have each used one unit.
struct Users {
    holder: Locks<BestEffort>,
    held: Held<BestEffort>,
    waiter: tokio::task::JoinHandle<Result<Held<BestEffort>, synod_lock::Error>>,
    limiter: Distributed,
    server: Direct,
    wakeups: BoxStream<'static, Owner>,
}

impl Users {
    const CLIENTS: [&str; 6] = ["ada", "bob", "eve", "joe", "a}{b", "ö"];

    async fn start(url: &str) -> Self {
        end_quarantine(url).await;
        let [first, second] = [(); 2].map(|()| open(backend(url, LONG)));
        let held = first.acquire("job", LONG).await.unwrap();
        let waiter = tokio::spawn(second.acquire("job", LONG).into_future());
        until(async || first.status("job").await.unwrap().len() == 2).await;
        assert_eq!(first.names("", 9).await.unwrap().join(","), "job");
        let quota = Quota::token_bucket(1_000, Duration::from_hours(1_000));
        let limiter = limiter(RedisLimits::from_url(url).unwrap(), quota, Outage::Refuse);
        for client in Self::CLIENTS {
            assert_eq!(limiter.check(client).await.unwrap().remaining, 999);
        }
        let server = Direct::new(url);
        let wakeups = server.0.wakeups(owner(1, 0).client);
        let mut users = Self {
            holder: first,
            held,
            waiter,
            limiter,
            server,
            wakeups,
        };
        users.await_wakeup(0..1 << 32).await;
        users
    }

    /// Breaks the waits of owners with these serial numbers, until one of them is woken.
    async fn await_wakeup(&mut self, serials: Range<u64>) {
        let mut unused = serials.clone();
        until(async || {
            let owner = owner(1, unused.next().unwrap());
            let ask = |operation| self.server.ask(owner, operation);
            ask(acquire(Mode::Exclusive, Waiting::InQueue)).await;
            ask(Operation::Break("test".into())).await;
            let woken = timeout(Duration::from_millis(50), self.wakeups.next()).await;
            woken.is_ok_and(|woken| serials.contains(&woken.unwrap().serial))
        })
        .await;
    }

    /// Checks that all have followed a failover.
    async fn finish(mut self, url: &str) {
        quarantine(&self.server).await;
        end_quarantine(url).await;
        self.await_wakeup(1 << 32..u64::MAX).await;
        until(async || self.holder.status("job").await.is_ok()).await;
        assert!(!self.waiter.is_finished());
        let token = self.held.fence().token();
        self.held.release().await.unwrap();
        assert!(self.waiter.await.unwrap().unwrap().fence().token() > token);
        for client in Self::CLIENTS {
            until(async || self.limiter.check(client).await.is_ok()).await;
            // One unit before the failover, and two after it.
            assert!(self.limiter.check(client).await.unwrap().remaining <= 997);
        }
    }
}

pub(crate) async fn holders_waiters_and_limiters_follow_a_sentinel() {
    let service = Service::start().await;
    let hung = Redis::start().await;
    hung.signal(Signal::STOP);
    // Three of five votes are sound. The others hang, or later name a dead server.
    let stale = stale_sentinel(&service.primary).await;
    let sound = &service.sentinel;
    let url = service.url_with(&[&stale, &hung, sound, sound]);
    // Locks obey a majority. For limiters, votes for a replica do not count.
    let early = stale_sentinel(&service.replica).await;
    let minority = service.url_with(&[&early, &early]);
    Direct::new(&minority).refuses("is a replica").await;
    let limits = RedisLimits::from_url(&minority).unwrap();
    let limiter = limiter(limits, Quota::per_second(1), Outage::Refuse);
    limiter.check("kim").await.unwrap();
    for (right, wrong, expected) in [
        ("/main", "/mian", "monitors \"mian\""),
        ("other", "x", "sentinel_password"),
        ("?sentinel_password=other", "", "sentinel_password"),
        ("secret", "x", "the user and the password"),
    ] {
        let server = Direct::new(&service.url().replace(right, wrong));
        server.refuses(expected).await;
    }
    let users = Users::start(&url).await;
    service.primary.sync(&service.replica).await;
    service.kill_primary();
    users.finish(&url).await;
}

pub(crate) async fn restarts_of_replicas_and_sentinels_end_no_lock() {
    let mut service = Service::start().await;
    let mut others = join_all([(); 2].map(|()| stale_sentinel(&service.primary))).await;
    let url = service.url_with(&[&others[0], &others[1]]);
    let users = Users::start(&url).await;
    let other_lock = async || {
        // This call checks the server at once.
        end_quarantine(&url).await;
        let held = users.holder.acquire("other", LONG).await.unwrap();
        held.release().await.unwrap();
        users.limiter.check("kim").await.unwrap();
    };

    service.replica.signal(Signal::KILL);
    service.primary.shows("connected_slaves:0").await;
    other_lock().await;
    service.replica.restart().await;
    service.primary.shows("state=online").await;

    others.iter().for_each(|it| it.signal(Signal::KILL));
    strict(&url).refuses("a majority").await;
    other_lock().await;
    for sentinel in others.iter_mut().chain([&mut service.sentinel]) {
        sentinel.restart().await;
        other_lock().await;
    }
    assert!(users.held.remaining().is_ok() && !users.waiter.is_finished());
}

/// The replica and the Sentinels may be beyond a partition, also if their connections are closed.
pub(crate) async fn without_its_sentinels_a_primary_needs_a_replica() {
    let mut service = Service::start().await;
    let stale = stale_sentinel(&service.primary).await;
    let url = service.url_with(&[&stale, &service.sentinel]);
    end_quarantine(&url).await;
    service.sentinel.signal(Signal::KILL);
    service.replica.signal(Signal::KILL);
    service.primary.shows("connected_slaves:0").await;

    let server = Direct::new(&url);
    until(async || server.take(owner(1, 0)).await.is_err()).await;
    server.refuses("restore a majority of its Sentinels").await;
    service.sentinel.restart().await;
    until(async || server.take(owner(1, 0)).await.is_ok()).await;
}

pub(crate) async fn clients_leave_an_old_primary_that_accepts_writes() {
    let service = Service::start().await;
    end_quarantine(&service.url()).await;
    let stale = stale_sentinel(&service.primary).await;
    service.replica.run("ACL SETUSER default -role");
    let server = Direct::new(&service.url_with(&[&stale, &service.sentinel]));
    let behind = strict(&service.url_with(&[&stale, &stale]));
    let rested = Direct::new(&service.url());
    rested.ask(owner(1, 0), Operation::Inspect).await;
    let token = server.grant(owner(1, 0)).await;
    service.sentinel.run("CLIENT KILL TYPE normal");
    // The Sentinel can neither demote it nor disconnect its clients.
    let forbid = "ACL SETUSER default -replicaof -slaveof -client|kill";
    service.primary.run(forbid);
    service.sentinel.run("SENTINEL FAILOVER main");
    until(async || server.take(owner(1, 0)).await.is_err()).await;
    quarantine(&server).await;

    // A primary needs no replica while a majority names it, but their answers expire.
    service.primary.shows("connected_slaves:0").await;
    behind.renew(token, LONG).await;
    stale.signal(Signal::STOP);
    tokio::time::sleep(Duration::from_secs(3)).await;
    behind.refuses("a majority").await;
    // After a rest, the first request waits for the Sentinels, unless they take too long.
    let began = std::time::Instant::now();
    let first = rested.take(owner(1, 0)).await;
    let is_late = began.elapsed() >= Duration::from_millis(500);
    assert!(
        is_late || format!("{first:?}").contains("in quarantine"),
        "{first:?}"
    );
}

pub(crate) async fn a_failover_ends_the_wait_for_a_stopped_primary() {
    let service = Service::start().await;
    end_quarantine(&service.url()).await;
    let [connected, connecting] = [(); 2].map(|()| Direct::new(&service.url()));
    connected.take(owner(1, 0)).await.unwrap();
    service.primary.signal(Signal::STOP);
    let requests = join_all([&connected, &connecting].map(|server| server.take(owner(1, 0))));
    for (result, was_sent) in requests.await.into_iter().zip([true, false]) {
        assert_eq!(result.unwrap_err().may_have_effect(), was_sent);
    }
    service.suspect_primary();
    quarantine(&connected).await;
    quarantine(&connecting).await;
}

pub(crate) async fn holders_waiters_and_limiters_follow_a_cluster() {
    let conf = "cluster-enabled yes\ncluster-port BUS\nrepl-diskless-sync-delay 0\n\
                cluster-node-timeout 600000\nrequirepass secret\nmasterauth secret";
    let nodes = join_all([(); 3].map(|()| Redis::configured(conf))).await;
    let [source, other, replica] = &nodes[..] else {
        unreachable!()
    };
    let id = |redis: &Redis| redis.query::<String>("CLUSTER MYID");
    let slot: u16 = source.query("CLUSTER KEYSLOT synod:");
    let mut halves = ["0 8191", "8192 16383"];
    halves.rotate_left(usize::from(slot / 8192));
    for (epoch, node) in [(1, source), (2, other)] {
        node.run(&format!("CLUSTER SET-CONFIG-EPOCH {epoch}"));
        node.run(&format!("CLUSTER ADDSLOTSRANGE {}", halves[epoch - 1]));
    }
    for (one, another) in [(source, other), (source, replica), (other, replica)] {
        let (_, bus): (String, u16) = another.query("CONFIG GET cluster-port");
        one.run(&format!("CLUSTER MEET 127.0.0.1 {} {bus}", another.port));
    }
    for node in &nodes {
        until(async || node.query::<String>("CLUSTER INFO").contains("state:ok")).await;
    }
    replica.run(&format!("CLUSTER REPLICATE {}", id(other)));
    let hosts = format!("127.0.0.1:{},127.0.0.1:{}", source.port, other.port);
    let url = format!("redis+cluster://:secret@{hosts}");
    // A dead node costs no request, although its address is the first in order.
    let dead = TcpSocket::new_v4().unwrap();
    dead.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let hosts = format!("{},localhost:{}", dead.local_addr().unwrap(), other.port);
    for node in [source, other] {
        node.run("ACL SETUSER mapless on >secret ~* +@all -cluster");
    }
    end_quarantine(&format!("redis+cluster://mapless:secret@{hosts}")).await;
    let plain = source.url().replace("//", "//:secret@");
    Direct::new(&plain).refuses("hash tag").await;
    let users = Users::start(&url).await;

    // While the slot of a client migrates, the source sends its new keys to the target.
    let client_in = |half| {
        let mut clients = (0..).map(|number| format!("new{number}"));
        let slot = |client: &String| source.query::<u16>(&format!("CLUSTER KEYSLOT api:{client}"));
        clients.find(|client| slot(client) / 8192 == half).unwrap()
    };
    let client = client_in(slot / 8192);
    for slot in [source.query(&format!("CLUSTER KEYSLOT api:{client}")), slot] {
        other.run(&format!("CLUSTER SETSLOT {slot} IMPORTING {}", id(source)));
        source.run(&format!("CLUSTER SETSLOT {slot} MIGRATING {}", id(other)));
    }
    users.limiter.check(&client).await.unwrap();
    let keys: Vec<String> = source.query(&format!("CLUSTER GETKEYSINSLOT {slot} 99"));
    let migrate = format!(
        "MIGRATE 127.0.0.1 {} '' 0 60000 AUTH secret KEYS",
        other.port
    );
    source.run(&format!("{migrate} {}", keys.join(" ")));
    for node in [other, source] {
        node.run(&format!("CLUSTER SETSLOT {slot} NODE {}", id(other)));
    }
    quarantine(&Direct::new(&url)).await;
    end_quarantine(&url).await;

    // The replica takes over the slots that it knows to be its primary's.
    let owns = |line: &str| {
        line.split(' ')
            .skip(8)
            .any(|range| range == slot.to_string())
    };
    until(async || replica.query::<String>("CLUSTER NODES").lines().any(owns)).await;
    other.sync(replica).await;
    // Only the map of the slots shows this client another node.
    let lonely = Direct::new(&format!("redis+cluster://:secret@127.0.0.1:{}", other.port));
    lonely.ask(owner(1, 0), Operation::Inspect).await;
    // This one has a plain URL, and is never redirected.
    let plain = RedisLimits::from_url(&other.url().replace("//", "//:secret@"));
    let plain = limiter(plain.unwrap(), Quota::per_second(1_000), Outage::Refuse);
    let client = client_in(1 - slot / 8192);
    for _ in 0..2 {
        plain.check(&client).await.unwrap();
    }
    other.signal(Signal::KILL);
    replica.run("CLUSTER FAILOVER TAKEOVER");
    quarantine(&lonely).await;
    until(async || plain.check(&client).await.is_ok()).await;
    users.finish(&url).await;
}

/// Starts a Cluster with a primary for each range of slots. The first primary has the locks, and
/// the last node is its replica. The user `app` has the ACL of the README, and `blind` lacks
/// `CLUSTER INFO`.
async fn cluster(ranges: &[&str]) -> Vec<Redis> {
    let acl = blocks("acl")[0].trim();
    let conf = format!(
        "cluster-enabled yes\ncluster-port BUS\nrepl-diskless-sync-delay 0\n\
         cluster-node-timeout 600000\nuser app on >secret {acl}\n\
         user blind on >secret {acl} -cluster|info"
    );
    let nodes = join_all((0..=ranges.len()).map(|_| Redis::configured(&conf))).await;
    for (node, range) in nodes.iter().zip(ranges) {
        node.run(&format!("CLUSTER ADDSLOTSRANGE {range}"));
    }
    for (index, node) in nodes.iter().enumerate() {
        let (_, bus): (String, u16) = node.query("CONFIG GET cluster-port");
        for earlier in &nodes[..index] {
            earlier.run(&format!("CLUSTER MEET 127.0.0.1 {} {bus}", node.port));
        }
    }
    for node in &nodes {
        until(async || node.query::<String>("CLUSTER INFO").contains("state:ok")).await;
    }
    let id: String = nodes[0].query("CLUSTER MYID");
    nodes[ranges.len()].run(&format!("CLUSTER REPLICATE {id}"));
    nodes[0].shows("state=online").await;
    nodes
}

fn cluster_url(user: &str, node: &Redis) -> String {
    format!("redis+cluster://{user}:secret@127.0.0.1:{}", node.port)
}

/// Stops the replica, and waits until its primary has missed it for longer than `MAX_LAG`.
async fn silence(primary: &Redis, replica: &Redis) {
    replica.signal(Signal::STOP);
    let lag = |info: String| {
        let (_, rest) = info.split_once(",lag=")?;
        rest.split([',', '\r']).next()?.parse::<u32>().ok()
    };
    until(async || lag(primary.query("INFO replication")) > Some(3)).await;
}

pub(crate) async fn the_cut_off_primary_of_a_single_shard_stops() {
    let nodes = cluster(&["0 16383"]).await;
    let (primary, replica) = (&nodes[0], &nodes[1]);
    let url = cluster_url("app", primary);
    end_quarantine(&url).await;
    let servers = ["app", "blind"].map(|user| Direct::new(&cluster_url(user, primary)));
    let token = servers[0].grant(owner(1, 0)).await;
    servers[1].renew(token, LONG).await;

    silence(primary, replica).await;
    assert!(primary.query::<String>("CLUSTER INFO").contains("state:ok"));
    let renewal = request("job", owner(1, 0), Operation::Renew { token, ttl: LONG });
    for server in &servers {
        assert_says(server.0.execute(&renewal).await, "hears 0 of its 1");
        server.refuses("HDEL {synod:}server replicas").await;
    }
    replica.signal(Signal::CONT);
    until(async || servers[0].0.execute(&renewal).await.is_ok()).await;

    // A planned failover keeps the lease, and so does the loss of the only replica.
    replica.run("CLUSTER FAILOVER");
    replica.shows("state=online").await;
    let url = cluster_url("app", replica);
    let successor = Direct::new(&url);
    successor.renew(token, LONG).await;
    primary.signal(Signal::KILL);
    replica.shows("connected_slaves:0").await;
    end_quarantine(&url).await;
    successor.renew(token, LONG).await;
}

pub(crate) async fn a_primary_among_several_shards_needs_no_replica() {
    let nodes = cluster(&["1 16383", "0 0"]).await;
    let urls = ["app", "blind"].map(|user| cluster_url(user, &nodes[0]));
    end_quarantine(&urls[0]).await;
    let servers = urls.each_ref().map(|url| Direct::new(url));
    let token = servers[0].grant(owner(1, 0)).await;
    silence(&nodes[0], &nodes[2]).await;
    for (url, server) in urls.iter().zip(&servers) {
        // This call checks the server at once.
        end_quarantine(url).await;
        server.renew(token, LONG).await;
    }

    // After a scale-in to one shard, the clients that were running need the replica.
    let id: String = nodes[0].query("CLUSTER MYID");
    nodes[1].run("CONFIG SET cluster-allow-replica-migration no");
    // With the greater epoch, a late message of the other primary cannot take the slot back.
    nodes[0].run("CLUSTER BUMPEPOCH");
    for node in [&nodes[1], &nodes[0]] {
        node.run(&format!("CLUSTER SETSLOT 0 NODE {id}"));
    }
    for server in &servers {
        until(async || server.take(owner(2, 0)).await.is_err()).await;
        server.refuses("hears 0 of its 1").await;
    }
}
