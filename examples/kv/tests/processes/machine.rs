//! The features of this machine that the faults need, detected by using them.

use std::io::{Read as _, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use libtest_mimic::{Completion, Failed};

use crate::trial::{self, INTERRUPTED, Place, Settings, Spec};

/// The argument, before the name of a trial, for the process inside of the namespaces.
pub(crate) const INSIDE: &str = "--inside";

/// The line that this process prints when its namespaces are ready.
const READY: &str = "the machine permits it";

/// Mounts a file system of the given size in MiB.
pub(crate) fn mount(place: &Path, mebibytes: u64) -> Result<(), String> {
    let told = |error: std::io::Error| format!("{}: {error}", place.display());
    std::fs::create_dir_all(place).map_err(told)?;
    let size = format!("size={mebibytes}m");
    let output = Command::new("mount")
        .args(["-t", "tmpfs", "-o", &size, "tmpfs"])
        .arg(place)
        .output();
    let output = output.map_err(|error| format!("mount: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let why = String::from_utf8_lossy(&output.stderr);
    Err(format!("cannot mount a tmpfs: {}", why.trim()))
}

/// Unmounts a file system of [`mount`]. The end of the namespace would also do that.
pub(crate) fn unmount(place: &Path) {
    let _gone_later = Command::new("umount")
        .arg(place)
        .stderr(Stdio::null())
        .status();
}

/// Checks that a process can be traced, with one whose first sync is made to fail.
pub(crate) fn may_trace() -> Result<(), String> {
    let output = Command::new("strace")
        .args(["-D", "-f", "-qq", "-o", "/dev/null"])
        .args(["-e", "trace=fsync", "-e", "inject=fsync:error=EIO:when=1"])
        .args(["sync", env!("CARGO_MANIFEST_DIR")])
        .env("LC_ALL", "C")
        .output();
    let output = output.map_err(|error| format!("no strace: {error}"))?;
    let why = String::from_utf8_lossy(&output.stderr);
    if why.contains("Input/output error") {
        return Ok(());
    }
    Err(format!("cannot trace: {}", why.trim()))
}

/// Runs a trial in namespaces of its own, as root of the system or of a namespace of users.
pub(crate) fn run_inside(
    name: &str,
    place: Place,
    settings: Settings,
) -> Result<Completion, Failed> {
    let mut why = String::new();
    let own: &[&str] = match place {
        Place::Namespaces => &["--mount", "--net"],
        Place::Disks | Place::Loopback | Place::Proxies => &["--mount"],
    };
    for users in [&[][..], &["--user", "--map-root-user"]] {
        let mut command = Command::new("unshare");
        command.args(own).args(users).arg("--");
        command.arg(std::env::current_exe()?).args([INSIDE, name]);
        command.env("SYNOD_SEED", settings.seed.to_string());
        command.env("SYNOD_SECONDS", settings.seconds.to_string());
        command.env("SYNOD_PROTOCOL", settings.protocol);
        command.stdin(Stdio::piped());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = match command.spawn() {
            Ok(child) => child,
            Err(error) => return Ok(Completion::ignored_with(format!("no unshare: {error}"))),
        };
        // The process ends with this one, or when its standard input is closed.
        let held = child.stdin.take();
        std::thread::spawn(move || {
            while !INTERRUPTED.load(std::sync::atomic::Ordering::Relaxed) {
                std::thread::sleep(Duration::from_millis(50));
            }
            drop(held);
        });
        let output = child.wait_with_output()?;
        let told = String::from_utf8_lossy(&output.stdout).into_owned();
        let complained = String::from_utf8_lossy(&output.stderr).into_owned();
        let Some(told) = told.strip_prefix(READY) else {
            why = format!("{}{}", told.trim(), complained.trim()).replace('\n', "; ");
            continue;
        };
        print_line(told);
        if output.status.success() {
            return Ok(Completion::Completed);
        }
        return Err(complained.into());
    }
    Ok(Completion::ignored_with(why))
}

/// Runs `set_up` inside of the namespaces that [`run_inside`] has made. If it fails, the trial is ignored.
pub(crate) fn enter(set_up: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
    std::thread::spawn(|| {
        let _either_way = std::io::stdin().read_to_end(&mut Vec::new());
        INTERRUPTED.store(true, std::sync::atomic::Ordering::Relaxed);
    });
    set_up()?;
    print_line(READY);
    Ok(())
}

/// Runs a trial of the usual form inside of these namespaces.
pub(crate) fn inside(spec: &Spec, settings: Settings) -> Result<(), String> {
    enter(|| match spec.place {
        Place::Namespaces => crate::network::set_up(spec.nodes),
        Place::Disks | Place::Loopback | Place::Proxies => {
            let place = tempfile::tempdir().map_err(|error| error.to_string())?;
            mount(place.path(), 1)?;
            unmount(place.path());
            Ok(())
        }
    })?;
    let judged = trial::run(spec, settings, &[])?;
    print_line(&judged.summary);
    Ok(())
}

/// Prints a line to standard error.
pub(crate) fn complain(what: &str) {
    let _nobody_listens = writeln!(std::io::stderr(), "{what}");
}

/// Prints a line to standard output with one write, because other trials print at the same time.
pub(crate) fn print_line(what: &str) {
    let line = format!("{}\n", what.trim_end());
    let _nobody_listens = std::io::stdout().write_all(line.as_bytes());
}
