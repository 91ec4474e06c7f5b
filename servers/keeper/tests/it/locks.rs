//! `synod-lock` on ZooKeeper.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use synod::core::machine::mix;
use synod::core::{Clock, Encode as _, Instant};
use synod_lock::backend::{Backend as _, LockServer};
use synod_lock::protocol::{
    ClientId, Notice, Operation, Outcome, Owner, Release, Request, Terms, Waiting,
};
use synod_lock::server::LockState;
use synod_lock::{Locks, Mode, ServerError, Token, TokioClock, conform};
use synod_testkit::capture::Capture;
use synod_testkit::wait::eventually;
use synod_zookeeper::ZooKeeperLocks;
use tokio::time::{sleep, timeout};
use zookeeper_client::{Acl, Acls, AuthId, Permission};

use crate::link::{Link, State, connector};
use crate::support::PATIENCE;

const TTL: Duration = Duration::from_secs(600);
const NODE: &str = "/synod-lock/locks/job";

fn backend(link: &Link) -> ZooKeeperLocks {
    ZooKeeperLocks::new(&link.address).connector(connector())
}

fn server(backend: ZooKeeperLocks) -> Arc<dyn LockServer> {
    let clock: Arc<dyn Clock> = Arc::new(TokioClock::new());
    backend.into_servers(&clock).remove(0)
}

async fn linked_server() -> (Link, Arc<dyn LockServer>) {
    let link = Link::start().await;
    let server = server(backend(&link));
    (link, server)
}

fn locks(link: &Link) -> Locks {
    let mut config = synod_lock::Config::default();
    config.request_timeout = PATIENCE;
    let opened = synod_lock::open_with(backend(link), TokioClock::new(), config);
    let (locks, renewals) = opened.unwrap();
    tokio::spawn(renewals.run());
    locks
}

/// Returns a request for the lock `job` by the only owner of a client.
fn request(client: u128, operation: Operation) -> Request {
    let owner = Owner {
        client: ClientId(client),
        ..Owner::default()
    };
    let name = "job".into();
    Request {
        name,
        owner,
        operation,
    }
}

fn acquire(client: u128) -> Request {
    acquire_as(client, Mode::Exclusive, "a")
}

fn acquire_as(client: u128, mode: Mode, label: &str) -> Request {
    let terms = Terms {
        mode,
        ttl: TTL,
        label: label.into(),
        waiting: Waiting::InQueue,
    };
    request(client, Operation::Acquire(terms))
}

fn release(client: u128) -> Request {
    request(client, Operation::Release(Release::default()))
}

/// Repeats a request until it is answered, as the client of `synod-lock` does.
async fn answer(server: &dyn LockServer, request: &Request) -> Outcome {
    let attempts = async {
        loop {
            match server.execute(request).await {
                Ok(outcome) => return outcome,
                Err(error @ ServerError::Unusable(_)) => panic!("{error}"),
                Err(_) => sleep(Duration::from_millis(5)).await,
            }
        }
    };
    timeout(PATIENCE, attempts).await.unwrap()
}

async fn grant(server: &dyn LockServer, client: u128) -> Token {
    match answer(server, &acquire(client)).await {
        Outcome::Granted(token) => token,
        other => panic!("{other:?}"),
    }
}

async fn last_zxid(link: &Link) -> Token {
    link.operator.sync("/").await.unwrap();
    let (_, stat) = link.operator.get_data(NODE).await.unwrap();
    Token(stat.mzxid.cast_unsigned())
}

#[tokio::test]
#[cfg_attr(
    all(windows, target_env = "gnu"),
    ignore = "zookeeper-client finds no runtime under MinGW"
)]
async fn the_backend_conforms() {
    let link = Link::start().await;
    let checked = conform::backend(backend(&link), TokioClock::new());
    checked.await.unwrap();
}

