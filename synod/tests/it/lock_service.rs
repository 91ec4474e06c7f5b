//! Locks in a replicated log.

use std::time::{Duration, Instant};

use futures::future::join_all;
use futures::{FutureExt as _, StreamExt as _};
use synod::lock::backend::LockServer as _;
use synod::lock::protocol::{
    ClientId, Operation, Outcome, Owner, Release, Request, Terms, Waiting,
};
use synod::lock::replicated::LogLocks;
use synod::lock::{self, Error, LockService, Locks, Mode, Token, conform};
use synod::node::clock::TokioClock;
use synod::{ClientBuilder, Protocol, ServerBuilder};
use synod_testkit::capture::Capture;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use crate::support::{PATIENCE, Site, assert_says, outlast_the_follower};

const PROTOCOLS: [Protocol; 3] = [Protocol::Raft, Protocol::MultiPaxos, Protocol::Zab];
const LONG: Duration = Duration::from_secs(600);

/// A server on a runtime of its own. Dropping it kills the server, without a hand-over.
struct Process {
    runtime: Option<Runtime>,
    service: LockService,
}

impl Process {
    async fn start(builder: ServerBuilder) -> Self {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let service = runtime
            .spawn(LockService::start(builder))
            .await
            .unwrap()
            .unwrap();
        service.server().ready(PATIENCE).await.unwrap();
        Self {
            runtime: Some(runtime),
            service,
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.runtime.take().unwrap().shutdown_background();
    }
}

async fn found(nodes: u64, protocol: Protocol) -> (Site, Vec<Process>) {
    let site = Site::new(nodes);
    let start = |id| Process::start(site.node(id).protocol(protocol).found(true));
    let processes = join_all((1..=nodes).map(start)).await;
    (site, processes)
}

async fn remote(site: &Site) -> LogLocks {
    lock::connect(ClientBuilder::new("orders", &site.servers))
        .await
        .unwrap()
}

pub(crate) fn open(backend: LogLocks) -> Locks {
    let mut config = lock::Config::default();
    config.request_timeout = PATIENCE;
    let (locks, renewals) = lock::open_with(backend, TokioClock::new(), config).unwrap();
    tokio::spawn(renewals.run());
    locks
}

/// Sends one request for the lock `a`, without renewals or polls.
async fn execute(backend: &LogLocks, client: usize, operation: Operation) -> Outcome {
    let owner = Owner {
        client: ClientId(client as u128),
        ..Owner::default()
    };
    backend
        .execute(&Request {
            name: "a".into(),
            owner,
            operation,
        })
        .await
        .unwrap()
}

async fn acquire(backend: &LogLocks, client: usize, ttl: Duration) -> Option<Token> {
    let terms = Terms {
        mode: Mode::Exclusive,
        ttl,
        label: "test".into(),
        waiting: Waiting::InQueue,
    };
    match execute(backend, client, Operation::Acquire(terms)).await {
        Outcome::Granted(token) => Some(token),
        _ => None,
    }
}

#[tokio::test]
async fn all_protocols_conform_in_process_and_over_tcp() {
    join_all(PROTOCOLS.map(async |protocol| {
        let (site, nodes) = found(3, protocol).await;
        let backends = [nodes[1].service.backend(), remote(&site).await];
        let results =
            join_all(backends.map(|backend| conform::backend(backend, TokioClock::new()))).await;
        assert_eq!(results, [Ok(()), Ok(())], "{protocol:?}");
    }))
    .await;
}

#[tokio::test]
async fn a_release_wakes_only_the_first_waiter() {
    let (site, nodes) = found(3, Protocol::Raft).await;
    let clients = [
        remote(&site).await,
        remote(&site).await,
        nodes[2].service.backend(),
        remote(&site).await,
    ];
    let mut wakeups =
        futures::stream::select_all((0..4).map(|n| clients[n].wakeups(ClientId(n as u128))));
    for (n, client) in clients.iter().enumerate() {
        assert_eq!(acquire(client, n, LONG).await.is_some(), n == 0);
    }
    for next in 1..4 {
        assert_eq!(wakeups.next().now_or_never(), None);
        execute(
            &clients[next - 1],
            next - 1,
            Operation::Release(Release::default()),
        )
        .await;
        let woken = timeout(PATIENCE, wakeups.next()).await.unwrap().unwrap();
        assert_eq!(woken.client, ClientId(next as u128));
        for n in (next..4).rev() {
            assert_eq!(acquire(&clients[n], n, LONG).await.is_some(), n == next);
        }
    }
}

#[tokio::test]
async fn leases_and_tokens_survive_a_killed_leader_a_restart_and_a_snapshot() {
    join_all(PROTOCOLS.map(async |protocol| {
        let (site, mut nodes) = found(3, protocol).await;
        let (holder, rival) = (open(remote(&site).await), open(remote(&site).await));
        let held = holder.acquire("kept", LONG).await.unwrap();
        let dead_holder = remote(&site).await;
        let (began, ttl) = (Instant::now(), Duration::from_secs(2));
        let mut token = acquire(&dead_holder, 1, ttl).await.unwrap();
        let mut check = async || {
            let next = rival.acquire("a", LONG).within(PATIENCE).await.unwrap();
            assert!(began.elapsed() >= ttl, "{protocol:?}");
            assert!(next.fence().token() > token, "{protocol:?}");
            token = next.fence().token();
            next.release().await.unwrap();
            let refused = rival.try_acquire("kept", LONG).await;
            assert!(
                matches!(refused, Err(Error::Held { .. })),
                "{protocol:?}: {refused:?}"
            );
        };

        let status = nodes[0]
            .service
            .server()
            .node()
            .wait_for_status(|status| status.leader.is_some(), PATIENCE);
        let leader = status.await.unwrap().leader.unwrap().0;
        nodes.remove(leader as usize - 1);
        check().await;

        for takes_snapshot in [false, true] {
            for node in nodes {
                if takes_snapshot {
                    node.service.server().node().snapshot().await.unwrap();
                }
                node.service.server().shutdown().await.unwrap();
            }
            let survivors = (1..=3).filter(|id| *id != leader);
            nodes = join_all(survivors.map(|id| Process::start(site.node(id).protocol(protocol))))
                .await;
            check().await;
        }
        held.release().await.unwrap();
        drop(rival.try_acquire("kept", LONG).await.unwrap());
    }))
    .await;
}

#[tokio::test]
async fn a_client_on_its_own_thread_does_not_need_the_runtime_that_created_it() {
    let (site, _nodes) = found(1, Protocol::Raft).await;
    let (locks, renewals) = lock::open(remote(&site).await, TokioClock::new());
    let thread = renewals.on_own_thread().unwrap();
    // This blocks the only thread of the test's runtime.
    let held = futures::executor::block_on(locks.acquire("a", LONG).within(PATIENCE).into_future());
    drop((held.unwrap(), locks));
    thread.join().unwrap();
}

#[tokio::test]
async fn a_leader_without_a_quorum_reports_its_ticks() {
    let capture = Capture::start();
    let site = Site::new(2);
    let start = |id| LockService::start(site.node(id).found(true));
    let (a, b) = tokio::try_join!(start(1), start(2)).unwrap();
    outlast_the_follower([a.server().node(), b.server().node()]).await;
    capture.assert_outage("lock_ticks");
}

#[tokio::test]
async fn a_cluster_of_another_application_is_refused() {
    let site = Site::new(1);
    let _servers = site.found(|node| node).await;
    assert_says(
        lock::connect(ClientBuilder::new("orders", &site.servers)).await,
        "check that this cluster serves locks",
    );
}
