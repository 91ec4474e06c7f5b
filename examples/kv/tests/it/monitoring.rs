//! Tests of `status` and `top`.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use rustix::pty::{self, OpenptFlags};
use rustix::termios::{Winsize, tcgetattr, tcsetwinsize};

use crate::support::{Cluster, Process, program, text};

#[test]
fn a_hung_node_is_reported_beside_the_others() {
    let cluster = Cluster::new(3);
    let nodes = [1, 2, 3].map(|id| cluster.start(id));
    let is_healthy = |_| {
        cluster.ask(&["put", "k", "v"]).status.success()
            && cluster.ask(&["status", "--check"]).status.success()
    };
    assert!((0..500).any(is_healthy));
    let status = cluster.told(&["status", "--verbose"]);
    for fact in ["voters    1, 2, 3", "sync      p50", "elections="] {
        assert!(status.contains(fact), "{status}");
    }
    kill_process(Pid::from_child(&nodes[2].0), Signal::STOP).unwrap();
    let top = cluster.told(&["top"]);
    assert!(
        top.contains("hangs") && top.contains("entries/s") && !top.contains('\x1b'),
        "{top}"
    );
    let check = cluster.ask(&["status", "--check"]);
    assert_eq!(check.status.code(), Some(1));
    assert!(
        text(&check.stderr).contains("node 3 does not answer"),
        "{check:?}"
    );
}

#[test]
fn top_restores_the_terminal_after_a_key_and_after_a_signal() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let cluster = format!("--cluster=1={}", silent.local_addr().unwrap());
    for key in [Some(b"q"), Some(b"\x03"), None] {
        let (mut user, terminal) = pseudo_terminal();
        let modes = |user: &File| tcgetattr(user).unwrap().local_modes;
        let before = modes(&user);
        let top = program(&["top", &cluster])
            .env("TERM", "xterm")
            .stdin(terminal.try_clone().unwrap())
            .stdout(terminal)
            .spawn();
        let mut top = Process(top.unwrap());
        read_until(&mut user, "connecting");
        assert_ne!(modes(&user), before);
        match key {
            Some(key) => user.write_all(key).unwrap(),
            None => kill_process(Pid::from_child(&top.0), Signal::TERM).unwrap(),
        }
        assert!(top.end(Duration::from_secs(20)).success());
        let (show_cursor, main_screen) = ("\x1b[?25h", "\x1b[?1049l");
        read_until(&mut user, show_cursor);
        read_until(&mut user, main_screen);
        assert_eq!(modes(&user), before);
    }
}

/// Returns the user's end of a new terminal, and the program's end.
fn pseudo_terminal() -> (File, File) {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let user = pty::openpt(flags).unwrap();
    pty::unlockpt(&user).unwrap();
    let size = Winsize {
        ws_row: 4,
        ws_col: 60,
        ws_xpixel: 0,
        ws_ypixel: 0,
    };
    tcsetwinsize(&user, size).unwrap();
    let terminal = pty::ioctl_tiocgptpeer(&user, flags).unwrap();
    (user.into(), terminal.into())
}

fn read_until(user: &mut File, end: &str) {
    let mut seen = Vec::new();
    while !seen.ends_with(end.as_bytes()) {
        let mut byte = [0];
        assert!(
            user.read_exact(&mut byte).is_ok() && seen.len() < 2000,
            "no {end:?} in {:?}",
            text(&seen)
        );
        seen.extend(byte);
    }
}

#[test]
fn the_check_fails_if_only_a_witness_votes() {
    let cluster = Cluster::new(1);
    let _node = cluster.serve(1, &["--id=1", "--peers", &cluster.peers, "--witness"]);
    cluster.logged(1, "leader in term");
    let check = cluster.ask(&["status", "--check"]);
    assert_eq!(check.status.code(), Some(1), "{check:?}");
    assert!(text(&check.stderr).contains("is not ready"), "{check:?}");
}
