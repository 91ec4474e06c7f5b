//! The start and the end of a node.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use axum::BoxError;
use synod_gossip::{Error, Gossip, StartError};
use synod_replicate::{Copies, Server, ServerError};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::cluster::{COPIES, Cluster, View};
use crate::faults::Fault;
use crate::sessions::Sessions;
use crate::web::{App, routes};

#[derive(clap::Args)]
pub(crate) struct Settings {
    /// The name of this node, which must stay with its data
    #[arg(long)]
    name: String,
    /// The directory of this node
    #[arg(long)]
    data: PathBuf,
    /// The address at which the other nodes reach this one
    #[arg(long, default_value = "127.0.0.1")]
    ip: IpAddr,
    /// The port of HTTP and, over UDP, of gossip; replication takes the next one. 0: any free ports
    #[arg(long, default_value_t = 8000, value_parser = clap::value_parser!(u16).range(..65535))]
    port: u16,
    /// The gossip addresses of some other nodes, as HOST:PORT,HOST:PORT
    #[arg(long)]
    seeds: Option<String>,
    /// Says that only trusted programs can reach the ports, which is required beyond loopback
    #[arg(long, requires = "expect")]
    trusted_network: bool,
    /// The members to wait for before founding a cluster; more than half of its nodes. Required
    /// with --trusted-network
    #[arg(long, default_value_t = 3)]
    expect: usize,
    /// The seconds for which a member that is down keeps its place in the layout
    #[arg(long, default_value_t = 300)]
    grace: u64,
    /// The seconds after which a read or a write of a session fails
    #[arg(long, default_value_t = 2)]
    timeout: u64,
    #[arg(long, hide = true)]
    fault: Option<Fault>,
}

/// Runs a node until `stop` or a failure.
pub(crate) async fn run(
    settings: Settings,
    stop: impl Future<Output = ()>,
) -> Result<(), BoxError> {
    tracing_subscriber::fmt()
        .with_writer(|| synod_monitor::QueuedStderr)
        .init();
    let Settings { name, ip, port, .. } = settings;
    if ip.is_unspecified() {
        return Err(format!("--ip must be an address that other nodes reach, not {ip}").into());
    }
    let address = SocketAddr::new(ip, port);
    let listener = TcpListener::bind(address).await;
    let listener = listener.map_err(|why| format!("cannot listen on {address}: {why}"))?;
    let http = listener.local_addr()?;

    let server = Server::builder("shop", &name)
        .listen(SocketAddr::new(ip, if port == 0 { 0 } else { port + 1 }))
        .trusted_network(settings.trusted_network)
        .configure(move |config| config.timeout(Duration::from_secs(settings.timeout)))
        .copies(Copies::majority(COPIES)?);
    let server = match settings.fault {
        None => match server.start(settings.data).await {
            Err(ServerError::OpenPort { remote, .. }) => return Err(untrusted(&remote)),
            result => result?,
        },
        Some(fault) => fault.start(server, settings.data).await?,
    };
    let mut gossip = Gossip::builder("shop", &name)
        .bind(address)
        .trusted_network(settings.trusted_network)
        .tag("store", server.address().to_string())
        .probe_interval(Duration::from_millis(200));
    if let Some(seeds) = settings.seeds {
        gossip = gossip.seeds([seeds]);
    }
    let gossip = match gossip.start().await {
        Err(StartError::Setting(Error::OpenPort { remote, .. })) => return Err(untrusted(&remote)),
        result => result?,
    };
    println!("http {http} gossip {}", gossip.local().address());

    let (publish, view) = watch::channel(View::default());
    let cluster = Cluster {
        gossip: &gossip,
        server: &server,
        http,
        expect: settings.expect,
        grace: Duration::from_secs(settings.grace),
    };
    let app = App {
        name,
        sessions: Sessions(server.values()),
        view,
    };
    tokio::select! {
        result = cluster.follow(publish) => result?,
        result = axum::serve(listener, routes(app)) => result?,
        result = server.stopped() => result?,
        () = stop => {}
    }
    gossip.leave().await;
    Ok(server.shutdown().await?)
}

/// Names the option of this program in place of the methods of the builders.
fn untrusted(remote: &str) -> BoxError {
    let advice = "pass --trusted-network and --expect if only trusted programs can reach its ports";
    format!("this example has no TLS, and {remote} is not a loopback address; {advice}").into()
}
