//! The program of `docs/using/transport.md`, which is only compiled.
#![allow(dead_code, unused_variables, reason = "the page shows no use")]

use std::error::Error;
use std::io;

use synod::node::stream::{BoxStream, Tunnel};
use synod::{ClientBuilder, Server};
use synod_transport::Sum as Stock;
use tokio::net::TcpListener;

async fn page(listener: TcpListener) -> Result<(), Box<dyn Error>> {
    let peers = Tunnel::new(|address| connect(address, "/synod/peers"));
    let clients = Tunnel::new(|address| connect(address, "/synod/clients"));
    // The handler of each path calls `peers.deliver(stream, remote)` or `clients.deliver(stream, remote)`.
    tokio::spawn(serve(listener, peers.clone(), clients.clone()));

    let server = Server::named("orders", "orders-0")
        .peers("orders-0=a:8080, orders-1=b:8080, orders-2=c:8080")
        .peer_network(peers)
        .client_network(clients)
        .tls("tls/nodes.pem", "tls/nodes.key", "tls/ca.pem")
        .data("/var/lib/orders")
        .start(Stock::default())
        .await?;

    // In another process:
    let network = Tunnel::new(|address| connect(address, "/synod/clients"));
    let remote = ClientBuilder::new("orders", "a:8080").network(network);
    let remote = remote.tls("tls/client-admin.pem", "tls/client-admin.key", "tls/ca.pem");
    let client = remote.clone().connect::<Stock>().await?;
    let admin = remote.build_admin()?;
    Ok(())
}

async fn connect(address: String, path: &str) -> io::Result<BoxStream> {
    Err(io::ErrorKind::Unsupported.into())
}

async fn serve(listener: TcpListener, peers: Tunnel, clients: Tunnel) {}
