//! The ports for clients, without TLS and with it.

use std::error::Error as StdError;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::select_all;
use socket2::SockRef;
use synod_monitor::Task;
use tokio::net::{TcpListener, TcpSocket, TcpStream, lookup_host};
use tokio::task::JoinSet;

use crate::config::{Address, Config};
use crate::connection::{Admitted, SecurePort};
use crate::error::Error;
use crate::renewal;
use crate::shared::Shared;

/// The most connections that wait to be accepted. All clients of a failed server arrive at once.
const BACKLOG: u32 = 4096;

/// The pause after a failure to accept, which may pass, such as a lack of file descriptors.
pub(crate) const PAUSE: Duration = Duration::from_millis(50);

/// The ports for clients.
pub(crate) struct Ports {
    /// The address of the first port.
    address: SocketAddr,
    open: Vec<Port>,
}

struct Port {
    listener: TcpListener,
    secure: Option<Arc<SecurePort>>,
}

impl Ports {
    pub(crate) async fn open(config: &Config) -> Result<Self, Error> {
        let security = &config.security;
        let mut open = Vec::new();
        if config.has_plain_port {
            open.push(Port::open(&config.client_address, None).await?);
        }
        if let (Some(address), Some(tls)) = (&security.secure_address, &security.clients) {
            open.push(Port::open(address, Some(SecurePort::new(tls, config.id.0))).await?);
        }
        let address = open[0].listener.local_addr().map_err(Error::system)?;
        Ok(Self { address, open })
    }

    pub(crate) const fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Accepts connections, each into a task in `connections`. No error ends it.
    pub(crate) async fn serve(self, shared: &Arc<Shared>, connections: &mut JoinSet<()>) -> ! {
        tokio::select! {
            never = run(shared, self.open, connections) => never,
            never = renewal::run(shared) => never,
        }
    }
}

impl Port {
    async fn open(address: &Address, secure: Option<Arc<SecurePort>>) -> Result<Self, Error> {
        let listener = bind(address).await.map_err(|error| Error::Listen {
            address: address.to_string(),
            error: Arc::new(error),
        })?;
        Ok(Self { listener, secure })
    }
}

/// Opens the port. Without a host it takes IPv6 and IPv4, or IPv4 on a machine without IPv6.
pub(crate) async fn bind(address: &Address) -> io::Result<TcpListener> {
    let port = address.port;
    let candidates = match &address.host {
        Some(host) => {
            let mut found = Vec::from_iter(lookup_host((host.as_str(), port)).await?);
            // The JVM prefers IPv4, in servers and in clients.
            found.sort_by_key(SocketAddr::is_ipv6);
            found
        }
        None => vec![
            (Ipv6Addr::UNSPECIFIED, port).into(),
            (Ipv4Addr::UNSPECIFIED, port).into(),
        ],
    };
    let mut outcome = Err(ErrorKind::AddrNotAvailable.into());
    for candidate in candidates {
        outcome = listen(candidate);
        // Another server on one of the addresses would get some of the clients.
        if !matches!(&outcome, Err(error) if error.kind() != ErrorKind::AddrInUse) {
            break;
        }
    }
    outcome
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    if address.is_ipv6() {
        SockRef::from(&socket).set_only_v6(false)?;
    }
    // A restart must not wait for the connections of the earlier process.
    socket.set_reuseaddr(cfg!(unix))?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

async fn run(shared: &Arc<Shared>, mut ports: Vec<Port>, connections: &mut JoinSet<()>) -> ! {
    let task = Task::start("keeper_listener", shared.config.id.0);
    loop {
        // The ports take turns, so that a flood at one leaves the other usable.
        ports.rotate_left(1);
        let accepting = ports.iter().map(|port| Box::pin(port.listener.accept()));
        let (accepted, index, _) = select_all(accepting).await;
        match accepted {
            Ok((stream, peer)) => {
                while connections.try_join_next().is_some() {}
                match admit(shared, &stream, peer) {
                    Ok(admitted) => {
                        match ports[index].secure.clone() {
                            Some(port) => connections.spawn(admitted.run_secure(stream, port)),
                            None => connections.spawn(admitted.run_plain(stream)),
                        };
                        task.succeeded();
                    }
                    Err(error) => task.failed(shared.now(), format_args!("{peer}: {error}")),
                }
            }
            Err(error) => {
                task.failed(shared.now(), error);
                shared.sleep(PAUSE).await;
            }
        }
    }
}

fn admit(
    shared: &Arc<Shared>,
    stream: &TcpStream,
    mut peer: SocketAddr,
) -> Result<Admitted, Box<dyn StdError>> {
    // ACLs and limits must see `10.0.0.1`, and not `::ffff:10.0.0.1`.
    peer.set_ip(peer.ip().to_canonical());
    // macOS refuses this for a connection that a probe has reset. The first read ends it.
    _ = stream.set_nodelay(true);
    let mut password = [0; 16];
    getrandom::fill(&mut password)?;
    let (id, client) = shared.accept(peer, password)?;
    let shared = Arc::clone(shared);
    Ok(Admitted {
        shared,
        id,
        client,
        peer,
    })
}
