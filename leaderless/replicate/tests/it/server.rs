//! Servers on loopback, with real directories.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use synod_core::io::StorageError;
use synod_hashring::{Node, Rendezvous};
use synod_node::NodeError;
use synod_node::wal::sim_files::SimFiles;
use synod_node::wal::{Wal, WalConfig};
use synod_replicate::machine::StartError;
use synod_replicate::{
    ChangeError, Copies, Layout, MAX_VALUE_BYTES, Members, Seen, Server, ServerBuilder,
    ServerError, Status,
};
use synod_testkit::{capture::Capture, texts::assert_fails};
use tempfile::tempdir;

pub(crate) const LIMIT: Duration = Duration::from_secs(60);

fn node(name: &str) -> ServerBuilder {
    // Each test is a cluster of its own, because it may get a port that another test still dials.
    Server::builder(std::thread::current().name().unwrap(), name)
        .listen("127.0.0.1:0")
        .configure(|config| config.timeout(LIMIT))
}

/// Returns a node of a cluster that keeps one copy of each key.
fn single(name: &str) -> ServerBuilder {
    node(name).copies(Copies::majority(1).unwrap())
}

fn members(servers: &[(&str, &Server)]) -> Members {
    let item = |(name, server): &(&str, &Server)| format!("{name}={},", server.address());
    String::from_iter(servers.iter().map(item)).parse().unwrap()
}

pub(crate) async fn join(servers: &[(&str, &Server)]) {
    for (_, server) in servers {
        server.set_members(members(servers));
    }
    for (_, server) in servers {
        server.ready(LIMIT).await.unwrap();
    }
}

pub(crate) async fn until(mut holds: impl AsyncFnMut() -> bool) {
    let wait = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(LIMIT, wait).await.unwrap();
}

pub(crate) async fn status(server: &Server) -> Status {
    server.values().status().await.unwrap()
}

#[tokio::test]
async fn the_largest_values_outlive_a_lost_node_and_a_restart_of_the_others() {
    let root = tempdir().unwrap();
    let start = async |name| node(name).start(root.path().join(name)).await.unwrap();
    let (a, b, c) = (start("a").await, start("b").await, start("c").await);
    join(&[("a", &a), ("b", &b), ("c", &c)]).await;
    let lost = c.values();
    drop(c);
    until(async || lost.status().await.is_err()).await;
    for byte in 0..3 {
        let value = vec![byte; MAX_VALUE_BYTES];
        a.values()
            .write("k", value, &Seen::default())
            .await
            .unwrap();
    }
    a.shutdown().await.unwrap();
    b.shutdown().await.unwrap();
    assert_eq!(a.ready(LIMIT).await, Err(ServerError::Stopped));

    let start = async |name| {
        let node = node(name).configure(|config| config.timeout(Duration::from_secs(1)));
        node.start(root.path().join(name)).await.unwrap()
    };
    let (a, b) = (start("a").await, start("b").await);
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    let list = format!("a={}, b={}, c={address}", a.address(), b.address());
    for server in [&a, &b] {
        server.set_members(list.parse().unwrap());
    }
    b.ready(LIMIT).await.unwrap();
    let read = async || b.values().read("k").await;
    until(async || read().await.is_ok_and(|all| all.values().len() == 3)).await;
}

#[tokio::test]
async fn a_member_hands_the_only_copy_to_a_node_that_has_never_listed_it() {
    let root = tempdir().unwrap();

    let old = single("old").start(root.path().join("old")).await.unwrap();
    let new = single("new").start(root.path().join("new")).await.unwrap();
    old.values().overwrite("k", "v").await.unwrap();

    let early = old
        .leave(members(&[("old", &old)]), Duration::from_millis(50))
        .await;
    assert!(matches!(early, Err(ServerError::Waiting(..))), "{early:?}");
    old.leave(members(&[("new", &new)]), LIMIT).await.unwrap();
    assert_eq!(new.values().read("k").await.unwrap().values(), ["v"]);
}