#[tokio::test]
#[cfg_attr(
    all(windows, target_env = "gnu"),
    ignore = "zookeeper-client finds no runtime under MinGW"
)]
async fn a_token_is_the_zxid_of_its_grant_and_grows_after_a_deletion() {
    let (link, server) = linked_server().await;
    let first = grant(&*server, 1).await;
    assert_eq!(first, last_zxid(&link).await);

    for path in [NODE, "/synod-lock/locks", "/synod-lock"] {
        link.operator.delete(path, None).await.unwrap();
    }
    let second = grant(&*server, 2).await;
    assert_eq!(second, last_zxid(&link).await);
    assert!(second > first);
}

#[tokio::test]
#[cfg_attr(
    all(windows, target_env = "gnu"),
    ignore = "zookeeper-client finds no runtime under MinGW"
)]
async fn a_late_write_revives_no_lease_of_a_deleted_node() {
    let (link, server) = linked_server().await;
    let token = grant(&*server, 1).await;
    let renewal = request(1, Operation::Renew { token, ttl: TTL });
    answer(&*server, &renewal).await;
    link.operator.sync("/").await.unwrap();
    let (late, _) = link.operator.get_data(NODE).await.unwrap();

    link.operator.delete(NODE, None).await.unwrap();
    grant(&*server, 2).await;
    link.operator.set_data(NODE, &late, Some(0)).await.unwrap();
    assert_eq!(answer(&*server, &renewal).await, Outcome::NotHeld);
}

#[tokio::test]
#[cfg_attr(
    all(windows, target_env = "gnu"),
    ignore = "zookeeper-client finds no runtime under MinGW"
)]
async fn a_refused_notice_is_reported_and_fails_no_release() {
    let capture = Capture::start();
    let (link, server) = linked_server().await;
    grant(&*server, 1).await;
    let began = std::time::Instant::now();
    for (permission, line) in [
        (Permission::ADMIN, "failed"),
        (Permission::ALL, "recovered"),
    ] {
        let acl = [Acl::new(permission, AuthId::anyone())];
        link.operator
            .set_acl("/synod-lock", &acl, None)
            .await
            .unwrap();
        while capture.count(line) == 0 {
            assert!(began.elapsed() < PATIENCE);
            for (holder, waiter) in [(1, 2), (2, 1)] {
                answer(&*server, &acquire(waiter)).await;
                assert_eq!(server.execute(&release(holder)).await, Ok(Outcome::Ended));
                grant(&*server, waiter).await;
            }
        }
    }
    capture.assert_outage("zookeeper_notify");
}

#[tokio::test]
#[cfg_attr(
    all(windows, target_env = "gnu"),
    ignore = "zookeeper-client finds no runtime under MinGW"
)]
async fn any_name_is_a_lock_and_is_listed_in_order() {
    let link = Link::start().await;
    let locks = locks(&link);
    assert!(locks.names("", 9).await.unwrap().is_empty());
    assert_eq!(locks.leader("a").await, Ok(None));
    let names = ["%2E", ".", "..", "/", "a", "a/b", "\u{e000}", "🦀"];
    for name in names {
        assert_eq!(locks.once(name, TTL, async |_| ()).await, Ok(Some(())));
    }
    assert_eq!(locks.once("..", TTL, async |_| ()).await, Ok(None));
    assert_eq!(locks.names("", 9).await.unwrap(), names.map(Arc::from));
    assert_eq!(
        locks.names(".", 2).await.unwrap(),
        ["..", "/"].map(Arc::from)
    );
}

#[tokio::test]
#[cfg_attr(
    all(windows, target_env = "gnu"),
    ignore = "zookeeper-client finds no runtime under MinGW"
)]
async fn concurrent_clients_never_exceed_a_semaphore() {
    let link = Link::start().await;
    let servers = [(); 3].map(|()| server(backend(&link)));
    let requests = Vec::from_iter((0..30).map(|owner| acquire_as(owner, Mode::Permit(20), "a")));
    let clients = requests.iter().zip(servers.iter().cycle());
    let outcomes = join_all(clients.map(|(request, server)| answer(&**server, request))).await;
    let is_granted = |outcome: &&Outcome| matches!(outcome, Outcome::Granted(_));
    assert_eq!(outcomes.iter().filter(is_granted).count(), 20);
}

