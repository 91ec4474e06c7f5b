//! The signals of the example programs, on Unix and on Windows.
#![allow(
    dead_code,
    unused_imports,
    reason = "each program uses a part of this file"
)]

pub(crate) use system::{Receiver, Signal, hangups, send, stop_requested, user_signals};

#[cfg(unix)]
mod system {
    use std::io;

    use rustix::process::Pid;
    pub(crate) use rustix::process::Signal;
    pub(crate) use tokio::signal::unix::Signal as Receiver;
    use tokio::signal::unix::{SignalKind, signal};

    /// Catches the requests to stop from now on, and returns a future with the reason of the first.
    pub(crate) fn stop_requested() -> io::Result<impl Future<Output = &'static str>> {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        Ok(async move {
            tokio::select! {
                _ = interrupt.recv() => "interrupted",
                _ = terminate.recv() => "told to terminate",
            }
        })
    }

    /// Catches SIGHUP from now on, also after the result is dropped.
    pub(crate) fn hangups() -> io::Result<Receiver> {
        signal(SignalKind::hangup())
    }

    /// Catches SIGUSR1 from now on.
    pub(crate) fn user_signals() -> io::Result<Receiver> {
        signal(SignalKind::user_defined1())
    }

    pub(crate) fn send(process: u32, signal: Signal) -> io::Result<()> {
        let process = Pid::from_raw(process.cast_signed()).ok_or(io::ErrorKind::NotFound)?;
        Ok(rustix::process::kill_process(process, signal)?)
    }
}

#[cfg(windows)]
mod system {
    use std::io;

    use tokio::signal::windows::{ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown};

    /// Catches the requests to stop from now on, and returns a future with the reason of the first.
    /// Windows ends the process 5 s after its console was closed.
    pub(crate) fn stop_requested() -> io::Result<impl Future<Output = &'static str>> {
        let mut interrupt = ctrl_c()?;
        let mut break_key = ctrl_break()?;
        let mut close = ctrl_close()?;
        let mut shutdown = ctrl_shutdown()?;
        Ok(async move {
            tokio::select! {
                _ = interrupt.recv() => "interrupted",
                _ = break_key.recv() => "interrupted",
                _ = close.recv() => "its console was closed",
                _ = shutdown.recv() => "the system shuts down",
            }
        })
    }

    /// The receiver of a signal that Windows does not have.
    pub(crate) struct Receiver;

    #[allow(clippy::needless_pass_by_ref_mut, reason = "the signature of Unix")]
    impl Receiver {
        pub(crate) fn recv(&mut self) -> impl Future<Output = Option<()>> {
            std::future::pending()
        }
    }

    pub(crate) const fn hangups() -> io::Result<Receiver> {
        Ok(Receiver)
    }

    pub(crate) use hangups as user_signals;

    #[allow(clippy::upper_case_acronyms, reason = "the names of Unix")]
    #[derive(Clone, Copy)]
    pub(crate) enum Signal {
        KILL,
        STOP,
        CONT,
        USR1,
    }

    pub(crate) fn send(_: u32, _: Signal) -> io::Result<()> {
        let why = "this demonstration needs the signals of Unix";
        Err(io::Error::new(io::ErrorKind::Unsupported, why))
    }
}
