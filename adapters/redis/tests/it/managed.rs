//! Servers as vendors run them, and the start of a quarantine.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use synod_core::Clock;
use synod_limit::Quota;
use synod_limit::distributed::Outage;
use synod_lock::backend::Backend as _;
use synod_lock::{ServerError, TokioClock};
use synod_redis::{CommandError, Connection, LockSettings, RedisLimits, RedisLocks};
use synod_testkit::capture::Capture;
use synod_testkit::texts::assert_debug;

use crate::limits::limiter;
use crate::process::Redis;
use crate::support::{
    Direct, Filtered, LONG, backend, end_quarantine, owner, release, request, script, until, urls,
};

const EVICTING: &str = "maxmemory 1gb\nmaxmemory-policy volatile-lru";

/// Returns the milliseconds for which the server stays in quarantine.
pub(crate) async fn quarantine(server: &Direct) -> u128 {
    loop {
        // The first request after a restart finds a closed connection.
        let error = server.take(owner(1, 0)).await.unwrap_err().to_string();
        if let Some((_, rest)) = error.split_once("quarantine for another ") {
            return rest.split(' ').next().unwrap().parse().unwrap();
        }
        tokio::time::sleep(LONG / 60_000).await;
    }
}

pub(crate) async fn each_loss_starts_a_quarantine_without_info() {
    let mut redis = Redis::configured("rename-command INFO ''\nrepl-diskless-sync-delay 0").await;
    let server = Direct::new(&redis.url());
    let capture = Capture::start();
    futures::future::join(quarantine(&server), quarantine(&server)).await;
    quarantine(&server).await;
    assert_eq!(capture.count("kind=\"no_info\""), 1);

    for fault in ["flush", "older dump"] {
        quarantine(&server).await;
        end_quarantine(&redis.url()).await;
        redis.run("SAVE");
        server.grant(owner(1, 0)).await;
        match fault {
            "flush" => redis.run("FLUSHALL"),
            _ => redis.restart().await,
        }
    }
    quarantine(&server).await;

    end_quarantine(&redis.url()).await;
    let replica = Redis::configured(&format!("replicaof 127.0.0.1 {}", redis.port)).await;
    replica.shows("master_link_status:up").await;
    assert!(replica.query::<bool>("EXISTS synod:server"));
    replica.run("ACL SETUSER default -info");
    let promoted = Direct::new(&replica.url());
    promoted.refuses("is a replica").await;
    replica.run("REPLICAOF NO ONE");
    quarantine(&promoted).await;
}

/// Returns a connection that replaces a part of each script, as if the server behaved differently.
fn altered(redis: &Redis, part: &'static str, new: String) -> impl Connection {
    Filtered::new(redis, move |words| {
        if let Some(source) = script(words)? {
            assert!(source.contains(part), "the script lacks {part:?}");
            *source = source.replace(part, &new);
        }
        Ok(())
    })
}

pub(crate) async fn an_info_without_the_run_id_or_the_role_counts_as_none() {
    let call = "redis.pcall('INFO', section)";
    for field in ["run_id:", "role:"] {
        let (mut redis, capture) = (Redis::start().await, Capture::start());
        let hosted = |redis: &Redis| {
            let connection = altered(redis, call, format!("{call}:gsub('{field}', '')"));
            let settings = LockSettings::default().max_ttl(LONG);
            RedisLocks::new(connection).with(settings).unwrap()
        };
        let server = Direct::of(hosted(&redis));
        quarantine(&server).await;
        assert_eq!(capture.count("kind=\"no_info\""), 1, "{field}");

        let ended = hosted(&redis).end_quarantine(TokioClock::new()).await;
        ended.unwrap();
        redis.run("SAVE");
        server.grant(owner(1, 0)).await;
        redis.restart().await;
        // The server may be the successor of a primary that was cut off.
        assert_eq!(quarantine(&server).await, LONG.as_millis() + 3_000);
    }
}

