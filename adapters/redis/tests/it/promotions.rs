//! Replicas that are promoted by hand, and the failovers that look the same.

use synod_lock::ServerError;
use synod_redis::driver::Reconnecting;
use synod_redis::{CommandError, Connection, LockSettings, RedisLocks};

use crate::advice::replica_of;
use crate::managed::quarantine;
use crate::process::{Redis, Service};
use crate::support::{Direct, LONG, assert_says, backend, deploy, end_quarantine, owner, until};

const REFUSAL: &str = "was promoted by hand";

/// Returns a primary that has granted a lock, and its former replica.
async fn promoted() -> (Redis, Redis) {
    let [primary] = deploy().await;
    let replica = replica_of(&primary).await;
    Direct::new(&primary.url()).grant(owner(1, 0)).await;
    primary.sync(&replica).await;
    replica.run("REPLICAOF NO ONE");
    (primary, replica)
}

pub(crate) async fn a_promoted_replica_grants_nothing_beside_its_primary() {
    for remedy in ["delete", "end_quarantine", "demote"] {
        let (primary, replica) = promoted().await;
        let server = Direct::new(&replica.url());
        server.refuses(REFUSAL).await;
        // The quarantine ends, and the refusal stays.
        replica.run("HSET synod:server since 0");
        let refused = server.take(owner(2, 0)).await;
        assert!(matches!(refused, Err(ServerError::Unreachable(_))));
        assert_says(refused, &primary.url().replace("redis://", ""));

        match remedy {
            "delete" => replica.run("HDEL synod:server addresses"),
            "demote" => {
                replica.run("CONFIG SET repl-diskless-sync-delay 0");
                primary.run(&format!("REPLICAOF 127.0.0.1 {}", replica.port));
                replica.shows("state=online").await;
            }
            _ => {
                end_quarantine(&replica.url()).await;
                assert_eq!(server.take(owner(2, 0)).await, Ok(None));
                continue;
            }
        }
        // The old primary may have granted a lock just now.
        assert_says(server.take(owner(2, 0)).await, "stays in quarantine");
        if remedy == "demote" {
            // The first address is known from an earlier primary, which proves nothing now.
            replica.sync(&primary).await;
            primary.run("REPLICAOF NO ONE");
            let server = Direct::new(&primary.url());
            until(async || format!("{:?}", server.take(owner(2, 0)).await).contains(REFUSAL)).await;
        }
    }
}

fn with_each_rule(url: &str) -> [Direct; 2] {
    let waived = LockSettings::default().max_ttl(LONG).allow_lone_primary();
    let waived = backend(url, LONG).with(waived).unwrap();
    [Direct::new(url), Direct::of(waived)]
}

pub(crate) async fn a_promotion_by_a_restart_is_noticed() {
    for (rule, appends) in [(0, "no"), (0, "yes"), (1, "yes")] {
        let [primary] = deploy().await;
        let mut replica = replica_of(&primary).await;
        // The server looks at its replicas only once in an interval.
        primary.run("HSET synod:server checked 0");
        let server = &with_each_rule(&primary.url())[rule];
        server.grant(owner(1, 0)).await;
        primary.sync(&replica).await;
        replica.run(&format!("CONFIG SET appendonly {appends}"));
        replica.shows("aof_rewrite_scheduled:0").await;
        replica.shows("aof_rewrite_in_progress:0").await;
        replica.run("SAVE");
        replica.reconfigure(&format!("appendonly {appends}"));
        replica.restart().await;
        with_each_rule(&replica.url())[rule].refuses(REFUSAL).await;
    }
}

pub(crate) async fn a_lone_primary_may_move_with_its_dump() {
    for rule in 0..2 {
        let [mut redis] = deploy().await;
        // After any copy, as for a backup, each dump has an id of replication.
        drop(replica_of(&redis).await);
        redis.shows("connected_slaves:0").await;
        redis.shows("rdb_bgsave_in_progress:0").await;
        with_each_rule(&redis.url())[rule].grant(owner(1, 0)).await;
        redis.run("SAVE");
        redis.restart().await;
        let moved = &with_each_rule(&redis.socket_url())[rule];
        moved.refuses("stays in quarantine").await;
    }
}

/// A connection under a name that leads to whichever server is the primary.
struct Named(Reconnecting);

#[async_trait::async_trait]
impl Connection for Named {
    fn address(&self) -> &str {
        "cache.example:6379"
    }

    async fn command(&self, words: &[&str]) -> Result<Vec<u8>, CommandError> {
        self.0.command(words).await
    }
}

pub(crate) fn named(redis: &Redis) -> Direct {
    let connection = Named(Reconnecting::new(redis.client()));
    let settings = LockSettings::default().max_ttl(LONG);
    Direct::of(RedisLocks::new(connection).with(settings).unwrap())
}

pub(crate) async fn a_failover_behind_one_name_needs_no_operator() {
    let [primary] = deploy().await;
    let replica = replica_of(&primary).await;
    named(&primary).grant(owner(1, 0)).await;
    primary.sync(&replica).await;
    replica.run("REPLICAOF NO ONE");
    named(&replica).refuses("stays in quarantine").await;
    // The name has moved, so other spellings are welcome too.
    let other = Direct::new(&replica.url());
    other.refuses("stays in quarantine").await;
}

pub(crate) async fn a_restart_or_a_sentinel_may_change_the_address() {
    let [mut redis] = deploy().await;
    redis.run("SAVE");
    redis.restart().await;
    let moved = Direct::new(&redis.socket_url());
    moved.refuses("stays in quarantine").await;

    // The application asks the Sentinel by itself.
    let service = Service::start().await;
    let url = |redis: &Redis| redis.url().replace("//", "//:secret@");
    end_quarantine(&url(&service.primary)).await;
    service.primary.sync(&service.replica).await;
    service.kill_primary();
    quarantine(&Direct::new(&url(&service.replica))).await;
}
