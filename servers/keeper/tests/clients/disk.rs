//! Three servers on small file systems, which each server alone sees.

use std::fs::{self, File};
use std::io::Write as _;
use std::process::Command;
use std::time::{Duration, Instant};

use synod_testkit::wait::until_true;
use synod_zookeeper::wire::{ConnectRequest, CreateFlags, ErrorCode, Request};
use tempfile::TempDir;

use crate::client::{Client, create, delete, exists, set_data};
use crate::process::{Ensemble, program};
use crate::support::{call, metric, until};

/// The time-out of the session that must survive.
const SESSION: Duration = Duration::from_secs(8);

/// Mounts the directory in the first argument, and runs the other arguments.
const SCRIPT: &str = r#"mount -t tmpfs -o size=16m tmpfs "$1" && shift && exec "$@""#;

/// Returns the options of `unshare` with which this machine permits a mount.
pub(crate) fn find() -> Result<&'static str, &'static str> {
    let directory = TempDir::new().unwrap();
    let works = |options: &&str| {
        let output = mounting(options).arg(directory.path()).arg("true").output();
        output.is_ok_and(|output| output.status.success())
    };
    let mut ways = ["--mount", "--mount --user --map-root-user"].into_iter();
    ways.find(works).ok_or("cannot mount a tmpfs")
}

fn mounting(options: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args(options.split(' '));
    command.args(["--", "sh", "-c", SCRIPT, "sh"]);
    command
}

pub(crate) fn a_full_disk_refuses_new_data_and_keeps_sessions(options: &str) {
    let mut ensemble = Ensemble::prepare(&["participant"; 3], "minSessionTimeout=8000");
    let mut volumes = Vec::new();
    for server in 0..3 {
        let directory = ensemble.file(server, "synod");
        fs::create_dir(&directory).unwrap();
        let mut command = mounting(options);
        command.arg(&directory).arg(program().get_program());
        let process = ensemble.spawn_by(server, command);
        volumes.push(format!("/proc/{process}/root{}", directory.display()));
    }
    (0..3).for_each(|server| ensemble.wait_until_serving(server));
    let leader = ensemble.leader_among(&[0, 1, 2]);
    let follower = ensemble.addresses[(leader + 1) % 3];
    let handshake = ConnectRequest {
        timeout_ms: SESSION.as_millis() as i32,
        ..ConnectRequest::default()
    };
    let mut client = Client::open(follower, &handshake).unwrap();
    call(&mut client, &create("/own", "", CreateFlags::EPHEMERAL));
    let small = set_data("/own", "");

    // Another program fills the disk of the leader, and the client is on a server with room.
    let ballast = format!("{}/ballast", volumes[leader]);
    let mut file = File::create(&ballast).unwrap();
    file.write_all(&vec![1; 14 << 20]).unwrap();
    until_true(|| is_refused(&mut client, &small));
    until(|| metric(follower, "disk_full").filter(|it| it == "1"));
    drop(file);
    fs::remove_file(ballast).unwrap();
    accepts(&mut client, &small);

    // The client fills all disks.
    let node = |number| create(&format!("/{number}"), [7; 100_000], CreateFlags::PERSISTENT);
    let created = (0..200).position(|number| is_refused(&mut client, &node(number)));
    let created = created.unwrap();
    assert!(created > 30, "{created} nodes");
    let since = Instant::now();
    until(|| {
        call(&mut client, &exists("/own", false));
        (since.elapsed() > SESSION).then_some(())
    });
    let mut other = Client::connect(ensemble.addresses[leader]).unwrap();
    for number in 0..created {
        call(&mut other, &delete(&format!("/{number}")));
        // This client sends no pings, and the deletes may outlast its session.
        call(&mut client, &exists("/own", false));
    }
    accepts(&mut client, &small);
    (0..3).for_each(|server| ensemble.wait_until_serving(server));
}

#[track_caller]
fn is_refused(client: &mut Client, write: &Request) -> bool {
    let error = client.call(write).unwrap().err();
    error.inspect(|it| assert_eq!(*it, ErrorCode::NotReadOnly));
    error.is_some()
}

/// Waits until the server accepts a write.
#[track_caller]
fn accepts(client: &mut Client, write: &Request) {
    until_true(|| !is_refused(client, write));
}
