//! Ports on loopback, and requests to them.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

use socket2::{Domain, Socket, Type};

use crate::wait::PATIENCE;

/// The ports of tests. Those of outgoing connections are higher, and those of examples lower.
const PORTS: Range<u16> = 12_000..32_000;

/// The number of ports that a process reserves at once.
const BLOCK: u16 = 50;

static RESERVED: Mutex<Reserved> = Mutex::new(Reserved::new());

/// Returns a free port that no other call returns, in any process, until this process ends.
/// The port therefore stays free before its server starts, and during a restart.
pub fn free_port() -> u16 {
    RESERVED.lock().unwrap().next_port()
}

/// Reserves consecutive ports as [`free_port`] does, for a program that looks for free ones itself.
pub fn reserve_ports() -> Range<u16> {
    RESERVED.lock().unwrap().reserve_block()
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
    // As a server does. On Windows the option would allow a port that is in use.
    probe.set_reuse_address(cfg!(unix)).unwrap();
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

/// The blocks of ports that one process has reserved.
struct Reserved {
    /// A UDP socket at the first port of each block. The kernel gives that port to one process at a
    /// time, and also frees it after a crash. No test gets that port, because it may need UDP.
    locks: Vec<UdpSocket>,
    unused: Range<u16>,
}

impl Reserved {
    const fn new() -> Self {
        Self {
            locks: Vec::new(),
            unused: 0..0,
        }
    }

    fn next_port(&mut self) -> u16 {
        loop {
            match self.unused.find(|port| is_free(*port)) {
                Some(port) => return port,
                None => self.unused = self.reserve_block(),
            }
        }
    }

    fn reserve_block(&mut self) -> Range<u16> {
        // Processes begin at different blocks, because the children of an ended one may still run.
        let blocks = PORTS.step_by(BLOCK.into());
        let count = blocks.len();
        let skipped = std::process::id() as usize % count;
        let mut blocks = blocks.cycle().skip(skipped).take(count);
        let lock = blocks.find_map(|first| UdpSocket::bind(("127.0.0.1", first)).ok());
        let lock = lock.expect("the running tests need fewer ports than `PORTS` has");

        let first = lock.local_addr().unwrap().port();
        self.locks.push(lock);
        first + 1..first + BLOCK
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_port_is_free_for_udp_too() {
        let mut program = Reserved::new();
        for _ in 0..=BLOCK {
            UdpSocket::bind(("127.0.0.1", program.next_port())).unwrap();
        }
    }

    #[test]
    fn two_programs_get_different_ports_before_any_server_listens() {
        let mut programs = [Reserved::new(), Reserved::new()];
        let mut ports = BTreeSet::new();
        for _ in 0..=BLOCK {
            for program in &mut programs {
                assert!(ports.insert(program.next_port()));
            }
        }
    }
}