#[tokio::test]
#[cfg_attr(
    all(windows, target_env = "gnu"),
    ignore = "zookeeper-client finds no runtime under MinGW"
)]
async fn a_grant_whose_reply_is_lost_is_unknown_and_is_repeated() {
    let (link, server) = linked_server().await;
    grant(&*server, 1).await;
    answer(&*server, &release(1)).await;

    link.set(State::LosesReplyAfter(0));
    let error = server.execute(&acquire(2)).await.unwrap_err();
    assert!(matches!(error, ServerError::Unreachable(_)), "{error}");
    link.set(State::LosesReplyAfter(1));
    let error = server.execute(&acquire(2)).await.unwrap_err();
    assert!(matches!(error, ServerError::Unknown(_)), "{error}");
    let token = last_zxid(&link).await;
    assert_eq!(grant(&*server, 2).await, token);
}

#[tokio::test]
#[cfg_attr(
    all(windows, target_env = "gnu"),
    ignore = "zookeeper-client finds no runtime under MinGW"
)]
async fn leases_and_hand_overs_outlast_connections_and_sessions() {
    let capture = Capture::start();
    let (link, server) = linked_server().await;
    let (sender, mut notices) = futures::channel::mpsc::unbounded();
    link.set(State::Down);
    tokio::spawn(server.notices(ClientId(2)).map(Ok).forward(sender));
    eventually(async || capture.count("message=failed") > 0).await;
    link.set(State::Up);

    for ends_session in [false, true] {
        let token = grant(&*server, 1).await;
        link.set(State::Down);
        // The link closes its connections when its tasks run.
        tokio::task::yield_now().await;
        if ends_session {
            link.end_session();
        }
        link.set(State::Up);
        assert_eq!(grant(&*server, 1).await, token);
        answer(&*server, &release(1)).await;
        while notices.try_recv().is_ok() {}

        // A notice is missed until the watch is set again, and a late release only wakes.
        let hand_over = async {
            loop {
                grant(&*server, 1).await;
                answer(&*server, &acquire(2)).await;
                answer(&*server, &release(1)).await;
                let granted = Some(grant(&*server, 2).await);
                answer(&*server, &release(2)).await;
                let owner = acquire(2).owner;
                if std::iter::from_fn(|| notices.try_recv().ok()).last()
                    == Some(Notice { owner, granted })
                {
                    break;
                }
            }
        };
        timeout(PATIENCE, hand_over).await.unwrap();
    }
    capture.assert_outage("zookeeper_watch");
    link.operator.sync("/").await.unwrap();
    let left = link.operator.list_children("/synod-lock").await.unwrap();
    assert_eq!(left, ["locks"]);
}

#[tokio::test]
#[cfg_attr(
    all(windows, target_env = "gnu"),
    ignore = "zookeeper-client finds no runtime under MinGW"
)]
async fn a_full_lock_refuses_new_owners_and_serves_the_others() {
    let (_link, server) = linked_server().await;
    let label = "x".repeat(512);
    let reader = |owner| acquire_as(owner, Mode::Shared, &label);
    let mut owners = 0;
    let error = loop {
        match server.execute(&reader(owners)).await {
            Ok(_) => owners += 1,
            Err(error) => break error,
        }
        assert!(owners < 200);
    };
    assert!(error.to_string().contains("exceed 100000 bytes"), "{error}");
    server.execute(&reader(0)).await.unwrap();
    assert_eq!(server.execute(&release(0)).await, Ok(Outcome::Ended));
    server.execute(&reader(owners)).await.unwrap();
}

