//! Peers and clients on the port of an axum server. Each stream is an upgraded HTTP/1.1 connection.

use std::io;
use std::net::SocketAddr;

use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::StatusCode;
use axum::http::header::{CONNECTION, HOST, UPGRADE};
use axum::response::{IntoResponse as _, Response};
use axum::serve::ListenerExt as _;
use axum::{Router, routing::get};
use hyper_util::rt::TokioIo;
use synod::node::stream::{BoxStream, Tunnel};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::compat::TokioAsyncReadCompatExt as _;

use crate::App;

/// The path for peers.
pub const PEERS: &str = "/synod/peers";
/// The path for remote clients.
pub const CLIENTS: &str = "/synod/clients";

/// Spawns the server of the application, with its own route `/sum`.
pub fn serve(listener: TcpListener) -> App {
    let app = App::new(tunnel(PEERS), tunnel(CLIENTS));
    let sum = async |State(app): State<App>| match app.sum().await {
        Ok(sum) => (StatusCode::OK, sum.to_string()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, why),
    };
    let routes = Router::new()
        .route("/sum", get(sum).with_state(app.clone()))
        .route(PEERS, get(accept).with_state(app.peers.clone()))
        .route(CLIENTS, get(accept).with_state(app.clients.clone()))
        .into_make_service_with_connect_info::<SocketAddr>();
    // Without this, a small message may wait 40 ms for the acknowledgement of the previous one.
    let listener = listener.tap_io(|tcp| _ = tcp.set_nodelay(true));
    tokio::spawn(axum::serve(listener, routes).into_future());
    app
}

/// Returns a network that connects to `path` on other servers.
pub fn tunnel(path: &'static str) -> Tunnel {
    Tunnel::new(move |address| connect(address, path))
}

async fn connect(address: String, path: &str) -> io::Result<BoxStream> {
    let tcp = TcpStream::connect(&address).await?;
    tcp.set_nodelay(true)?;
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(tcp));
    let (mut sender, connection) = handshake.await.map_err(io::Error::other)?;
    tokio::spawn(connection.with_upgrades());
    let request = Request::get(path)
        .header(HOST, address)
        .header(CONNECTION, "upgrade")
        .header(UPGRADE, "synod")
        .body(Body::empty())
        .map_err(io::Error::other)?;
    let response = sender.send_request(request).await;
    let response = response.map_err(io::Error::other)?;
    let status = response.status();
    let upgraded = hyper::upgrade::on(response).await;
    let upgraded = upgraded.map_err(|_| io::Error::other(format!("{path} answers {status}")))?;
    Ok(Box::new(TokioIo::new(upgraded).compat()))
}

async fn accept(
    State(tunnel): State<Tunnel>,
    ConnectInfo(remote): ConnectInfo<SocketAddr>,
    request: Request,
) -> Response {
    let headers = [(CONNECTION, "upgrade"), (UPGRADE, "synod")];
    if request
        .headers()
        .get(UPGRADE)
        .is_none_or(|it| it != "synod")
    {
        return (StatusCode::UPGRADE_REQUIRED, headers).into_response();
    }
    if !tunnel.is_open() {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    }
    // The upgrade completes only after the response is sent.
    tokio::spawn(async move {
        if let Ok(upgraded) = hyper::upgrade::on(request).await {
            let stream = Box::new(TokioIo::new(upgraded).compat());
            _ = tunnel.deliver(stream, remote.to_string());
        }
    });
    (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
}
