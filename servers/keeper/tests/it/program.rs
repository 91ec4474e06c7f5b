//! The command line, the exit codes and the signals.

use std::fs;
use std::net::TcpListener;
use std::process::{Command, Stdio};

use rustix::process::Signal;
use synod_testkit::process::Process;
use synod_zookeeper::wire::CreateFlags;
use tempfile::TempDir;

use crate::client::{Client, create, exists};
use crate::process::{Ensemble, program};
use crate::support::{ask, until};

/// Returns the exit code, and the standard output followed by the standard error.
fn run(command: &mut Command) -> (i32, String) {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat());
    (output.status.code().unwrap(), text.unwrap())
}

#[test]
fn arguments_are_explained_and_checked() {
    for (arguments, code, text) in [
        ("--help", 0, "Usage: synod-keeper"),
        (
            "--version",
            0,
            concat!("synod-keeper ", env!("CARGO_PKG_VERSION"), "\n"),
        ),
        (
            "--check --port",
            2,
            "\"--port\" is not an option; see --help",
        ),
        ("a.cfg b.cfg", 2, "\"b.cfg\" is a second file"),
        ("import", 2, "import needs one zoo.cfg"),
        ("import a.cfg --from", 2, "\"--from\" needs a value"),
        ("restore a.cfg", 2, "restore needs a backup and a zoo.cfg"),
        ("export --check a.cfg", 2, "--check is only for"),
        ("--from old a.cfg", 2, "--from is only for import"),
        ("import --name x a.cfg", 2, "--name is only for restore"),
        ("/no/zoo.cfg", 2, "cannot read /no/zoo.cfg: "),
    ] {
        let outcome = run(program().args(arguments.split(' ')));
        assert!(outcome.0 == code && outcome.1.contains(text), "{outcome:?}");
    }
}

#[test]
fn without_a_file_it_is_one_server_on_loopback() {
    let directory = TempDir::new().unwrap();
    let data = directory.path().canonicalize().unwrap().join("keeper-data");
    let summary =
        format!("a standalone server on zab, clients at 127.0.0.1:2181, data in {data:?}\n");
    assert_eq!(
        run(program().arg("--check").current_dir(&directory)),
        (0, summary)
    );
    assert!(!data.exists());
}

#[test]
fn options_of_the_jvm_in_the_environment_are_not_dropped() {
    let file = Ensemble::prepare(&["participant"], "tickTme=1");
    let check = |name, flags| {
        run(program()
            .arg("--check")
            .arg(file.file(0, "zoo.cfg"))
            .env(name, flags))
    };
    for name in [
        "JVMFLAGS",
        "SERVER_JVMFLAGS",
        "KAFKA_OPTS",
        "JAVA_OPTS",
        "_JAVA_OPTIONS",
    ] {
        let (code, text) = check(name, "-Xmx1g -Dzookeeper.audit.enable=true");
        assert!(
            code == 2 && text.contains(&format!("{name}: audit.enable")),
            "{text}"
        );
    }
    let (code, text) = check("JVMFLAGS", "-Xmx1g -Dzookeeper.log.dir=/log");
    assert!(code == 0 && text.matches("WARN").count() == 1, "{text}");
    assert!(text.contains("did you mean tickTime?"), "{text}");
    let skip = "-Dzookeeper.skipACL=yes";
    assert!(check("JVMFLAGS", skip).1.contains("lets every client"));
    assert!(check("JAVA_OPTS", skip).1.contains("is not applied"));
}

#[test]
fn the_check_finds_data_of_zookeeper() {
    let one = Ensemble::prepare(&["participant"], "");
    fs::create_dir(one.file(0, "version-2")).unwrap();
    fs::write(one.file(0, "version-2/snapshot.0"), "ZKSN").unwrap();
    let (code, text) = run(program().arg("--check").arg(one.file(0, "zoo.cfg")));
    assert!(
        code == 1 && text.contains("has data of ZooKeeper"),
        "{text}"
    );
}

#[test]
fn a_failure_ends_with_1_and_its_reason() {
    let mut one = Ensemble::prepare(&["participant"], "");
    let _taken = TcpListener::bind(one.addresses[0]).unwrap();
    one.spawn(0);
    assert_eq!(one.wait(0).code(), Some(1));
    assert!(one.log(0).contains("ERROR cannot listen for clients"));
}

#[test]
fn a_signal_ends_with_0_and_the_data_stays() {
    let mut one = Ensemble::start(1, "");
    let mut client = Client::connect(one.addresses[0]).unwrap();
    client
        .call(&create("/a", "", CreateFlags::PERSISTENT))
        .unwrap()
        .unwrap();
    one.signal(0, Signal::HUP);
    assert_eq!(ask(one.addresses[0], "ruok"), "imok");
    one.signal(0, Signal::INT);
    assert_eq!(one.wait(0).code(), Some(0));

    // The reader of the log has gone, as `head` does.
    let mut command = program();
    command.arg(one.file(0, "zoo.cfg")).stderr(Stdio::piped());
    let mut process = Process(command.spawn().unwrap());
    drop(process.0.stderr.take());
    one.wait_until_serving(0);
    let mut client = Client::connect(one.addresses[0]).unwrap();
    client.call(&exists("/a", false)).unwrap().unwrap();
}

#[test]
fn a_server_without_its_peers_is_alive_and_does_not_serve() {
    let mut ensemble = Ensemble::prepare(&["participant"; 3], "");
    ensemble.spawn(1);
    let address = ensemble.addresses[1];
    until(|| (ask(address, "ruok") == "imok").then_some(()));
    assert_eq!(ask(address, "isro"), "null");
    for name in ["srvr", "stat", "mntr"] {
        let text = "This ZooKeeper instance is not currently serving requests\n";
        assert_eq!(ask(address, name), text);
    }
    ensemble.signal(1, Signal::TERM);
    assert_eq!(ensemble.wait(1).code(), Some(0));
}
