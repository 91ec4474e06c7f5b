//! Peers and clients on a tonic server. Each stream is a bidirectional call with messages of the
//! type `google.protobuf.BytesValue`, for which prost needs no generated code.

use std::io;
use std::time::Duration;

use axum::extract::{Request as HttpRequest, State};
use axum::http::{self, uri::PathAndQuery};
use axum::{Router, routing::post};
use synod::bytes::Bytes;
use synod::futures::channel::mpsc;
use synod::futures::{StreamExt as _, TryStreamExt as _};
use synod::node::stream::{BoxStream, Tunnel, byte_stream};
use tokio::net::TcpListener;
use tonic::transport::{Endpoint, Server, server::TcpIncoming};
use tonic::{Request, Response, Status, Streaming, body::Body, client, server};
use tonic_prost::ProstCodec;
use tower::service_fn;

use crate::App;

/// The method for peers.
pub const PEERS: &str = "/synod.Tunnel/Peers";
/// The method for remote clients.
pub const CLIENTS: &str = "/synod.Tunnel/Clients";

/// The outgoing messages that wait for the flow control of HTTP/2. Each has at most 64 KiB.
const QUEUE: usize = 8;

/// Spawns the server of the application, with its own service `example.Sum`.
pub fn serve(listener: TcpListener) -> App {
    let app = App::new(tunnel(PEERS), tunnel(CLIENTS));
    let routes = Router::new()
        .route("/example.Sum/Get", post(sum).with_state(app.clone()))
        .route(PEERS, post(accept).with_state(app.peers.clone()))
        .route(CLIENTS, post(accept).with_state(app.clients.clone()));
    // The pings end the calls of clients whose machine has failed. Generated services follow with
    // `add_service`.
    let server = Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(60)))
        .add_routes(routes.into());
    // With a listener of the caller, tonic does not set `TCP_NODELAY`.
    let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
    tokio::spawn(server.serve_with_incoming(incoming));
    app
}

/// Returns a network that calls `method` on other servers.
pub fn tunnel(method: &'static str) -> Tunnel {
    Tunnel::new(move |address| connect(address, method))
}

/// Opens a connection for each call. On a shared one, a backup could use up the window of a peer,
/// and the next attempt after a time-out could use the same dead connection.
async fn connect(address: String, method: &'static str) -> io::Result<BoxStream> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(io::Error::other)?;
    let mut grpc = client::Grpc::new(endpoint.connect().await.map_err(io::Error::other)?);
    grpc.ready().await.map_err(io::Error::other)?;
    let (outgoing, messages) = mpsc::channel::<Bytes>(QUEUE);
    let path = PathAndQuery::from_static(method);
    let call = grpc.streaming(Request::new(messages), path, ProstCodec::default());
    let incoming = call.await.map_err(io::Error::other)?.into_inner();
    Ok(byte_stream(incoming.map_err(io::Error::other), outgoing))
}

async fn accept(State(tunnel): State<Tunnel>, call: HttpRequest) -> http::Response<Body> {
    let method = service_fn(async |request: Request<Streaming<Bytes>>| {
        let remote = request.remote_addr().map(|it| it.to_string());
        let (outgoing, messages) = mpsc::channel::<Bytes>(QUEUE);
        let stream = byte_stream(request.into_inner().map_err(io::Error::other), outgoing);
        let delivered = tunnel.deliver(stream, remote.unwrap_or_default());
        delivered.map_err(|_| Status::unavailable("the node does not listen"))?;
        Ok(Response::new(messages.map(Ok)))
    });
    let mut grpc = server::Grpc::new(ProstCodec::default());
    grpc.streaming(method, call).await
}

async fn sum(State(app): State<App>, call: HttpRequest) -> http::Response<Body> {
    let method = service_fn(async |_: Request<()>| {
        let sum = app.sum().await.map_err(Status::unavailable)?;
        Ok(Response::new(sum))
    });
    let mut grpc = server::Grpc::new(ProstCodec::default());
    grpc.unary(method, call).await
}
