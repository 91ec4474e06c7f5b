//! The signals and the limits of the program, which differ between operating systems.

use std::io;

/// Catches SIGINT and SIGTERM from now on, and returns a future that waits for one of them.
#[cfg(unix)]
pub(crate) fn ended() -> io::Result<impl Future<Output = ()>> {
    use tokio::signal::unix::{SignalKind, signal};

    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}

/// Catches Ctrl-C, Ctrl-Break, and the end of the console or the system from now on, and returns a
/// future that waits for one of them. Windows ends the process 5 s after its console was closed.
#[cfg(windows)]
pub(crate) fn ended() -> io::Result<impl Future<Output = ()>> {
    use tokio::signal::windows::{ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown};

    let mut interrupt = ctrl_c()?;
    let mut break_key = ctrl_break()?;
    let mut close = ctrl_close()?;
    let mut shutdown = ctrl_shutdown()?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = break_key.recv() => {}
            _ = close.recv() => {}
            _ = shutdown.recv() => {}
        }
    })
}

/// Ignores SIGHUP. Tools send it to rotate logs or to reload, and by default it would kill the
/// server.
pub(crate) fn ignore_hangups() -> io::Result<()> {
    // The handler stays installed.
    #[cfg(unix)]
    drop(tokio::signal::unix::signal(
        tokio::signal::unix::SignalKind::hangup(),
    )?);
    Ok(())
}

/// Allows as many connections as the hard limit does. The JVM does the same, so services that were
/// written for ZooKeeper often leave the soft limit at 1,024.
#[cfg(unix)]
pub(crate) fn raise_file_limit() -> io::Result<()> {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

    /// The greatest limit that all versions of macOS accept. Its hard limit is infinite.
    const OPEN_MAX: u64 = 10_240;

    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raise_to = |current| setrlimit(Resource::Nofile, Rlimit { current, maximum });
    let at_least_open_max = current.map(|limit| limit.max(OPEN_MAX));
    Ok(raise_to(maximum).or_else(|_| raise_to(at_least_open_max))?)
}

#[cfg(windows)]
pub(crate) const fn raise_file_limit() -> io::Result<()> {
    Ok(())
}
