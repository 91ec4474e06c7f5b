//! The sockets and limits that differ between operating systems.

use std::io;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs as _};
use std::time::Duration;

use socket2::{Domain, Socket, TcpKeepalive, Type};

/// The connections that may wait to be accepted. All clients connect at once after a failover.
const BACKLOG: i32 = 1024;

/// Listens at the first address of `host:port` that can be used. This blocks.
pub(crate) fn listen(address: &str) -> io::Result<TcpListener> {
    let why = "could not resolve to any addresses";
    let mut outcome = Err(io::Error::new(io::ErrorKind::InvalidInput, why));
    for address in address.to_socket_addrs()? {
        outcome = outcome.or_else(|_| listen_at(address));
    }
    outcome
}

fn listen_at(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    // A restart must not wait for the connections of the earlier process. Windows never does, and
    // there the option would take a port that is in use.
    socket.set_reuse_address(cfg!(unix))?;
    if cfg!(windows) && address.is_ipv6() {
        // `[::]` also accepts IPv4, as it does elsewhere.
        socket.set_only_v6(false)?;
    }
    // Accepted connections inherit the probes, which detect a machine that has failed. macOS would
    // run their timer on the listener itself, and then close it.
    if !cfg!(target_vendor = "apple") {
        let probes = TcpKeepalive::new()
            .with_time(Duration::from_secs(60))
            .with_interval(Duration::from_secs(10));
        socket.set_tcp_keepalive(&probes)?;
    }
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// Returns the most files that this process may open (`ulimit -n`), if there is such a limit.
pub(crate) fn file_limit() -> Option<u64> {
    #[cfg(unix)]
    return rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    #[cfg(not(unix))]
    None
}