#[tokio::test]
async fn a_listing_passes_all_partitions_and_the_empty_key() {
    let root = tempdir().unwrap();
    let server = single("a").start(root.path()).await.unwrap();
    let values = server.values();
    let keys = Vec::from_iter((0..40).map(|length| "k".repeat(length)));
    for key in &keys {
        values.overwrite(key, "v").await.unwrap();
    }

    let mut listed = Vec::new();
    while let page @ [_, ..] = &values.keys(listed.last()).await.unwrap()[..] {
        listed.extend_from_slice(page);
    }
    listed.sort();
    assert_eq!(listed, keys);
}

#[tokio::test]
async fn a_start_refuses_what_belongs_to_others() {
    let root = tempdir().unwrap();
    let a = node("a").start(root.path()).await.unwrap();
    let error = async |node: ServerBuilder| node.start(root.path()).await.unwrap_err();

    let locked = error(node("a")).await;
    assert!(locked.to_string().contains("in use"), "{locked}");
    let other = tempdir().unwrap();
    let used = node("b").listen(a.address()).start(other.path()).await;
    assert!(matches!(used, Err(ServerError::Listen(..))), "{used:?}");

    a.shutdown().await.unwrap();
    let unlisted = Server::builder("shop", "b").members(members(&[("a", &a)]));
    let unnamed = error(Server::builder("shop", " ").listen("127.0.0.1:0")).await;
    assert_eq!(unnamed, ServerError::Name(" ".into()));
    assert_eq!(error(unlisted).await, ServerError::Unlisted("b".into()));

    let mismatch = async |node| match error(node).await {
        ServerError::Settings { why, .. } => why,
        other => panic!("{other}"),
    };
    let why = mismatch(Server::builder("bank", "a").listen("127.0.0.1:0")).await;
    assert!(matches!(why, StartError::OtherCluster { .. }));
    let why = mismatch(node("b")).await;
    assert!(matches!(why, StartError::OtherNode { .. }));
    drop(node(" A").start(root.path()).await.unwrap());
}

#[tokio::test]
async fn a_node_reports_a_peer_of_another_cluster_and_a_namesake() {
    let capture = Capture::start();
    let root = tempdir().unwrap();
    let a = node("a").start(root.path().join("a")).await.unwrap();
    let bank = Server::builder("bank", "b").listen("127.0.0.1:0");
    let bank = bank.start(root.path().join("bank")).await.unwrap();
    a.set_members(members(&[("a", &a), ("b", &bank)]));
    until(async || capture.count("wrong cluster") > 0).await;
    let why = a.ready(Duration::ZERO).await.unwrap_err().to_string();
    assert!(why.contains("no link to b"), "{why}");
    let alone = a.leave(members(&[("b", &bank)]), Duration::ZERO).await;
    assert!(
        matches!(alone, Err(ServerError::TooFew { .. })),
        "{alone:?}"
    );

    // Each of these founds a cluster of its own with its first request.
    let b = single("b").start(root.path().join("b")).await.unwrap();
    let c = single("c").start(root.path().join("c")).await.unwrap();
    for server in [&b, &c] {
        server.values().overwrite("k", "v").await.unwrap();
    }
    c.set_members(members(&[("b", &b), ("c", &c)]));
    until(async || capture.count("founded apart answers at the address of b") > 0).await;
    c.set_members(members(&[("c", &c)]));
    c.ready(LIMIT).await.unwrap();
}

