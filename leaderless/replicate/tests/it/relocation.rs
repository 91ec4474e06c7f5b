//! Copies of directories at other addresses, and the sound clusters that look like them.

use std::fs;
use std::path::Path;

use synod_replicate::{Members, Server};
use synod_testkit::capture::Capture;
use synod_testkit::net::free_address;
use tempfile::{TempDir, tempdir};

use crate::server::{LIMIT, status, until};

/// Returns a list with new addresses for these names.
fn list(names: &str) -> String {
    String::from_iter(names.chars().map(|it| format!("{it}={},", free_address())))
}

async fn start(names: &str, list: &str, root: &Path) -> Vec<Server> {
    let mut servers = Vec::new();
    for name in names.chars().map(String::from) {
        let node = Server::builder("relocation", &name).members(list.parse().unwrap());
        let node = node.configure(|config| config.timeout(LIMIT));
        servers.push(node.start(root.join(name)).await.unwrap());
    }
    servers
}

async fn stop(servers: Vec<Server>) {
    for server in servers {
        server.shutdown().await.unwrap();
    }
}

/// Returns the directories of a stopped cluster with a value of "k".
async fn stopped(names: &str, list: &str) -> TempDir {
    let root = tempdir().unwrap();
    let servers = start(names, list, root.path()).await;
    for server in &servers {
        server.ready(LIMIT).await.unwrap();
    }
    servers[0].values().overwrite("k", "v").await.unwrap();
    stop(servers).await;
    root
}

fn copy(name: &str, root: &Path) -> TempDir {
    let copy = tempdir().unwrap();
    let directory = copy.path().join(name);
    fs::create_dir(&directory).unwrap();
    for file in fs::read_dir(root.join(name)).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), directory.join(file.file_name())).unwrap();
    }
    copy
}

async fn assert_serves(server: &Server) {
    until(async || status(server).await.unreachable.is_empty()).await;
    assert_eq!(server.values().read("k").await.unwrap().values(), ["v"]);
}

#[tokio::test]
async fn a_copy_of_some_directories_never_reaches_the_original() {
    let capture = Capture::start();
    let live = list("abc");
    let root = stopped("abc", &live).await;
    let staging = copy("a", root.path());
    // The original of "a" is down, so its peers would take the copy for it. The copy of "b" is
    // empty, and gets the addresses of the original with the list.
    let original = start("c", &live, root.path()).await;
    let new = list("ab");
    for starts in 1..=2 {
        let copies = start("ab", &new, staging.path()).await;
        for server in &copies {
            let is_apart = async || status(server).await.unreachable == [Members::id("c")];
            until(is_apart).await;
            let members = server.members().await.unwrap();
            assert!(members.iter().eq(new.parse::<Members>().unwrap().iter()));
            // A background task takes the names from the list.
            until(async || server.name(Members::id("c")) == "c").await;
        }
        until(async || capture.count("has only new addresses") == 2 * starts).await;

        // The list of a later call shows nothing of the original, and must not end the rule.
        copies[0].set_members(list("xyz").parse().unwrap());
        assert_eq!(copies[0].members().await.unwrap().iter().count(), 0);
        assert_eq!(status(&original[0]).await.unreachable.len(), 2);
        stop(copies).await;
    }
}

#[tokio::test]
async fn a_cluster_moves_altogether_and_then_grows() {
    let capture = Capture::start();
    let root = stopped("abc", &list("abc")).await;
    let moved = list("abc");
    let servers = start("abc", &moved, root.path()).await;
    assert_serves(&servers[1]).await;

    let grown = moved + &list("d");
    let new = start("d", &grown, root.path()).await;
    let change = servers[0].change_members(grown.parse().unwrap(), LIMIT);
    change.await.unwrap();
    assert_serves(&new[0]).await;
    assert_eq!(servers[1].members().await, grown.parse().ok());
    assert_eq!(capture.count("has only new addresses"), 0);
}

#[tokio::test]
async fn a_member_that_has_moved_finds_all_peers_by_the_address_of_one() {
    let (a, b, c) = (list("a"), list("b"), list("c"));
    let all = format!("{a}{b}{c}");
    let root = stopped("abc", &all).await;
    let _peers = start("bc", &all, root.path()).await;
    let moved = start("a", &(list("a") + &b), root.path()).await;
    assert_serves(&moved[0]).await;
}

#[tokio::test]
async fn members_that_know_each_other_by_other_names_get_a_link_to_a_new_one() {
    let old = list("abc");
    let root = stopped("abc", &old).await;
    // A leading zero of a port makes another text for the same address.
    let servers = start("abc", &old.replace(':', ":0"), root.path()).await;
    let grown = old + &list("d");
    let _new = start("d", &grown, root.path()).await;
    let change = servers[0].change_members(grown.parse().unwrap(), LIMIT);
    change.await.unwrap();
    assert_serves(&servers[1]).await;
}

#[tokio::test]
async fn a_change_replaces_all_members_although_the_lists_share_no_address() {
    let old = list("abc");
    let address = free_address();
    let new = format!("{}f={address}", list("de"));
    let root = stopped("abc", &old).await;
    let former = start("abc", &old, root.path()).await;
    // With the list on all three, they would found a cluster of their own.
    let mut heirs = start("de", &new, root.path()).await;
    let last = Server::builder("relocation", "f").listen(address);
    heirs.push(last.start(root.path().join("f")).await.unwrap());
    let change = former[0].change_members(new.parse().unwrap(), LIMIT);
    change.await.unwrap();
    assert_serves(&heirs[0]).await;
    assert_eq!(former[0].members().await, new.parse().ok());
}
