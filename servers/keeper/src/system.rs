//! The questions whose answers each operating system gives in its own way.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, ToSocketAddrs as _};
use std::path::Path;
use std::time::Duration;

use socket2::{Domain, Socket, Type};

/// The time in which a listener on this machine accepts a connection.
const CONNECT: Duration = Duration::from_millis(250);

/// Returns whether a process listens at an address of this machine. This blocks.
pub(crate) fn has_listener(address: &str) -> bool {
    if TcpListener::bind(address).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse) {
        return true;
    }
    // Windows and macOS allow a wildcard address beside a specific one, and so need a connection.
    let accepts = |mut address: SocketAddr| {
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        TcpStream::connect_timeout(&address, CONNECT).is_ok()
    };
    !cfg!(target_os = "linux")
        && address
            .to_socket_addrs()
            .is_ok_and(|mut all| all.any(accepts))
}

/// Returns whether a listener of `synod` at `[::]` accepts both IPv6 and IPv4.
pub(crate) fn has_dual_stack() -> bool {
    let any = SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0));
    Socket::new(Domain::IPV6, Type::STREAM, None).is_ok_and(|socket| {
        let takes_ipv4 = cfg!(windows) || socket.only_v6().is_ok_and(|is_only| !is_only);
        takes_ipv4 && socket.bind(&any.into()).is_ok()
    })
}

/// Returns the owner of a directory, if this process runs as root and the owner is another user.
#[cfg(unix)]
pub(crate) fn owner_other_than_root(directory: &Path) -> Option<u32> {
    let owner = std::os::unix::fs::MetadataExt::uid(&directory.metadata().ok()?);
    (rustix::process::geteuid().is_root() && owner != 0).then_some(owner)
}

/// A new file inherits the rights of its directory, whichever user creates it.
#[cfg(windows)]
pub(crate) const fn owner_other_than_root(_: &Path) -> Option<u32> {
    None
}

/// Returns the error with which a write to a directory would fail for lack of rights.
#[cfg(unix)]
pub(crate) fn write_refusal(directory: &Path) -> Option<io::Error> {
    use rustix::fs::{Access, access};
    use rustix::io::Errno;

    let error = access(directory, Access::WRITE_OK | Access::EXEC_OK).err()?;
    matches!(error, Errno::ACCESS | Errno::ROFS).then(|| error.into())
}

/// The first write reports it.
#[cfg(windows)]
pub(crate) const fn write_refusal(_: &Path) -> Option<io::Error> {
    None
}

/// Returns the number of open files. This takes time for each of them.
pub(crate) fn open_files() -> Option<u64> {
    let entries = cfg!(unix).then(|| std::fs::read_dir("/dev/fd").ok())??;
    Some(entries.count() as u64)
}

/// Returns the most files that this process may open, if there is such a limit.
pub(crate) fn file_limit() -> Option<u64> {
    #[cfg(unix)]
    return rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    #[cfg(windows)]
    None
}
