//! Directories and a backup that a release has written. Each recording says what it contains.

use std::time::Duration;

use futures::future::{join_all, try_join_all};
use synod::limit::distributed::{Distributed, Outage};
use synod::limit::{self, LimitService, LogLimits, Quota, TokioClock};
use synod::lock::backend::LockServer as _;
use synod::lock::protocol::{ClientId, Operation, Outcome, Owner, Request};
use synod::lock::{LockService, Token};
use synod::{NodeId, Protocol, ReadLevel, RestoreOptions};
use synod_testkit::recording::unpack;

use crate::support::{Counters, PATIENCE, PROTOCOLS, Site, assert_members, assert_says};

const LOGS: &str = include_str!("../released/4cfb0ae/logs.txt");
const SERVICES: &str = include_str!("../released/4cfb0ae/services.txt");

/// So long that no unit returns during a test.
const PERIOD: Duration = Duration::from_hours(100 * 24);

const QUOTAS: [Quota; 5] = [
    Quota::token_bucket(10, PERIOD),
    Quota::leaky_queue(10, PERIOD, 10),
    Quota::fixed_window(10, PERIOD),
    Quota::sliding_window(10, PERIOD),
    Quota::sliding_log(10, PERIOD),
];

/// Starts the nodes twice. Each time a client counts on, and each node has all counts.
async fn count_on(site: &Site, protocol: Protocol) {
    let start = |id: &NodeId| {
        site.node(id.0)
            .protocol(protocol)
            .start(Counters::default())
    };
    for late in [3, 4] {
        let servers = try_join_all(site.peers.keys().map(start)).await.unwrap();
        let client = site.client::<Counters>().await;
        assert_eq!(client.submit("late".into()).await, Ok(late), "{protocol:?}");
        let level = ReadLevel::Session(client.token());
        for server in &servers {
            let replica = server.client().with_timeout(PATIENCE);
            assert_eq!(replica.query_at("early", level).await, Ok(3));
            assert_eq!(replica.query_at("late", level).await, Ok(late));
        }
        assert_members(&site.admin(), &[1, 2, 3], &[]).await;
        let stops = servers.iter().map(|server| server.shutdown());
        try_join_all(stops).await.unwrap();
    }
}

#[tokio::test]
async fn a_cluster_continues_on_every_protocol() {
    join_all(PROTOCOLS.map(async |protocol| {
        let site = Site::new(3);
        unpack(LOGS, protocol.as_str(), site.root.path());
        count_on(&site, protocol).await;
    }))
    .await;
}

#[tokio::test]
async fn a_backup_becomes_a_new_cluster() {
    let site = Site::new(3);
    unpack(LOGS, "backup", site.root.path());
    for id in 1..=3 {
        let file = site.root.path().join("orders");
        let restored = site.node(id).restore(file, RestoreOptions::new("second"));
        restored.await.unwrap();
    }
    count_on(&site, Protocol::Raft).await;
}

#[tokio::test]
async fn holders_keep_their_locks_and_tokens_grow() {
    let site = Site::new(1);
    unpack(SERVICES, "locks", site.root.path());
    let service = LockService::start(site.node(1)).await.unwrap();
    service.server().ready(PATIENCE).await.unwrap();
    let locks = crate::support::open_locks(service.backend());
    for (name, token) in [("early", Token(5)), ("late", Token(6))] {
        assert_says(
            locks.try_acquire(name, PATIENCE).await,
            &format!("{name:?}"),
        );
        let ttl = PATIENCE;
        let renewal = Request {
            name: name.into(),
            owner: Owner {
                client: ClientId(1),
                ..Owner::default()
            },
            operation: Operation::Renew { token, ttl },
        };
        let outcome = service.backend().execute(&renewal).await;
        assert_eq!(outcome, Ok(Outcome::Granted(token)));
    }
    let held = locks.acquire("new", PATIENCE).await.unwrap();
    assert!(held.fence().token() > Token(6));
}

#[tokio::test]
async fn limiters_keep_their_usage() {
    let site = Site::new(1);
    unpack(SERVICES, "limits", site.root.path());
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
