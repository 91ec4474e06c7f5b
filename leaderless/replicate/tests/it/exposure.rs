//! The rule that beyond loopback a port needs TLS, unless the network is trusted.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use synod_core::NodeId;
use synod_node::stream::{BoxStream, InsecurePlaintext, Secured, Security};
use synod_replicate::{Copies, Server, ServerBuilder, ServerError};
use synod_testkit::capture::Capture;
use tempfile::tempdir;

use crate::server::{LIMIT, until};

fn node(listen: &str) -> ServerBuilder {
    let node = Server::builder("exposure", "a").listen(listen);
    node.copies(Copies::majority(1).unwrap())
}

fn open_port(address: &str, remote: &str) -> ServerError {
    ServerError::OpenPort {
        address: address.into(),
        remote: remote.into(),
    }
}

/// A security layer of the application, which admits no peer.
struct Closed;

#[async_trait::async_trait]
impl Security for Closed {
    async fn connect(&self, _: NodeId, stream: BoxStream) -> io::Result<Secured> {
        self.accept(stream).await
    }

    async fn accept(&self, _: BoxStream) -> io::Result<Secured> {
        Err(io::ErrorKind::PermissionDenied.into())
    }
}

#[tokio::test]
async fn beyond_loopback_a_node_without_tls_does_not_start_or_touch_its_directory() {
    let root = tempdir().unwrap();
    let directory = root.path().join("a");
    let error = async |node: ServerBuilder| node.start(&directory).await.unwrap_err();
    for remote in ["192.0.2.1:7", "[2001:db8::1]:7", "db.invalid:7"] {
        let own = Server::builder("exposure", "a").members(format!("a={remote}").parse().unwrap());
        assert_eq!(error(own).await, open_port(remote, remote));
        for list in [format!("a={remote}"), format!("a=[::1]:7, b={remote}")] {
            let listed = node("127.0.0.1:0").members(list.parse().unwrap());
            assert_eq!(error(listed).await, open_port("127.0.0.1:0", remote));
        }
    }
    for any in ["0.0.0.0:0", "[::]:0"] {
        assert_eq!(error(node(any)).await, open_port(any, any));
        let plain = node(any).security(InsecurePlaintext);
        assert_eq!(error(plain).await, open_port(any, any));
    }
    assert!(!directory.exists());
}

#[tokio::test]
async fn a_node_serves_on_loopback_with_a_security_layer_or_on_a_trusted_network() {
    for node in [
        node("localhost:0"),
        node("0.0.0.0:0").security(Closed),
        node("0.0.0.0:0").trusted_network(true),
    ] {
        let root = tempdir().unwrap();
        let server = node.start(root.path()).await.unwrap();
        server.init(LIMIT).await.unwrap();
        server.ready(LIMIT).await.unwrap();
        server.shutdown().await.unwrap();
    }
}

#[tokio::test]
async fn a_running_node_without_tls_refuses_a_list_with_a_member_beyond_loopback() {
    let capture = Capture::start();
    let root = tempdir().unwrap();
    let server = node("127.0.0.1:0").start(root.path()).await.unwrap();
    server.values().overwrite("key", "value").await.unwrap();
    let before = server.members().await;
    let peer = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let remote = by_name(peer.local_addr().unwrap());
    let refusal = Err(open_port("127.0.0.1:0", &remote));

    let others = format!("b={remote}").parse().unwrap();
    assert_eq!(server.leave(others, Duration::ZERO).await, refusal);
    server.ready(LIMIT).await.unwrap();

    let own = format!("a={}", server.address());
    server.set_members(format!("{own}, b={remote}").parse().unwrap());
    assert!(!server.values().status().await.unwrap().is_asking);
    assert_eq!(server.members().await, before);
    until(async || capture.count("or set trusted_network(true)") > 0).await;
    assert_eq!(server.ready(LIMIT).await, refusal);
    server.ready(LIMIT).await.unwrap();
}

#[tokio::test]
async fn a_node_without_tls_dials_no_stored_member_beyond_loopback() {
    let capture = Capture::start();
    let root = tempdir().unwrap();
    let start = async |name, is_trusted| {
        let node = Server::builder("stored", name).listen("127.0.0.1:0");
        let node = node.copies(Copies::majority(1).unwrap());
        let node = node.trusted_network(is_trusted).wait_for_init(false);
        node.start(root.path().join(name)).await.unwrap()
    };
    let (c, d) = (start("c", true).await, start("d", true).await);
    for server in [&c, &d] {
        let list = format!("c={}, d={}", c.address(), by_name(d.address()));
        server.set_members(list.parse().unwrap());
    }
    until(async || c.members().await.is_some()).await;
    c.ready(LIMIT).await.unwrap();
    c.shutdown().await.unwrap();
    let old_port = std::net::TcpListener::bind(c.address());

    // On a new port, only this node itself could make the link.
    let c = start("c", false).await;
    drop(old_port);
    until(async || capture.count("is not a loopback") > 0).await;
    until(async || capture.count("no link to d") > 0).await;
    assert_eq!(c.values().status().await.unwrap().unreachable.len(), 1);
}

/// The resolvers of Unix read this host as 127.0.0.1. To the rule it is a host name.
fn by_name(address: SocketAddr) -> String {
    format!("0x7f.1:{}", address.port())
}