#[tokio::test]
async fn a_new_node_waits_until_a_member_lists_it_and_a_restart_finds_its_address() {
    let root = tempdir().unwrap();
    let start = async |name| single(name).start(root.path().join(name)).await.unwrap();
    let (a, b, c) = (start("a").await, start("b").await, start("c").await);
    join(&[("a", &a), ("b", &b)]).await;
    let new = members(&[("a", &a), ("b", &b), ("c", &c)]);
    c.set_members(new.clone());
    until(async || !status(&c).await.is_listed).await;
    let why = c.ready(Duration::ZERO).await.unwrap_err().to_string();
    assert!(why.contains("does not list this node"), "{why}");
    let unreachable = status(&c).await.unreachable.into_iter();
    let mut names = Vec::from_iter(unreachable.map(|id| c.name(id)));
    names.sort();
    assert_eq!(names, ["a", "b"]);

    a.change_members(new.clone(), LIMIT).await.unwrap();
    let moved = status(&a).await;
    assert_eq!((moved.list, moved.moving_from), (3, None));
    c.ready(LIMIT).await.unwrap();
    a.shutdown().await.unwrap();
    let a = start("a").await;
    assert_eq!(a.members().await, Some(new));
    until(async || status(&a).await.unreachable.is_empty()).await;
}

#[tokio::test]
async fn a_removed_node_is_not_ready_and_waits_to_be_added_again_after_a_restart() {
    let root = tempdir().unwrap();
    let start = async |name| single(name).start(root.path().join(name)).await.unwrap();
    let (a, b) = (start("a").await, start("b").await);
    join(&[("a", &a), ("b", &b)]).await;
    a.change_members(members(&[("a", &a)]), LIMIT)
        .await
        .unwrap();
    until(async || !status(&b).await.is_listed).await;
    assert_eq!(b.ready(LIMIT).await, Err(ServerError::Removed));

    b.shutdown().await.unwrap();
    let b = start("b").await;
    let change = a.change_members(members(&[("a", &a), ("b", &b)]), LIMIT);
    let outcomes = tokio::join!(biased; b.ready(LIMIT), change);
    assert_eq!(outcomes, (Ok(()), Ok(())));
}

#[tokio::test]
async fn a_second_process_under_the_name_of_a_member_is_reported_by_that_name() {
    let capture = Capture::start();
    let root = tempdir().unwrap();
    let start = async |name, path| single(name).start(root.path().join(path)).await.unwrap();
    let (a, b) = (start("a", "a").await, start("b", "b").await);
    join(&[("a", &a), ("b", &b)]).await;
    let other = start("b", "other").await;
    other.set_members(members(&[("a", &a), ("b", &other)]));
    until(async || capture.count(": b runs twice, or also in another cluster") > 0).await;
}

#[tokio::test]
async fn a_refusal_reaches_the_caller_and_leaves_the_node_ready() {
    let root = tempdir().unwrap();
    let start = async |name| node(name).start(root.path().join(name)).await.unwrap();
    let (a, b, c) = (start("a").await, start("b").await, start("c").await);
    join(&[("a", &a), ("b", &b), ("c", &c)]).await;
    a.set_members(members(&[("a", &a), ("b", &b)]));
    let why = a.ready(LIMIT).await.unwrap_err().to_string();
    assert!(why.contains("N is 3, and the new list has only 2"), "{why}");
    a.ready(LIMIT).await.unwrap();

    let change = a.change_members(members(&[("a", &a), ("b", &b)]), LIMIT);
    let (change, health) = tokio::join!(biased; change, a.ready(LIMIT));
    assert_eq!((change.unwrap_err().to_string(), health), (why, Ok(())));

    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (at_a, at_b, at_d) = (a.address(), b.address(), silent.local_addr().unwrap());
    let first = a.change_members(
        format!("a={at_a}, b={at_b}, d={at_d}").parse().unwrap(),
        LIMIT,
    );
    let second = a.change_members(members(&[("a", &a), ("b", &b), ("c", &c)]), LIMIT);
    let (first, second) = tokio::join!(biased; first, second);
    assert_fails(first, "overtaken");
    second.unwrap();
}

#[tokio::test]
async fn a_node_is_ready_and_reports_the_n_of_its_cluster_until_that_is_its_own() {
    let capture = Capture::start();
    let root = tempdir().unwrap();
    let a = single("a").start(root.path().join("a")).await.unwrap();
    a.values().overwrite("k", "v").await.unwrap();
    a.shutdown().await.unwrap();

    let start = async |name| node(name).start(root.path().join(name)).await.unwrap();
    let (a, b, c) = (start("a").await, start("b").await, start("c").await);
    a.ready(LIMIT).await.unwrap();
    until(async || capture.count("is set to N = 3, and the cluster keeps N = 1") > 0).await;
    join(&[("a", &a), ("b", &b), ("c", &c)]).await;
    for server in [&a, &b, &c] {
        until(async || status(server).await.keys == 1).await;
        assert_eq!(status(server).await.copies, 3);
    }
}