pub(crate) async fn a_server_that_forbids_time_or_scripts_is_unusable() {
    // No script may call `MULTI`. Some vendors give the same answer for `TIME`.
    for (conf, command, rule, cause) in [
        ("rename-command TIME ''", "'TIME'", "call TIME", "nknown"),
        ("", "'MULTI'", "call TIME", "not allowed from script"),
        (
            "user default on nopass ~* +@all -time",
            "'TIME'",
            "call TIME",
            "ACL",
        ),
        ("rename-command EVAL ''", "'TIME'", "Lua scripts", "'EVAL'"),
    ] {
        let redis = Redis::configured(conf).await;
        let connect = || altered(&redis, "'TIME'", command.into());
        let lock = Direct::of(RedisLocks::new(connect()))
            .take(owner(1, 0))
            .await;
        let limits = RedisLimits::new(connect());
        let limiter = limiter(limits, Quota::per_second(1), Outage::Refuse);
        let limit = limiter.check("ada").await;
        for text in [rule, cause] {
            assert_debug(&lock, "Err(Unusable", text);
            assert_debug(&limit, "Err(Store(Unusable", text);
        }
        assert_eq!(redis.query::<u8>("DBSIZE"), 0);
    }
}

/// Returns a server whose clients can call `INFO`, and whose scripts cannot. A busy one refuses
/// the first `INFO` of a client, as during a long script.
fn cloud(redis: &Redis, is_busy: AtomicBool) -> RedisLocks {
    RedisLocks::new(Filtered::new(redis, move |words| {
        if words[0] == "INFO" && is_busy.swap(false, Relaxed) {
            return Err(CommandError::Refused("BUSY with a script".into()));
        }
        if let Some(source) = script(words)? {
            *source = source.replace("'INFO'", "'ABSENT'");
        }
        Ok(())
    }))
}

pub(crate) async fn eviction_needs_a_setting_with_or_without_info_in_scripts() {
    let redis = Redis::configured("maxmemory-policy volatile-lru").await;
    let strict = LockSettings::default().without_quarantine();
    for (maxmemory, settings, works) in [
        ("0", strict.clone(), true),
        ("1gb", strict.clone(), false),
        ("1gb", strict.allow_eviction(), true),
    ] {
        redis.run(&format!("CONFIG SET maxmemory {maxmemory}"));

        for locks in [
            RedisLocks::from_url(&redis.url()).unwrap(),
            cloud(&redis, false.into()),
        ] {
            redis.run("FLUSHALL");
            let server = Direct::of(locks.with(settings.clone()).unwrap());
            for _ in 0..2 {
                match server.take(owner(1, 0)).await {
                    Err(ServerError::Unusable(why)) if !works => {
                        assert!(why.contains("allow_eviction"), "{why}");
                    }
                    result => assert!(works && matches!(result, Ok(Some(_))), "{result:?}"),
                }
            }
        }
    }

    // A busy server is asked for its policy again.
    redis.run("FLUSHALL");
    let server = Direct::of(cloud(&redis, true.into()));
    server.refuses("BUSY").await;
    server.refuses("allow_eviction").await;
}

pub(crate) async fn servers_that_have_not_stored_their_run_id_are_not_duplicates() {
    let clock: Arc<dyn Clock> = Arc::new(TokioClock::new());
    let request = request("job", owner(1, 0), release());
    for (conf, expected) in [
        (EVICTING, "allow_eviction"),
        ("rename-command INFO ''", "stays in quarantine"),
    ] {
        let pair = [Redis::configured(conf).await, Redis::configured(conf).await];
        if expected == "allow_eviction" {
            // Both were restored from one dump.
            pair.iter()
                .for_each(|redis| redis.run("HSET synod:server id abc"));
        }
        // Without `INFO`, the second client finds servers that the first has checked.
        for _ in 0..2 {
            let servers = backend(&urls(&pair), LONG).into_servers(&clock);
            for server in &servers {
                server.execute(&request).await.unwrap();
            }
            Direct(Arc::clone(&servers[0])).refuses(expected).await;
        }
    }
}

pub(crate) async fn a_quarantine_counts_from_the_start_of_an_unused_server() {
    let began = std::time::Instant::now();
    let mut redis = Redis::start().await;
    let age = async |redis: &Redis| {
        let info = || redis.query::<redis::InfoDict>("INFO server");
        until(async || info().get("uptime_in_seconds") >= Some(2)).await;
    };
    age(&redis).await;
    let (first, full) = (Direct::new(&redis.url()), LONG.as_millis());
    let left = quarantine(&first).await;
    assert!((full - began.elapsed().as_millis()..=full - 1_000).contains(&left));

    // The time of a flush is unknown, also if the statistics no longer show any use.
    for command in ["PING", "CONFIG RESETSTAT"] {
        redis.run("FLUSHALL");
        redis.run(command);
        assert_eq!(quarantine(&Direct::new(&redis.url())).await, full);
    }

    // To a client that knows the address, this is an unused server that has run beside the old one.
    redis.restart().await;
    age(&redis).await;
    assert_eq!(quarantine(&first).await, full);
}
