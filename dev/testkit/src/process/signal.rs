//! Signals to processes.

#[cfg(unix)]
pub use rustix::process::Signal;

/// The signals of Unix. Windows can only kill a process, so a test that sends another signal must
/// be ignored there.
#[cfg(windows)]
#[allow(
    missing_docs,
    clippy::upper_case_acronyms,
    reason = "the names of Unix"
)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Signal {
    KILL,
    TERM,
    INT,
    HUP,
    STOP,
    CONT,
}

/// Sends a signal to the process with this id.
#[cfg(unix)]
pub fn send_signal(process: u32, signal: Signal) {
    let process = rustix::process::Pid::from_raw(process.cast_signed()).unwrap();
    rustix::process::kill_process(process, signal).unwrap();
}

/// Kills the process with this id.
#[cfg(windows)]
pub fn send_signal(process: u32, signal: Signal) {
    assert_eq!(signal, Signal::KILL, "Windows has no such signal");
    let mut command = std::process::Command::new("taskkill");
    command.args(["/F", "/PID", &process.to_string()]);
    super::Outcome::of(&mut command).says(0, "");
}
