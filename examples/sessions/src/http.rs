//! An HTTP client without a pool of connections.

use std::time::Duration;

use axum::BoxError;
use axum::body::{Body, to_bytes};
use axum::http::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

/// Sends a request, and waits up to `limit` for the whole response.
pub(crate) async fn send(
    address: &str,
    request: Request<Body>,
    limit: Duration,
) -> Result<Response<String>, BoxError> {
    let call = async {
        let stream = TokioIo::new(TcpStream::connect(address).await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
        let exchange = async move {
            let (parts, body) = sender.send_request(request).await?.into_parts();
            let body = to_bytes(Body::new(body), 1 << 20).await?;
            Ok(Response::from_parts(parts, String::from_utf8(body.into())?))
        };
        // The connection ends when the exchange drops the sender, and its errors reach the
        // exchange.
        tokio::join!(exchange, connection).0
    };
    tokio::time::timeout(limit, call).await?
}
