//! The index, and the names and addresses of pages.

use std::collections::BTreeSet;
use std::fs;

use percent_encoding::percent_decode_str;
use synod_testkit::transcript::play;

use super::{address, entry, sections, write_all, write_own};
use crate::{ALGORITHMS, schedules};

#[test]
fn the_contents_have_each_schedule_once() {
    let names = schedules();
    let sections = sections(&names);
    let listed = sections.iter().flat_map(|it| &it.schedules);
    let mut listed = Vec::from_iter(listed.map(|(name, title)| {
        assert_ne!(name, title, "site/contents.txt lacks this schedule");
        *name
    }));
    listed.sort_unstable();
    assert_eq!(listed, names);
}

#[test]
fn the_index_begins_with_raft_and_each_of_its_links_opens() {
    let directory = tempfile::tempdir().unwrap();
    let index = fs::read_to_string(write_all(directory.path()).unwrap()).unwrap();
    let targets = index.split("href=\"").skip(1);
    let targets = targets.map(|rest| rest.split('"').next().unwrap());
    let (parts, pages): (Vec<_>, Vec<_>) = targets.partition(|it| it.starts_with('#'));

    assert_eq!(parts.len(), index.matches("<h2 id=").count());
    for part in parts {
        assert!(
            index.contains(&format!("<h2 id=\"{}\"", &part[1..])),
            "{part}"
        );
    }
    assert!(pages[..12].contains(&"./raft/figure_8.html"), "{pages:?}");
    for page in pages {
        let html = fs::read_to_string(directory.path().join(page)).unwrap();
        assert!(html.contains("href=\"../index.html\""), "{page}");
    }
}

#[test]
fn a_copy_among_the_schedules_has_a_link_whatever_its_name() {
    let names = ["raft/a #1?<b>%\"".to_owned()];
    let (name, title) = sections(&names).pop().unwrap().schedules[0];
    let html = entry(name, title, "");
    assert!(
        html.contains("\"./raft/a%20%231%3F%3Cb%3E%25%22.html\""),
        "{html}"
    );
    assert!(!html.contains("<b>"), "{html}");
}

#[test]
fn each_file_has_its_own_page_and_an_address_that_opens() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path().join("pages #1 100% é");
    let long = "x".repeat(251) + ".txt";
    let files = [
        "index.txt",
        "run.txt",
        "run.md",
        "RUN.txt",
        "a/run.txt",
        "a#b.txt",
        "a?b.txt",
        "a%20b.txt",
        "a b.txt",
        "é.txt",
        "...txt",
        &long,
    ];
    let lines = play(ALGORITHMS, "start raft A");

    // Some file systems ignore the case.
    let mut taken = BTreeSet::from([address(&directory.join("index.html")).to_lowercase()]);
    for file in files {
        let page = write_own(&directory, file.as_ref(), &lines).unwrap();
        let address = address(&page);
        assert!(taken.insert(address.to_lowercase()), "{file}: {address}");
        assert!(!address.contains(['#', '?', ' ', '\\']), "{address}");

        let prefix = if cfg!(windows) { "file:///" } else { "file://" };
        let path = percent_decode_str(address.strip_prefix(prefix).unwrap());
        assert!(
            fs::exists(&*path.decode_utf8().unwrap()).unwrap(),
            "{address}"
        );
        assert_eq!(
            page.ancestors().nth(2),
            Some(&*directory),
            "the link to the index"
        );
    }
    let relative = std::env::current_dir().unwrap().join("pages");
    assert_eq!(address("pages".as_ref()), address(&relative));
}
