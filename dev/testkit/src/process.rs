//! Child processes that do not outlive their test.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, ExitStatus};

#[cfg(feature = "programs")]
mod signal;

use crate::wait::until;
#[cfg(feature = "programs")]
pub use signal::{Signal, send_signal};

/// Declares tests that cannot be compiled for this system, so that it reports them as ignored.
#[macro_export]
macro_rules! unavailable {
    ($reason:literal: $($test:ident),+) => {$(
        #[test]
        #[ignore = $reason]
        fn $test() {
            panic!($reason);
        }
    )+};
}

/// A child process that is killed when this value is dropped.
#[derive(Debug)]
pub struct Process(pub Child);

impl Process {
    /// Starts a process.
    #[track_caller]
    pub fn spawn(command: &mut Command) -> Self {
        Self(command.spawn().unwrap())
    }

    /// Sends a signal.
    #[cfg(feature = "programs")]
    pub fn signal(&self, signal: Signal) {
        send_signal(self.0.id(), signal);
    }

    /// Waits for the end of the process, with a time-out.
    #[track_caller]
    pub fn wait(&mut self) -> ExitStatus {
        until(|| self.0.try_wait().unwrap())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have ended by itself.
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

/// Returns whether a kill has ended a process.
pub fn was_killed(status: ExitStatus) -> bool {
    #[cfg(unix)]
    return std::os::unix::process::ExitStatusExt::signal(&status) == Some(9);
    #[cfg(windows)]
    return status.code() == Some(1);
}

/// The result of a program that has ended.
#[derive(Debug)]
pub struct Outcome {
    /// The exit code, unless a signal has ended the program.
    pub code: Option<i32>,
    /// The standard output.
    pub out: String,
    /// The standard error.
    pub err: String,
}

impl Outcome {
    /// Runs a program until it ends.
    #[track_caller]
    pub fn of(command: &mut Command) -> Self {
        let output = command.output().unwrap();
        Self {
            code: output.status.code(),
            out: String::from_utf8(output.stdout).unwrap(),
            err: String::from_utf8(output.stderr).unwrap(),
        }
    }

    /// Returns whether the exit code is 0.
    pub fn is_ok(&self) -> bool {
        self.code == Some(0)
    }

    /// Returns the text of both streams, as an error if the program has failed.
    pub fn result(&self) -> Result<String, String> {
        let text = format!("{}{}", self.out, self.err);
        if self.is_ok() { Ok(text) } else { Err(text) }
    }

    /// Asserts the exit code and a part of either stream, and returns the text of both.
    #[track_caller]
    pub fn says(&self, code: i32, part: &str) -> String {
        let (Ok(text) | Err(text)) = self.result();
        assert_eq!(self.code, Some(code), "{part:?} in:\n{text}");
        assert!(text.contains(part), "no {part:?} in:\n{text}");
        text
    }

    /// Asserts the exit code and a part of the standard error.
    #[track_caller]
    pub fn complains(&self, code: i32, part: &str) {
        self.says(code, part);
        assert!(self.err.contains(part), "{self:#?}");
    }
}

/// Runs the calling test again in a process of its own, which alone calls `test`. On Linux, that
/// process aborts if its heap and its stacks exceed `mebibytes`.
#[track_caller]
pub fn under_memory_cap(mebibytes: usize, test: impl FnOnce()) {
    const CHILD: &str = "SYNOD_UNDER_MEMORY_CAP";
    if std::env::var_os(CHILD).is_some() || !cfg!(target_os = "linux") {
        return test();
    }

    let mut command = with_memory_cap(std::env::current_exe().unwrap(), mebibytes);
    command.env(CHILD, "1");
    // By default, glibc keeps freed memory for the thread that had it. A budget would then count
    // twice whenever its work moves to another thread.
    command.env("MALLOC_ARENA_MAX", "1");
    // The harness names a thread after its test.
    command.args(["--exact", std::thread::current().name().unwrap()]);
    Outcome::of(&mut command).says(0, " 1 passed");
}

/// Returns the command for a program. On Linux, it aborts if its heap and its stacks exceed
/// `mebibytes`.
pub fn with_memory_cap(program: impl AsRef<OsStr>, mebibytes: usize) -> Command {
    if !cfg!(target_os = "linux") {
        return Command::new(program);
    }
    let script = format!("ulimit -d {} && exec \"$0\" \"$@\"", mebibytes << 10);
    let mut command = Command::new("/bin/sh");
    command.args(["-c", &script]).arg(program);
    command
}

/// Opens a file for the output of a process, which continues after a restart.
pub fn log_file(path: impl AsRef<Path>) -> File {
    let file = File::options().create(true).append(true).open(path);
    file.unwrap()
}

/// Returns the command lines of the running processes that name `directory`. This needs Linux.
pub fn processes_about(directory: &Path) -> Vec<String> {
    let directory = directory.to_str().unwrap();
    let all = fs::read_dir("/proc").unwrap().flatten();
    let lines = all.flat_map(|entry| fs::read(entry.path().join("cmdline")));
    let lines = lines.map(|line| String::from_utf8_lossy(&line).replace('\0', " "));
    lines.filter(|line| line.contains(directory)).collect()
}