#[tokio::test]
async fn a_caller_gets_the_outcome_of_its_own_change_and_only_at_its_end() {
    let root = tempdir().unwrap();
    let start = async |name| {
        // At this rate, no data finishes moving.
        let slow = node(name).configure(|it| it.repair_bytes_per_second(NonZeroU64::MIN));
        let slow = slow.copies(Copies::majority(2).unwrap());
        slow.start(root.path().join(name)).await.unwrap()
    };
    let (a, b, c) = (start("a").await, start("b").await, start("c").await);
    join(&[("a", &a), ("b", &b)]).await;
    for key in 0..16 {
        a.values().overwrite(key.to_string(), "v").await.unwrap();
    }
    let new = members(&[("a", &a), ("b", &b), ("c", &c)]);
    let too_few = async || {
        let refused = a.change_members(members(&[("a", &a)]), LIMIT).await;
        assert_fails(refused, "N is 2");
    };

    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (at_a, at_d) = (a.address(), silent.local_addr().unwrap());
    let unbegun = a.change_members(format!("a={at_a}, d={at_d}").parse().unwrap(), LIMIT);
    let (unbegun, ()) = tokio::join!(biased; unbegun, too_few());

    let cancel = async {
        for server in [&a, &c] {
            until(async || status(server).await.moving_from.is_some()).await;
        }
        too_few().await;
        let old = members(&[("a", &a), ("b", &b)]);
        a.change_members(old, LIMIT).await.unwrap();
    };
    let (on_new, on_member, ()) = tokio::join!(
        biased;
        c.change_members(new.clone(), LIMIT),
        a.change_members(new.clone(), LIMIT),
        cancel
    );
    let overtaken = Err(ServerError::Refused(ChangeError::Overtaken.to_string()));
    assert_eq!([&unbegun, &on_new, &on_member], [&overtaken; 3]);
}

#[tokio::test]
async fn a_node_reports_the_hints_that_it_refuses() {
    let capture = Capture::start();
    let root = tempdir().unwrap();
    let start = async |name| {
        let copies = Copies::new(2).write(1).read(2).unwrap();
        let node = node(name).copies(copies);
        let node = node.configure(|config| config.max_hint_bytes(0));
        node.start(root.path().join(name)).await.unwrap()
    };
    let (a, b, c) = (start("a").await, start("b").await, start("c").await);
    join(&[("a", &a), ("b", &b), ("c", &c)]).await;
    c.shutdown().await.unwrap();
    until(async || status(&a).await.unreachable == [Members::id("c")]).await;
    let members = members(&[("a", &a), ("b", &b), ("c", &c)]);
    let mut keys = (0..).map(|number: u32| number.to_string());
    let key = keys.find(|key| members.layout().preference(key)[2] == Members::id("b"));
    a.values()
        .write(key.unwrap(), "v", &Seen::default())
        .await
        .unwrap();
    until(async || capture.count("refused_hints") > 0).await;
}

