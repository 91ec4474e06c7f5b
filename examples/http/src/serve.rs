//! One node from its start to its graceful stop.

use std::path::PathBuf;
use std::sync::Arc;

use synod::futures::FutureExt as _;
use synod::{Addresses, NodeId, Server};
use tokio::net::TcpListener;

use crate::monitor::Monitor;
use crate::signals::stop_requested;
use crate::stock::Stock;
use crate::{Error, api, page};

/// The settings of a node.
#[derive(Debug)]
pub struct Settings {
    /// The id of this node.
    pub id: u64,
    /// The addresses at which the nodes replicate.
    pub peers: Addresses,
    /// The addresses at which the nodes serve HTTP.
    pub http: Addresses,
    /// The directory of this node.
    pub data: PathBuf,
    /// Whether an empty directory founds the cluster.
    pub found: bool,
}

/// Runs a node until SIGINT or SIGTERM.
///
/// # Errors
///
/// The node cannot start, or has failed.
pub async fn serve(settings: Settings) -> Result<(), Error> {
    let Settings { id, http, .. } = settings;
    let address = http
        .get(&NodeId(id))
        .ok_or_else(|| format!("--http \"{http}\" lacks this node; add {id}=HOST:PORT"))?;
    let listener = TcpListener::bind(address)
        .await
        .map_err(|error| format!("--http: cannot listen at {address}: {error}"))?;

    let monitor = Arc::new(Monitor::default());
    let observer = Arc::clone(&monitor);
    let server = Server::builder("stock", id)
        .peers(settings.peers)
        .data(settings.data)
        .found(settings.found)
        .on_event(move |event| observer.record(id, event))
        .start(Stock::default())
        .await?;
    tokio::spawn(Arc::clone(&monitor).measure(server.node().clone()));

    let routes = api::routes(&server).merge(page::routes(server.node().clone(), monitor, http));
    let stop = stop_requested()?.map(drop).shared();
    // HTTP ends first, because the requests under way need the node.
    tokio::select! {
        failure = server.stopped() => failure?,
        drained = axum::serve(listener, routes).with_graceful_shutdown(stop.clone()) => drained?,
        // A client that never completes its request must not prevent the stop.
        () = stop.then(|()| tokio::time::sleep(2 * api::TIMEOUT)) => {}
    }
    Ok(server.shutdown().await?)
}
