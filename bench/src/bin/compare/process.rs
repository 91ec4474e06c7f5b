//! Runs a part so that none of its servers outlives it.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};

const POLL: Duration = Duration::from_millis(100);

/// The time that an interrupted part has to stop its servers and remove their data.
const GRACE: Duration = Duration::from_secs(10);

/// The receiver of the signals that would end this process.
pub struct Supervisor(Arc<AtomicBool>);

impl Supervisor {
    pub fn new() -> io::Result<Self> {
        let flag = Arc::default();
        for signal in [SIGHUP, SIGINT, SIGQUIT, SIGTERM] {
            signal_hook::flag::register(signal, Arc::clone(&flag))?;
        }
        Ok(Self(flag))
    }

    pub fn is_interrupted(&self) -> bool {
        self.0.load(Relaxed)
    }

    /// Runs a command in a process group of its own, and kills what is left of that group.
    pub fn run(&self, command: &mut Command) -> io::Result<ExitStatus> {
        let mut child = command.stdin(Stdio::null()).process_group(0).spawn()?;
        let pid = Pid::from_child(&child);

        let mut deadline = None;
        while child.try_wait()?.is_none() && deadline.is_none_or(|end| Instant::now() < end) {
            if self.is_interrupted() && deadline.is_none() {
                kill_process(pid, Signal::TERM)?;
                deadline = Some(Instant::now() + GRACE);
            }
            sleep(POLL);
        }

        // This fails if the group is empty, as it is after an orderly end.
        let _ = kill_process_group(pid, Signal::KILL);
        child.wait()
    }
}

#[test]
fn no_server_outlives_a_crash_or_an_interruption() -> io::Result<()> {
    for end in ["kill -KILL $$", "kill -INT $PPID; wait"] {
        let (output, pipe) = io::pipe()?;
        let script = format!("(sleep 30; echo alive) & {end}");
        let status =
            Supervisor::new()?.run(Command::new("sh").args(["-c", &script]).stdout(pipe))?;
        assert!(!status.success());
        assert_eq!(io::read_to_string(output)?, "");
    }
    Ok(())
}
