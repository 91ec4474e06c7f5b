//! Journals that a release has written. The recording says what they contain.

use std::net::TcpListener;
use std::time::Duration;

use synod_core::journal::Journal;
use synod_core::mem::MemNetwork;
use synod_core::{NodeId, Storage as _};
use synod_node::clock::TokioClock;
use synod_node::wal::{Wal, WalConfig};
use synod_node::{Driver, Environment, Limits};
use synod_quorum::ReadWriteQuorums;
use synod_replicate::register::{Abd, Config, Record, Registers};
use synod_replicate::{Copies, Layout, Members, Server, ServerError};
use synod_testkit::recorded;
use synod_testkit::recording::unpack;
use tempfile::TempDir;

use crate::server::{LIMIT, join, until};

const RELEASES: [&str; 7] = [
    "d84831b1", "bb99846e", "845aac3e", "33df8490", "9d79b000", "92fbec9e", "0d6dc23b",
];

fn directories(release: &str, name: &str) -> TempDir {
    let root = TempDir::new().unwrap();
    unpack(&recorded!(release, "journals.txt"), name, root.path());
    root
}

#[tokio::test]
async fn servers_keep_concurrent_values_and_deletions() {
    for release in RELEASES {
        values(directories(release, "values")).await;
    }
}

async fn values(root: TempDir) {
    let start = async |name| {
        let node = Server::builder("released", name)
            .listen("127.0.0.1:0")
            .copies(Copies::majority(2).unwrap())
            .configure(|config| config.timeout(LIMIT));
        node.start(root.path().join(name)).await.unwrap()
    };
    let (a, b) = (start("a").await, start("b").await);
    join(&[("a", &a), ("b", &b)]).await;

    for key in ["early", "late"] {
        let found = a.values().read(key).await.unwrap();
        let mut values = found.values().to_vec();
        values.sort();
        assert_eq!(values, ["a", "b"]);
        let deleted = b.values().read(format!("{key}-deleted")).await.unwrap();
        assert_eq!(deleted.latest(), None);

        a.values().write(key, "new", found.seen()).await.unwrap();
        assert_eq!(b.values().read(key).await.unwrap().values(), ["new"]);
    }
}

/// Only the starts in both journals show that the copy is older. It cannot fill without "c".
#[tokio::test]
async fn a_peer_recognises_an_older_copy() {
    for release in &RELEASES[1..] {
        older_copy(directories(release, "copy")).await;
    }
}

async fn older_copy(root: TempDir) {
    let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let silent = listeners.each_ref().map(|it| it.local_addr().unwrap());
    let list = |a, b| format!("a={a}, b={b}, c={}", silent[2]).parse().unwrap();
    let start = async |name| {
        let node = Server::builder("released", name).members(list(silent[0], silent[1]));
        let node = node.listen("127.0.0.1:0");
        node.start(root.path().join(name)).await.unwrap()
    };
    let b = start("b").await;
    let a = start("a").await;
    for server in [&a, &b] {
        server.set_members(list(a.address(), b.address()));
    }

    a.ready(LIMIT).await.unwrap();
    let copy = b.ready(Duration::from_millis(500)).await;
    assert!(matches!(copy, Err(ServerError::Waiting(..))), "{copy:?}");
}

/// Starts servers of `members.txt` with the list of "a", "b" and "c". Its addresses are silent, so
/// each server has only its own disk.
async fn apart(kind: &str, names: &[&str]) -> (Vec<Server>, TempDir, [TcpListener; 3]) {
    let root = TempDir::new().unwrap();
    unpack(&recorded!("0d6dc23b", "members.txt"), kind, root.path());
    let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [a, b, c] = listeners.each_ref().map(|it| it.local_addr().unwrap());
    let mut servers = Vec::new();
    for name in names {
        let node = Server::builder(kind, name)
            .members(format!("a={a}, b={b}, c={c}").parse().unwrap())
            .listen("127.0.0.1:0")
            .copies(Copies::majority(1).unwrap())
            .configure(|config| config.timeout(LIMIT));
        servers.push(node.start(root.path().join(name)).await.unwrap());
    }
    (servers, root, listeners)
}

fn layout(names: &[&str]) -> Layout {
    Layout::new(names.iter().map(|name| Members::id(name))).unwrap()
}

async fn continue_keys(writer: &Server, reader: &Server) {
    for key in ["1", "2", "3", "4"] {
        let found = writer.values().read(key).await.unwrap();
        assert_eq!(found.values(), [key]);
        writer
            .values()
            .write(key, "new", found.seen())
            .await
            .unwrap();
        assert_eq!(reader.values().read(key).await.unwrap().values(), ["new"]);
    }
}

#[tokio::test]
async fn the_stored_members_outrank_an_old_command_line() {
    let (servers, _root, _silent) = apart("changed", &["a", "b"]).await;
    for server in &servers {
        let status = server.values().status().await.unwrap();
        assert_eq!((status.list, status.is_asking), (3, false));
        assert_eq!(
            status.layout.unwrap().members(),
            layout(&["a", "b"]).members()
        );
    }
    join(&[("a", &servers[0]), ("b", &servers[1])]).await;
    continue_keys(&servers[0], &servers[1]).await;
}

#[tokio::test]
async fn a_change_of_the_members_is_completed() {
    let (servers, _root, _silent) = apart("moving", &["a", "b", "c"]).await;
    let [a, b, c] = &servers[..] else {
        unreachable!()
    };
    for server in [a, b] {
        let status = server.values().status().await.unwrap();
        assert_eq!(status.list, 2);
        assert_eq!(
            status.moving_from.unwrap().members(),
            layout(&["a", "b"]).members()
        );
    }
    join(&[("a", a), ("b", b), ("c", c)]).await;
    until(async || c.values().status().await.unwrap().list == 3).await;
    assert_ne!(c.values().status().await.unwrap().keys, 0);
    continue_keys(c, a).await;
}

#[tokio::test]
async fn registers_keep_their_values() {
    for release in RELEASES {
        registers(directories(release, "registers")).await;
    }
}

async fn registers(root: TempDir) {
    let members = [1, 2].map(NodeId);
    let network = MemNetwork::new(1024);
    let mut nodes = Vec::new();
    for id in members {
        let (wal, _) = Wal::open(root.path().join(id.0.to_string()), WalConfig::default()).unwrap();
        let storage = Journal::<Record>::open(wal).await.unwrap();
        let quorums = ReadWriteQuorums::majority(members).unwrap();
        let mut config = Config::default();
        config.timeout = LIMIT;
        let machine = Abd::new(id, quorums, config, storage.restore().await.unwrap()).unwrap();

        let environment = Environment {
            storage,
            transport: network.join(id),
            clock: TokioClock::new(),
        };
        let (driver, handle, _) = Driver::new(machine, environment, Limits::default());
        tokio::spawn(driver.run());
        nodes.push(Registers::new(handle));
    }

    for key in ["early", "late"] {
        assert_eq!(nodes[0].read(key).await, Ok(Some(key.into())));
        nodes[0].write(key, "new").await.unwrap();
        assert_eq!(nodes[1].read(key).await, Ok(Some("new".into())));
    }
}
