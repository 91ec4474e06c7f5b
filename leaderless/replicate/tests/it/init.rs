//! The rule that beyond loopback, empty servers wait for an operator.

use std::fs::File;
use std::time::Duration;

use synod_replicate::{Copies, Members, Server, ServerBuilder, ServerError};
use synod_testkit::net::free_address;
use synod_testkit::{capture::Capture, texts::assert_fails};
use tempfile::tempdir;

use crate::server::{LIMIT, status, until};

const WAITS: &str = "is empty, and waits for `touch init`";

fn single(listen: &str) -> ServerBuilder {
    let node = Server::builder("init", "a").listen(listen);
    let node = node.copies(Copies::majority(1).unwrap());
    node.trusted_network(true)
}

#[tokio::test]
async fn beyond_loopback_only_a_file_that_appears_after_the_start_founds_a_cluster() {
    let capture = Capture::start();
    let root = tempdir().unwrap();
    let file = root.path().join("init");
    File::create(&file).unwrap();
    let server = single("0.0.0.0:0").start(root.path()).await.unwrap();
    assert_eq!(capture.count("counts only if you create it while"), 1);
    until(async || capture.count(WAITS) > 0).await;
    assert_fails(server.ready(Duration::ZERO).await, WAITS);

    File::create(&file).unwrap();
    server.ready(LIMIT).await.unwrap();
    assert!(!file.exists());
    assert_eq!(server.init(LIMIT).await, Err(ServerError::Exists));
    server.shutdown().await.unwrap();
    let server = single("0.0.0.0:0").start(root.path()).await.unwrap();
    server.ready(LIMIT).await.unwrap();
}

#[tokio::test]
async fn the_setting_outranks_the_addresses_of_the_builder_and_of_a_later_list() {
    // No node dials its own address.
    let remote: Members = "a=a.invalid:7".parse().unwrap();
    let local = || single("127.0.0.1:0");
    for (node, later, waits) in [
        (local(), None, false),
        (local().wait_for_init(true), None, true),
        (local().members(remote.clone()), None, true),
        (local(), Some(&remote), true),
        (local().wait_for_init(false), Some(&remote), false),
        (single("0.0.0.0:0").wait_for_init(false), None, false),
    ] {
        let root = tempdir().unwrap();
        let server = node.start(root.path()).await.unwrap();
        if let Some(list) = later {
            server.set_members(list.clone());
        }
        assert_eq!(status(&server).await.waits_for_init, waits);
        assert_eq!(server.ready(Duration::ZERO).await.is_err(), waits);
    }
}

#[tokio::test]
async fn init_names_the_absent_founder_and_succeeds_once_that_runs() {
    let root = tempdir().unwrap();
    let [a, b, c] = [(); 3].map(|()| free_address());
    let members: Members = format!("a={a}, b={b}, c={c}").parse().unwrap();
    let start = async |name| {
        let node = Server::builder("init", name).members(members.clone());
        let node = node.wait_for_init(true);
        node.start(root.path().join(name)).await.unwrap()
    };
    let (a, b) = (start("a").await, start("b").await);
    until(async || status(&a).await.unreachable.len() == 1).await;
    let why = a.init(Duration::ZERO).await.unwrap_err().to_string();
    assert!(why.ends_with("no link to c"), "{why}");

    let c = start("c").await;
    b.init(LIMIT).await.unwrap();
    for server in [&a, &b, &c] {
        server.ready(LIMIT).await.unwrap();
    }
}
