//! Ports on loopback, and requests to them.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use socket2::{Domain, Socket, Type};

use crate::wait::PATIENCE;

/// Returns a free port below those of outgoing connections, so that it stays free during a restart.
pub fn free_port() -> u16 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    loop {
        let offset = std::process::id() % 50 * 400 + NEXT.fetch_add(1, Ordering::Relaxed);
        let port = (12_000 + offset % 20_000) as u16;
        if is_free(port) {
            return port;
        }
    }
}

/// Returns `127.0.0.1:PORT` with a [`free_port`].
pub fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

/// Returns whether a server could listen at `port`.
pub fn is_free(port: u16) -> bool {
    // The probe does not listen. A child that another test is starting has copies of all
    // descriptors until its `exec`, and the copy of a listener would keep the port.
    let probe = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    probe.set_reuse_address(true).unwrap();
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    probe.bind(&address.into()).is_ok()
}

/// Sends `request`, and returns all that the server sends until it closes the connection.
pub fn exchange(server: SocketAddr, request: &str, timeout: Duration) -> io::Result<String> {
    let mut stream = TcpStream::connect(server)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.write_all(request.as_bytes())?;
    io::read_to_string(stream)
}

/// Sends a request of HTTP, or its beginning.
pub fn send(server: SocketAddr, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(server).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    // A server that refuses a long request resets the connection after its response.
    drop(stream.write_all(request.as_bytes()));
    stream
}

/// A response of HTTP.
#[derive(Debug)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The first line and the headers.
    pub head: String,
    /// The body as it was sent.
    pub body: String,
}

impl Response {
    /// Reads until the server closes or resets the connection.
    pub fn read(mut stream: TcpStream) -> Self {
        let mut text = String::new();
        drop(stream.read_to_string(&mut text));
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        Self {
            status: head[9..12].parse().unwrap(),
            head: head.into(),
            body: body.into(),
        }
    }
}
