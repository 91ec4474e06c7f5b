//! The link that all commands to a server share.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use futures::{FutureExt as _, StreamExt as _};
use synod_limit::Quota;
use synod_limit::distributed::Outage;
use synod_lock::Locks;
use synod_redis::driver::Reconnecting;
use synod_redis::{CommandError, Connection as _, RedisLimits, RedisLocks};
use synod_testkit::process::Signal;
use synod_testkit::trials::block_on;

use crate::limits::limiter;
use crate::process::{Redis, Service};
use crate::support::{assert_says, end_quarantine, existing, open, until};

fn connect(url: &str) -> Reconnecting {
    Reconnecting::from_url(url).unwrap()
}

/// Returns the number of connections so far, with the one that asks.
fn accepted(redis: &Redis) -> u128 {
    let stats: redis::InfoDict = redis.query("INFO stats");
    stats.get("total_connections_received").unwrap()
}

pub(crate) async fn dropped_commands_keep_the_link() {
    let redis = Redis::start().await;
    let connection = connect(&redis.url());
    let began = Instant::now();
    for _ in 0..50 {
        assert!(connection.command(&["ECHO", "a"]).now_or_never().is_none());
        assert_eq!(connection.command(&["ECHO", "b"]).await.unwrap(), b"b");
    }
    // A stall of this process looks like a silent server.
    assert!(accepted(&redis) <= 2 + began.elapsed().as_millis() / 2_000);

    // The connections of locks end with them, although a clone lives.
    let locks = Locks::start(RedisLocks::new(connection.clone()));
    locks.unwrap().status("job").await.unwrap();
    redis.shows("connected_clients:2\r").await;
}

pub(crate) async fn clones_share_a_link_in_each_runtime_and_ask_for_the_password() {
    static PASSWORD: Mutex<Result<&str, &str>> = Mutex::new(Err("sealed"));
    let redis = Redis::configured("user app on >first +@all &*").await;
    let connection = connect(&redis.url().replace("//", "//app@"))
        .password(async || PASSWORD.lock().unwrap().map(str::to_owned));
    let ping = async || connection.clone().command(&["PING"]).await;
    assert_says(ping().await, "sealed");
    for password in ["first", "second"] {
        redis.run(&format!("ACL SETUSER app resetpass >{password}"));
        redis.run("CLIENT KILL USER app");
        until(async || matches!(ping().await, Err(CommandError::NotSent(_)))).await;
        *PASSWORD.lock().unwrap() = Ok(password);
        until(async || ping().await.is_ok()).await;
        connection.subscribe("news").await.unwrap();
    }

    let rename = connection.command(&["CLIENT", "SETNAME", "a"]);
    rename.await.unwrap();
    // A subscription that fails leaves the link alone, also after the longest pause.
    *PASSWORD.lock().unwrap() = Ok("expired");
    let refused = connection.subscribe("news").await;
    assert!(matches!(refused, Err(CommandError::NotSent(_))));
    *PASSWORD.lock().unwrap() = Ok("second");
    tokio::time::sleep(Duration::from_millis(500)).await;

    let name = async move || connection.clone().command(&["CLIENT", "GETNAME"]).await;
    assert_eq!(name().await.unwrap(), b"a");
    // This runtime is blocked while the other one works.
    let elsewhere = std::thread::spawn(move || block_on(name())).join();
    assert_eq!(elsewhere.unwrap().unwrap(), b"");
}

pub(crate) async fn a_link_that_was_closed_while_idle_costs_no_command() {
    let redis = Redis::start().await;
    let connection = connect(&redis.url());
    connection.command(&["ECHO", "a"]).await.unwrap();
    redis.run("CLIENT KILL TYPE normal");
    tokio::time::sleep(Duration::from_millis(20)).await;
    // The runtime delivers the end of the first connection while this one is served.
    connect(&redis.url()).command(&["ECHO", "b"]).await.unwrap();
    assert_eq!(connection.command(&["ECHO", "c"]).await.unwrap(), b"c");
}

pub(crate) async fn a_silent_link_or_subscription_ends() {
    let redis = Redis::start().await;
    let connection = connect(&redis.url());
    let unanswered = connection.command(&["CLIENT", "REPLY", "OFF"]);
    assert_says(unanswered.await, "silent");
    until(async || connection.command(&["ECHO", "b"]).await.is_ok()).await;

    let listener = existing(redis.client()).await;
    let mut messages = listener.subscribe("news").await.unwrap().unwrap();
    redis.signal(Signal::STOP);
    assert_eq!(messages.next().await, None);
}

pub(crate) async fn only_a_client_that_holds_or_waits_sends_probes() {
    let service = Service::start().await;
    let url = service.url();
    end_quarantine(&url).await;
    let direct = service.primary.url().replace("//", "//:secret@");
    let own = existing(redis::Client::open(direct).unwrap()).await;
    let clients = [
        open(RedisLocks::new(connect(&url))),
        open(RedisLocks::new(own)),
    ];
    let limits = RedisLimits::from_url(&url).unwrap();
    let limiter = limiter(limits, Quota::per_second(9), Outage::Refuse);
    limiter.check("ada").await.unwrap();
    // Returns the lines of this test's clients, without the connection that asks.
    let connections = |redis: &Redis| {
        let list: String = redis.query("CLIENT LIST");
        let others = ["name=sentinel", "flags=S", "cmd=client|list"];
        let own = list
            .lines()
            .filter(|line| !others.iter().any(|it| line.contains(it)));
        Vec::from_iter(own.map(str::to_owned))
    };

    let ttl = Duration::from_secs(30);
    let first = clients[0].acquire("a", ttl).await.unwrap();
    let second = clients[1].acquire("b", ttl).await.unwrap();
    let is_probed = |line: &&String| line.contains("sub=1") && line.contains("cmd=ping");
    until(async || {
        connections(&service.primary)
            .iter()
            .filter(is_probed)
            .count()
            == 2
    })
    .await;

    drop((first, second));
    let is_busy = |line: &String| {
        ["idle=0 ", "idle=1 ", "idle=2 "]
            .iter()
            .any(|it| line.contains(it))
    };
    for redis in [&service.primary, &service.sentinel] {
        until(async || !connections(redis).iter().any(is_busy)).await;
        assert_ne!(connections(redis).len(), 0);
    }
}

pub(crate) async fn a_wrong_password_or_a_replica_costs_few_connections() {
    let primary = Redis::start().await;
    let redis = Redis::configured(&format!("replicaof 127.0.0.1 {}", primary.port)).await;
    for (login, pause) in [("//", 2_000), ("//app:wrong@", 50)] {
        let connection = connect(&redis.url().replace("//", login));
        let before = accepted(&redis);
        let began = Instant::now();
        for _ in 0..200 {
            connection.command(&["SET", "a", "b"]).await.unwrap_err();
        }
        assert!(accepted(&redis) - before <= 2 + began.elapsed().as_millis() / pause);
        // The address may lead to another server later.
        let before = accepted(&redis);
        for asked in 1.. {
            connection.command(&["SET", "a", "b"]).await.unwrap_err();
            if accepted(&redis) > before + asked {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert!(began.elapsed().as_millis() >= pause);
    }
}
