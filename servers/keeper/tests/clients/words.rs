//! The four-letter words beside those of a real ZooKeeper.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use crate::client::Client;
use crate::process::Ensemble;
use crate::start_zookeeper;
use crate::support::{ask, own_and_watch};

/// Returns the lines of an answer, with `0` for each run of letters and digits that has a digit.
fn forms(address: SocketAddr, name: &str) -> Vec<String> {
    let form = |line: &str| {
        let is_in_word = |c: char| c.is_ascii_alphanumeric() || c == '.';
        let pieces = line.split_inclusive(|c| !is_in_word(c));
        let masked = pieces.map(|piece| match piece.as_bytes()[0] {
            b'0'..=b'9' => format!("0{}", piece.trim_start_matches(is_in_word)),
            _ => piece.into(),
        });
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
    let _server = start_zookeeper("zookeeper slf4j-simple", &real);

    let (ours, real) = (ours.addresses[0], real.addresses[0]);
    let _clients = [ours, real].map(|address| {
        let mut client = Client::connect(address).unwrap();
        own_and_watch(&mut client, "/e");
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
        ours.remove("zk_client_memory_bytes");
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
