//! The four-letter words beside those of a real ZooKeeper.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use synod_zookeeper::wire::CreateFlags;

use crate::client::{Client, create, exists};
use crate::dialogue::Dialogue;
use crate::java;
use crate::process::Ensemble;
use crate::support::ask;

/// Returns the lines of an answer, with `0` for each run of letters and digits that has a digit.
fn forms(address: SocketAddr, name: &str) -> Vec<String> {
    let form = |line: &str| {
        let pieces = line.split_inclusive(|c: char| !c.is_ascii_alphanumeric() && c != '.');
        let masked = pieces.map(
            |piece| match piece.starts_with(|c: char| c.is_ascii_digit()) {
                true => {
                    "0".to_owned()
                        + piece.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '.')
                }
                false => piece.into(),
            },
        );
        // The revision of the build, and the last request of a connection, are free text.
        let masked = String::from_iter(masked).replace("lop=EXIS", "lop=NA");
        match (masked.split_once("0-"), masked.split_once(", built on")) {
            (Some((start, _)), Some((_, end))) => format!("{start}0-, built on{end}"),
            _ => masked,
        }
    };
    let mut lines = Vec::from_iter(ask(address, name).split('\n').map(form));
    // The lines of connections without a session, whose number varies.
    lines.dedup();
    lines
}

/// Returns the text before the first `separator` of each line.
fn names(address: SocketAddr, name: &str, separator: char) -> BTreeSet<String> {
    let answer = ask(address, name);
    answer
        .lines()
        .filter_map(|line| Some(line.split_once(separator)?.0.into()))
        .collect()
}

pub(crate) fn the_words_have_zookeepers_forms() {
    let ours = Ensemble::start(1, "");
    let real = Ensemble::prepare(&["participant"], "admin.enableServer=false");
    let mut command = java("zookeeper slf4j-simple");
    command
        .arg("org.apache.zookeeper.server.ZooKeeperServerMain")
        .arg(real.file(0, "zoo.cfg"));
    let mut server = Dialogue::start(command);
    // ZooKeeper may never answer a word that arrives during its start. This line ends the start.
    server.expect(&["Using checkIntervalMs"]);

    let (ours, real) = (ours.addresses[0], real.addresses[0]);
    let _clients = [ours, real].map(|address| {
        let mut client = Client::connect(address).unwrap();
        client
            .call(&create("/e", "", CreateFlags::EPHEMERAL))
            .unwrap()
            .unwrap();
        client.call(&exists("/e", true)).unwrap().unwrap();
        client
    });
    for name in ["ruok", "isro", "srvr", "stat", "wchs", "wchc", "wchp"] {
        assert_eq!(forms(ours, name), forms(real, name), "{name}");
    }
    let session = |address| {
        forms(address, "cons")
            .into_iter()
            .find(|it| it.contains("sid="))
    };
    assert_eq!(session(ours).unwrap(), session(real).unwrap());
    let ephemerals = |address| {
        let lines = forms(address, "dump").into_iter();
        Vec::from_iter(lines.skip_while(|it| !it.starts_with("ephemeral")).take(4))
    };
    assert_eq!(ephemerals(ours), ephemerals(real));
    for (name, separator) in [("mntr", '\t'), ("conf", '='), ("envi", '=')] {
        let mut ours = names(ours, name, separator);
        ours.remove("zk_disk_full");
        ours.remove("zk_failing_tasks");
        let real = names(real, name, separator);
        assert!(
            ours.len() > 2 && ours.is_subset(&real),
            "{name}: {:?}",
            &ours - &real
        );
    }
    for name in ["crst", "srst"] {
        assert_eq!(ask(ours, name), ask(real, name));
    }
}