#[tokio::test]
#[cfg_attr(
    all(windows, target_env = "gnu"),
    ignore = "zookeeper-client finds no runtime under MinGW"
)]
async fn wrong_settings_and_nodes_are_explained() {
    let link = Link::start().await;
    let refuses = async |backend, advice| match server(backend).execute(&acquire(1)).await {
        Err(ServerError::Unusable(why)) => assert!(why.contains(advice), "{why}"),
        other => panic!("{other:?}"),
    };
    refuses(ZooKeeperLocks::new("127.0.0.1:port"), "HOST:PORT").await;
    let elsewhere = ZooKeeperLocks::new(format!("{}/absent", link.address));
    refuses(elsewhere.connector(connector()), "create the chroot").await;

    grant(&*server(backend(&link)), 1).await;
    link.operator.set_data(NODE, b"?", None).await.unwrap();
    refuses(backend(&link), "delete the node").await;

    link.operator.delete(NODE, None).await.unwrap();
    let login = connector().with_auth("digest", b"app:secret");
    let private = backend(&link).connector(login).acl(Acls::creator_all());
    grant(&*server(private), 1).await;
    refuses(backend(&link), "check the login").await;
}

#[tokio::test]
#[cfg_attr(
    all(windows, target_env = "gnu"),
    ignore = "zookeeper-client finds no runtime under MinGW"
)]
async fn the_bytes_of_a_node_are_pinned() {
    let link = Link::start().await;
    grant(&*server(backend(&link)), 1).await;
    link.operator.sync("/").await.unwrap();
    let (data, _) = link.operator.get_data(NODE).await.unwrap();
    let hex = String::from_iter(data.iter().map(|byte| format!("{byte:02x}")));
    let fields = [
        "01",                               // the format of the node
        "00",                               // no node was read
        "01 00000000",                      // the state before: its format, and no leases
        "03000000 6a6f62",                  // the name
        "01000000000000000000000000000000", // the client
        "00000000000000000000000000000000", // the claim and the serial number
        "01 01 0070c9b28b000000",           // an exclusive acquisition for 600 s
        "01000000 61 01",                   // its label, and that it waits in the queue
    ];
    assert_eq!(hex, fields.concat().replace(' ', ""));
}

/// Clients of different releases decide the request in a node again, so other results need a new
/// format in `servers/zookeeper/src/lock/record.rs`. The times meet the limits of hand-overs and waiters.
#[test]
fn the_decisions_of_requests_are_pinned() {
    const MILLISECONDS: [u64; 8] = [0, 0, 0, 1, 499, 500, 2000, 10_000];
    let mut state = LockState::default();
    let mut now = Instant::START;
    let mut last_token = Token(0);
    let mut checksum = 0;
    for zxid in 1..5000 {
        let pick = |what, count| (mix(zxid, what) % count) as usize;
        now = now + Duration::from_millis(MILLISECONDS[pick(0, 8)] / [1, 4][pick(1, 2)]);
        let ttl = Duration::from_secs([2, 10, 30][pick(2, 3)]);
        let operation = match pick(3, 16) {
            0..8 => Operation::Acquire(Terms {
                mode: [
                    Mode::Exclusive,
                    Mode::Shared,
                    Mode::ReadLease,
                    Mode::Permit(2),
                ][pick(4, 4)],
                ttl,
                label: "a".into(),
                waiting: [Waiting::InQueue, Waiting::InQueue, Waiting::No][pick(5, 3)],
            }),
            8..10 => Operation::Renew {
                token: last_token,
                ttl,
            },
            10..15 => Operation::Release(Release {
                linger: Duration::from_secs([0, 0, 0, 1][pick(6, 4)]),
                ..Release::default()
            }),
            _ => Operation::Break("b".into()),
        };
        let (outcome, _) = state.decide(now, zxid, &request(pick(7, 4) as u128, operation));
        if let Outcome::Granted(token) = outcome {
            last_token = token;
        }
        let bytes = outcome.to_bytes().into_iter().chain(state.to_bytes());
        checksum = bytes.fold(checksum, |sum, byte| mix(sum, byte.into()));
    }
    assert_eq!(checksum, 7_839_480_355_363_858_408);
}
