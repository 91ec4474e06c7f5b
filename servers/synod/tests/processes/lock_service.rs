//! Locks in a replicated log.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use futures::future::join_all;
use futures::{FutureExt as _, StreamExt as _};
use synod::core::replicated_log::{LogLimits, LogRecord};
use synod::core::{ClusterId, Decode as _, Encode as _, GroupId, NodeId};
use synod::lock::backend::LockServer as _;
use synod::lock::protocol::{
    ClientId, Notice, Operation, Outcome, Release, Request, Terms, Waiting,
};
use synod::lock::replicated::{LockMachine, LogLocks};
use synod::lock::{self, Error, LockService, Mode, Token, conform};
use synod::node::clock::TokioClock;
use synod::node::stream::{Greeting, Groups, Hello, Refusal};
use synod::test::MemoryCluster;
use synod::{Protocol, Server, ServerBuilder};
use synod_testkit::capture::Capture;
use synod_testkit::wait::eventually;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::{Instant, sleep};

use crate::faults::{Gate, gated};
use crate::support::{
    PATIENCE, Site, assert_says, lock_request, on_all, open_locks, outlast_the_follower, soon,
};

const LONG: Duration = Duration::from_secs(600);

/// A server. On the wall clock it has a runtime of its own, so a drop kills it without a hand-over.
struct Process {
    runtime: Option<Runtime>,
    service: LockService,
}

