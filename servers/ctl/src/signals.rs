//! The signals that end a command.

use std::io;

use tokio::signal::unix::{SignalKind, signal};

/// Catches SIGINT and SIGTERM from now on, and returns a future that waits for one of them.
pub(crate) fn ended() -> io::Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}
