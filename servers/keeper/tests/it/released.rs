//! Directories that a release has written. The recording says what they contain.

use std::fs;
use std::net::SocketAddr;

use synod_keeper::Keeper;
use synod_testkit::recorded;
use synod_testkit::recording::{lines, parse_words, unpack};
use synod_testkit::texts::assert_fails;
use synod_zookeeper::wire::{ConnectRequest, CreateFlags, ErrorCode, Request, Response, SessionId};

use crate::client::{Client, auth, create, delete, exists, get_data};
use crate::support::{Ensemble, PATIENCE, call, data, metric, put, runtime, until};

const SETTINGS: &str =
    "extendedTypesEnabled=true\nenforceQuota=true\nznode.container.checkIntervalMs=50";

const RELEASES: [&str; 7] = [
    "d84831b1", "bb99846e", "845aac3e", "33df8490", "9d79b000", "92fbec9e", "0d6dc23b",
];

#[test]
fn a_standalone_server_continues() {
    for release in RELEASES {
        continues(release, "standalone", &[], "synod.protocol=raft");
    }
}

/// The directory has the id 1, which is now the `myid` of an empty server.
#[test]
fn a_standalone_server_grows_into_an_ensemble_under_another_myid() {
    let mut ensemble = continues("92fbec9e", "standalone", &[2, 1, 3], "synod.protocol=raft");
    for id in 1..=3 {
        ensemble.ready(id);
        until(|| metric(ensemble.address(id), "quorum_size").filter(|size| size == "3"));
    }

    ensemble.stop(2);
    for id in [1, 3] {
        let mut client = ensemble.client(id);
        put(&mut client, &format!("/grown-{id}"), "");
        assert_eq!(data(&mut client, "/early"), b"second");
        assert_eq!(data(&mut client, "/late/queue/0000000001"), b"new");
    }
}

#[test]
fn an_ensemble_continues() {
    for release in RELEASES {
        continues(release, "ensemble", &[1], "standaloneEnabled=false");
    }
}

#[test]
fn an_ensemble_keeps_the_weights_that_its_file_lacks() {
    let settings = "standaloneEnabled=false\nreconfigEnabled=true";
    for release in &RELEASES[1..] {
        let ensemble = continues(release, "weighted", &[1], settings);
        let list = String::from_utf8(data(&mut ensemble.client(1), "/zookeeper/config")).unwrap();
        assert!(list.contains("group.1=1\nweight.1=2"), "{list}");
    }
}

#[test]
fn a_waiting_import_becomes_the_first_tree() {
    let mut ensemble = unpack_import("waiting");
    ensemble.start(1);
    let mut client = ensemble.client(1);
    assert_eq!(data(&mut client, "/early"), b"early");
    put(&mut client, "/new", "");
}

#[test]
fn a_used_import_accounts_for_the_files_of_zookeeper_and_begins_no_second_tree() {
    let mut ensemble = unpack_import("used");
    ensemble.start(1);
    let mut client = ensemble.client(1);
    assert_eq!(data(&mut client, "/early"), b"early");
    assert_eq!(data(&mut client, "/late"), b"late");
    put(&mut client, "/new", "");

    let emptied = unpack_import("used");
    fs::remove_dir_all(emptied.directory(1).join("synod")).unwrap();
    let end = runtime().block_on(async {
        let run = async { Keeper::start(emptied.config(1)).await?.stopped().await };
        tokio::time::timeout(PATIENCE, run).await
    });
    assert_fails(end.unwrap(), "this import has been used");
}

fn unpack_import(name: &str) -> Ensemble {
    let ensemble = Ensemble::new(&[], "");
    unpack(
        &recorded!("0d6dc23b", "import.txt"),
        name,
        &ensemble.directory(1),
    );
    ensemble
}

/// Gives the directory to the first participant, or to a standalone server if there is none.
fn continues(release: &str, name: &str, participants: &[u64], setting: &str) -> Ensemble {
    let recording = recorded!(release, "servers.txt");
    let mut ensemble = Ensemble::new(participants, &format!("{SETTINGS}\n{setting}"));
    let id = participants.first().copied().unwrap_or(1);
    unpack(&recording, name, &ensemble.directory(id));
    ensemble.start(id);
    for empty in participants.iter().skip(1) {
        ensemble.start(*empty);
    }
    let mut anonymous = ensemble.client(id);

    for root in ["/early", "/late"] {
        let session = lines(&recording, &format!("session {name}{root} "))[0];
        let mut owner = resume(ensemble.address(id), session);
        for node in lines(&recording, &format!("node {name}{root}")) {
            let (path, expected) = node.split_once(' ').unwrap();
            assert_eq!(describe(&mut owner, &format!("{root}{path}")), expected);
        }
        let private = get_data(&format!("{root}/private"), false);
        assert_eq!(anonymous.call(&private).unwrap(), Err(ErrorCode::NoAuth));

        let queue = format!("{root}/queue/");
        let next = create(&queue, "new", CreateFlags::PERSISTENT_SEQUENTIAL);
        call(&mut owner, &next);
        assert_eq!(owner.call(&next).unwrap(), Err(ErrorCode::QuotaExceeded));

        // The server deletes these nodes only if it still knows their kinds.
        call(&mut owner, &delete(&format!("{root}/container/child")));
        call(&mut owner, &delete(&format!("{root}/ttl/child")));
        call(&mut owner, &Request::Close);
        for node in ["container", "ttl", "ephemeral"] {
            let exists = exists(&format!("{root}/{node}"), false);
            until(|| anonymous.call(&exists).unwrap().err());
        }
    }

    ensemble.stop(id);
    ensemble.start(id);
    let mut client = ensemble.client(id);
    assert_eq!(data(&mut client, "/late/queue/0000000001"), b"new");
    ensemble
}

/// Resumes a recorded session, and repeats its login.
fn resume(server: SocketAddr, session: &str) -> Client {
    let (id, password) = session.split_once(' ').unwrap();
    let request = ConnectRequest {
        timeout_ms: 120_000,
        session: SessionId(id.parse().unwrap()),
        password: parse_words(password),
        ..ConnectRequest::default()
    };
    let mut client = Client::open(server, &request).unwrap();
    assert_eq!(client.session.session, request.session);

    call(&mut client, &auth("digest", "ada:secret"));
    client
}

/// Returns a node in the form of the recording.
fn describe(client: &mut Client, path: &str) -> String {
    let Response::GetData { data, stat } = call(client, &get_data(path, false)) else {
        panic!("{path} has no data");
    };
    let data = data.unwrap();
    let stamps = [
        stat.czxid.0,
        stat.mzxid.0,
        stat.pzxid.0,
        stat.ctime,
        stat.mtime,
        stat.ephemeral_owner.0,
    ];
    let counts = [
        stat.version,
        stat.cversion,
        stat.aversion,
        stat.num_children,
    ];
    format!("\"{}\" {stamps:?} {counts:?}", data.escape_ascii())
}