impl Process {
    async fn start(builder: ServerBuilder) -> Self {
        let mut runtime = Builder::new_multi_thread();
        let own = || runtime.worker_threads(1).enable_all().build().unwrap();
        let runtime = (!crate::loopback::is_virtual()).then(own);
        let handle = runtime
            .as_ref()
            .map_or_else(Handle::current, |it| it.handle().clone());
        let start = handle.spawn(LockService::start(builder));
        let service = start.await.unwrap().unwrap();
        service.server().ready(PATIENCE).await.unwrap();
        Self { runtime, service }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

async fn found(nodes: u64, protocol: Protocol) -> (Site, Vec<Process>) {
    let site = Site::new(nodes);
    let start = |id| Process::start(site.node(id).protocol(protocol).found(true));
    let processes = join_all((1..=nodes).map(start)).await;
    (site, processes)
}

async fn remote(site: &Site) -> LogLocks {
    lock::connect(site.remote()).await.unwrap()
}

fn acquisition(client: usize, ttl: Duration) -> Request {
    let terms = Terms {
        mode: Mode::Exclusive,
        ttl,
        label: "test".into(),
        waiting: Waiting::InQueue,
    };
    lock_request("a", client as u128, Operation::Acquire(terms))
}

fn release(client: usize) -> Request {
    lock_request("a", client as u128, Operation::Release(Release::default()))
}

/// Sends one request, without renewals or polls.
async fn acquire(backend: &LogLocks, client: usize, ttl: Duration) -> Option<Token> {
    match backend.execute(&acquisition(client, ttl)).await.unwrap() {
        Outcome::Granted(token) => Some(token),
        _ => None,
    }
}

/// Returns whether a server renews three locks by one entry.
async fn is_batched(service: &LockService) -> bool {
    let token = acquire(&service.backend(), 1, LONG).await.unwrap();
    let renewal = lock_request("a", 1, Operation::Renew { token, ttl: LONG });
    let log = service.server().raw_client();
    let command = [&[1, 3][..], &vec![renewal.clone(); 3].to_bytes()].concat();
    let response = log.submit(command.into()).await;
    // The backend has the same results in both cases.
    let results = service.backend().execute_many(&vec![renewal; 3]).await;
    assert_eq!(results, vec![Ok(Outcome::Granted(token)); 3]);
    response.is_ok_and(|bytes| bytes.starts_with(&[1, 1]))
}

async fn await_version(server: &Server, version: u32) {
    eventually(async || server.cluster_version() >= version).await;
}

#[tokio::test]
async fn all_protocols_conform_in_process_and_over_tcp() {
    on_all(async |protocol| {
        let (site, nodes) = found(3, protocol).await;
        let backends = [nodes[1].service.backend(), remote(&site).await];
        let results =
            join_all(backends.map(|backend| conform::backend(backend, TokioClock::new()))).await;
        assert_eq!(results, [Ok(()), Ok(())], "{protocol:?}");
    })
    .await;
}

#[tokio::test(start_paused = true)]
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
        clients[next - 1].execute(&release(next - 1)).await.unwrap();
        let woken = soon(wakeups.next()).await.unwrap();
        assert_eq!(woken.client, ClientId(next as u128));
        for n in (next..4).rev() {
            assert_eq!(acquire(&clients[n], n, LONG).await.is_some(), n == next);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_release_hands_over_and_the_server_pushes_the_token() {
    let (site, nodes) = found(1, Protocol::Raft).await;
    let local = nodes[0].service.backend();
    let mut token = acquire(&local, 0, LONG).await.unwrap();
    await_version(nodes[0].service.server(), 2).await;
    let remote = remote(&site).await;
    // Without the push, each notice would wait for the end of a long poll, which is 2 s.
    let pass_on = async {
        for next in 1..40 {
            let mut notices = remote.notices(ClientId(next as u128));
            let hand_over = async {
                assert_eq!(acquire(&remote, next, LONG).await, None);
                assert_eq!(local.execute(&release(next - 1)).await, Ok(Outcome::Ended));
            };
            let (notice, ()) = futures::join!(notices.next(), hand_over);
            let Notice { owner, granted } = notice.unwrap();
            assert!(owner.client.0 == next as u128 && granted > Some(token));
            token = granted.unwrap();
        }
    };
    soon(pass_on).await;
    assert_eq!(acquire(&remote, 39, LONG).await, Some(token));
}

#[tokio::test(start_paused = true)]
async fn batches_begin_with_the_last_member_and_an_earlier_server_then_stops() {
    let cluster = MemoryCluster::new(3);
    let node = |id| cluster.node(id).found(true);
    let start = |id| LockService::start(node(id));
    let earlier = || node(3).start_raw(LockMachine::default());
    // The absent member might run release 0.1.0, although the cluster has had no request yet.
    let (one, two) = tokio::try_join!(start(1), start(2)).unwrap();
    assert!(!is_batched(&one).await);
    let three = earlier().await.unwrap();
    three.ready(PATIENCE).await.unwrap();
    assert!(!is_batched(&two).await);
    let token = acquire(&one.backend(), 1, LONG).await;

    three.shutdown().await.unwrap();
    let disk = Gate::default();
    let stall = disk.lock().await;
    let ends_snapshot = |record: &_| matches!(record, LogRecord::Activate { .. });
    let three = gated(cluster.node(3), &disk, ends_snapshot);
    let three = LockService::start(three).await.unwrap();
    // Without a snapshot, the third node could still return to release 0.1.0.
    await_version(one.server(), 1).await;
    sleep(Duration::from_millis(500)).await;
    assert!(!is_batched(&one).await);
    drop(stall);
    for service in [&one, &two, &three] {
        await_version(service.server(), 2).await;
    }
    assert!(is_batched(&three).await);
    assert_eq!(acquire(&three.backend(), 1, LONG).await, token);

    three.server().shutdown().await.unwrap();
    let stopped = async {
        let server = earlier().await.map_err(|it| it.to_string())?;
        server.stopped().await.map_err(|it| it.to_string())
    };
    assert_says(soon(stopped).await, "and this node has version 0");
}

#[tokio::test(start_paused = true)]
async fn a_witness_does_not_delay_batches() {
    let cluster = MemoryCluster::new(3);
    let start = |id| {
        let node = cluster.node(id).found(true);
        LockService::start(node.raft(move |raft| raft.witness(id == 3)))
    };
    let (one, _two, _witness) = tokio::try_join!(start(1), start(2), start(3)).unwrap();
    acquire(&one.backend(), 1, LONG).await.unwrap();
    await_version(one.server(), 2).await;
    assert!(is_batched(&one).await);
}

#[tokio::test]
async fn an_upgraded_cluster_refuses_a_peer_of_the_first_release() {
    let (site, nodes) = found(1, Protocol::Raft).await;
    let refuses_its_version = || {
        let hello = Greeting::Hello(Hello {
            oldest: 1,
            newest: 2,
            cluster: ClusterId(0),
            groups: Groups::One(GroupId(0)),
            from: NodeId(2),
            to: NodeId(1),
            boot: 1,
            max_frame: 1 << 20,
        });
        let mut stream = TcpStream::connect(site.address(1)).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.write_all(&hello.to_bytes()).unwrap();
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).unwrap();
        let answer = Greeting::decode_all(answer.into()).unwrap();
        matches!(answer, Greeting::Refuse(Refusal::Version { .. }))
    };
    assert!(!refuses_its_version());
    acquire(&nodes[0].service.backend(), 1, LONG).await.unwrap();
    await_version(nodes[0].service.server(), 2).await;
    assert!(refuses_its_version());
}

#[tokio::test(start_paused = true)]
async fn a_batch_above_the_limit_of_the_log_is_sent_in_parts() {
    let limits = LogLimits {
        command_bytes: 150,
        ..LogLimits::default()
    };
    let cluster = MemoryCluster::new(1);
    let node = cluster
        .node(1)
        .found(true)
        .raft(move |raft| raft.limits(limits));
    let service = LockService::start(node).await.unwrap();
    acquire(&service.backend(), 1, LONG).await.unwrap();
    await_version(service.server(), 2).await;
    assert!(!is_batched(&service).await);
}

#[tokio::test]
async fn a_holder_and_a_waiter_outlast_a_restart_of_all_servers() {
    let (site, nodes) = found(1, Protocol::Raft).await;
    let holder = open_locks(remote(&site).await);
    let waiter = open_locks(remote(&site).await);
    let held = holder.acquire("a", LONG).await.unwrap();
    nodes[0].service.server().shutdown().await.unwrap();
    let restart = async {
        let node = Process::start(site.node(1)).await;
        held.release().await.unwrap();
        node
    };
    let next = waiter.acquire("a", LONG).within(PATIENCE).into_future();
    let (next, _node) = futures::join!(next, restart);
    next.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn leases_and_tokens_survive_a_killed_leader_a_restart_and_a_snapshot() {
    on_all(async |protocol| {
        let (site, mut nodes) = found(3, protocol).await;
        let holder = open_locks(remote(&site).await);
        let rival = open_locks(remote(&site).await);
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

        let node = nodes[0].service.server().node();
        let status = node.wait_for_status(|status| status.leader.is_some(), PATIENCE);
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
    })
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

#[tokio::test(start_paused = true)]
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
    let (site, _server) = Site::single().await;
    assert_says(
        lock::connect(site.remote()).await,
        "check that this cluster serves locks",
    );
}