#[tokio::test]
async fn a_full_disk_stops_the_node_with_its_cause_and_loses_no_acknowledged_write() {
    let capture = Capture::start();
    let files = SimFiles::new(1);
    let start = async || {
        let config = WalConfig::builder()
            .segment_bytes(16 << 10)
            .build()
            .unwrap();
        let (wal, _) = Wal::open_on(Arc::new(files.clone()), config).unwrap();
        single("a").start_on(Arc::new(wal)).await.unwrap()
    };
    files.set_capacity(256 << 10);
    let server = start().await;
    let mut acknowledged = 0;
    let error = loop {
        let key = acknowledged.to_string();
        match server.values().overwrite(key, vec![7; 8 << 10]).await {
            Ok(_) => acknowledged += 1,
            Err(error) => break error,
        }
    };
    assert!(acknowledged > 0 && error.may_have_effect(), "{error}");
    let cause = server.stopped().await.unwrap_err();
    let ServerError::Failed(NodeError::Storage(StorageError::Full { .. })) = cause else {
        panic!("{cause}");
    };
    assert_eq!(server.ready(LIMIT).await, Err(cause));
    // With its feature `tracing`, the driver names the cause, too.
    assert!(capture.count("no space left") > 0 && capture.count("stopped") > 0);

    files.set_capacity(1 << 20);
    let server = start().await;
    for key in 0..acknowledged {
        let versions = server.values().read(key.to_string()).await.unwrap();
        assert_eq!(versions.values().len(), 1);
    }
}

#[tokio::test]
async fn a_node_whose_files_are_deleted_reports_that_and_acknowledges_nothing() {
    let capture = Capture::start();
    let files = SimFiles::new(1);
    let config = WalConfig::builder().segment_bytes(16 << 10).build();
    let (wal, _) = Wal::open_on(Arc::new(files.clone()), config.unwrap()).unwrap();
    let server = single("a").start_on(Arc::new(wal)).await.unwrap();
    server.values().overwrite("first", "v").await.unwrap();

    files.files().iter().for_each(|(name, _)| files.lose(name));
    let values = server.values();
    let write = async {
        // The later writes need a new segment.
        for key in 0..10 {
            let written = values.overwrite(key.to_string(), vec![7; 8 << 10]).await;
            written.unwrap();
        }
    };
    tokio::select! {
        () = write => panic!("all writes are acknowledged"),
        () = until(async || capture.count("was deleted or replaced") > 0) => {}
    }
    let stopped = tokio::time::timeout(LIMIT, server.shutdown()).await;
    assert_eq!(stopped, Ok(Ok(())));
}

#[test]
fn lists_are_read_as_people_type_them() {
    let refusal = |list: &str| list.parse::<Members>().unwrap_err();
    let plain: Members = "a=x:1,7=[::1]:2".parse().unwrap();
    for list in [
        "7=[::1]:2;a=x:1;",
        "\u{feff}A = X:1\r\n\r\n\t7=[::1]:2\r\n",
        "a=x:1,\u{a0}7=[::1]:2",
    ] {
        assert_eq!(list.parse(), Ok(plain.clone()), "{list:?}");
    }
    assert_eq!(plain.layout().members()[0], synod_core::NodeId(7));
    for item in [
        "x:1",
        "a=x:1 b=y:1",
        "=x:1",
        "a=x",
        "a=x:65536",
        "a=::1:7",
        "a=10.0.0.256:1",
        "a=0.0.0.0:1",
        "a=tcp://x:1",
    ] {
        assert_eq!(refusal(item), ServerError::Member(item.into()));
    }
    for item in ["A=y:1", "b=X:1"] {
        let list = format!("a=x:1, {item}");
        assert_eq!(refusal(&list), ServerError::Twice(item.into()));
    }
    assert!(matches!(refusal(" ,"), ServerError::Member(_)));
}

#[test]
fn a_layout_with_zones_takes_its_ids_from_the_names() {
    let members: Members = "a=x:1, b=x:2, c=x:3".parse().unwrap();
    let in_zones = |names: [&str; 3]| {
        let nodes = names.map(|name| Node::new(Members::id(name)));
        let nodes = [nodes[0], nodes[1], nodes[2].in_zone(1)];
        let layout = Layout::of(&Rendezvous::new(nodes).unwrap());
        members.clone().with_layout(layout)
    };
    let zoned = in_zones(["a", "b", "c"]).unwrap();
    assert!((0..50).all(|key| zoned.layout().preference([key])[..2].contains(&Members::id("c"))));
    let unlisted = ServerError::Unlisted(Members::id("d").to_string());
    assert_eq!(in_zones(["a", "b", "d"]), Err(unlisted));
}
