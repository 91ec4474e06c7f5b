//! Bad settings, wrong directories and missing peers.

use std::time::Duration;

use synod::{Addresses, Protocol, Server};

use crate::support::{Site, assert_says, refuses, serve};

#[tokio::test]
async fn a_bad_setting_is_named_and_creates_nothing() {
    let site = Site::new(1);
    let node = || site.node(1).found(true);
    for (builder, text) in [
        (
            Server::builder("My Orders", 1),
            "cluster: \"My Orders\" must have",
        ),
        (Server::builder("orders", 1), "peers: \"\" names no node"),
        (Server::named("orders", "a"), "no node; write NAME=HOST"),
        (node().peers("2=a:1"), "lacks this node; add 1=HOST:PORT"),
        (node().data(""), "data: is not set"),
        (node().client_memory(256), "256 bytes must be at least 16"),
        (node().join(true), "join: excludes found(true)"),
        (
            node().raft(|raft| raft.heartbeat_interval(Duration::from_secs(9))),
            "heartbeat_interval (9s)",
        ),
        (site.node(1), "has no data"),
    ] {
        refuses(builder, text).await;
        assert!(!site.data(1).exists());
    }
}

#[tokio::test]
async fn a_wrong_directory_is_refused_and_stays_intact() {
    let (site, server) = Site::single().await;
    server.client().submit("a".into()).await.unwrap();
    refuses(site.node(1), "in use").await;
    let elsewhere = || site.node(1).data(site.data(2));
    refuses(elsewhere().found(true), "cannot listen at 127.0.0.1").await;
    server.shutdown().await.unwrap();
    for (builder, text) in [
        (
            Server::builder("billing", 1).peers(&site.peers),
            "belongs to the cluster \"orders\", not \"billing\"",
        ),
        (Server::builder("orders", 2).peers("2=127.0.0.1:1"), "n1"),
        (site.node(1).protocol(Protocol::Zab), "written by raft"),
    ] {
        refuses(builder.data(site.data(1)).found(true), text).await;
    }
    // The failed start has left an empty log there.
    refuses(elsewhere(), "has no data").await;
    let moved = serve(site.node(1).peers(Site::new(1).peers)).await;
    assert_eq!(moved.client().query("a").await, Ok(1));
}

#[tokio::test]
async fn missing_peers_are_named_with_their_addresses() {
    let (site, short) = (Site::new(2), Duration::from_millis(50));
    let at = |id| format!("node {id} at {}", site.address(id));
    refuses(site.node(2).found(true).founder_timeout(short), &at(1)).await;
    let first = serve(site.node(1).found(true)).await;
    assert_says(first.ready(short).await, &at(2));
    assert_says(
        first.client().with_timeout(short).submit("a".into()).await,
        &at(2),
    );
    let second = serve(site.node(2).found(true)).await;
    assert_eq!(second.client().submit("a".into()).await, Ok(1));
}

#[test]
fn a_list_is_read_as_people_write_it() {
    for list in [
        "1=a:1,2=[::1]:2",
        "\u{feff} 2 = [::1]:2 ;\r\n1=a:1,\n",
        "1=a:1\r2=[::1]:2\u{a0}",
    ] {
        assert_eq!(
            list.parse::<Addresses>().unwrap().to_string(),
            "1=a:1, 2=[::1]:2"
        );
    }
    for (list, text) in [
        ("a:1", "must be ID=HOST:PORT"),
        ("x=a:1", "number of a node"),
        ("1=a:0", "port from 1"),
        ("1=a:1 2=b:2", "by commas"),
        ("1=http://a:1", "without a scheme"),
        ("1=::1:7", "[::1]"),
        ("1=10.0.0.256:7", "IP address"),
        ("1=a:1,1=b:1", "node 1 twice"),
        ("1=a:1,2=A:1", "address of node 1"),
    ] {
        assert_says(list.parse::<Addresses>(), text);
    }
}

#[tokio::test]
async fn a_server_survives_its_observer_and_refuses_requests_after_its_end() {
    let site = Site::new(2);
    let servers = site
        .found(|builder| builder.on_event(|_| std::panic::resume_unwind(Box::new(()))))
        .await;
    let client = servers[0].client().with_timeout(crate::support::PATIENCE);
    assert_eq!(client.submit("n".into()).await, Ok(1));
    servers[0].shutdown().await.unwrap();
    assert_says(client.submit("n".into()).await, "the server was shut down");
}

#[tokio::test]
async fn the_first_session_of_a_cluster_does_not_expire_at_its_first_command() {
    use futures::StreamExt as _;
    use synod::core::session::SessionCommand;
    use synod::core::{Decode as _, LogIndex};

    let site = Site::new(1);
    let server = site
        .found(|builder| builder.protocol(Protocol::Zab))
        .await
        .remove(0);
    let mut entries = server.node().committed_from(LogIndex(1));
    assert_eq!(server.client().submit("a".into()).await, Ok(1));
    loop {
        let entry = entries.next().await.unwrap().unwrap();
        if let Ok(SessionCommand::Open { time, .. }) = SessionCommand::decode_all(entry.payload) {
            return assert_ne!(time, 0);
        }
    }
}
