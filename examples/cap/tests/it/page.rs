//! The page on CAP shows what the command measures, and its conclusions follow from that.
//!
//! A change of a protocol or of the simulator moves the figures as another seed would, so the
//! comparison allows for that noise.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

const PAGE: &str = include_str!("../../docs/cap.md");

const BACKUP: &str = "Crash of a backup";
const CRASH: &str = "Crash of the leader";
const ALONE: &str = "The leader cut off";
const SPLIT: &str = "The leader and one more cut off";

/// The share that counts as all operations. The last one may end just after the repair.
const ALL: u64 = 99;

/// The rows of a page, by fault and system.
type Tables<'a> = BTreeMap<(&'a str, &'a str), Row>;

#[derive(Clone, Copy, Debug)]
struct Row {
    /// The shares of answered reads and writes, in percent.
    majority: [u64; 2],
    minority: [u64; 2],
    lost: u64,
    stale: u64,
    converges_ms: u64,
}

fn parse(page: &str) -> Tables<'_> {
    let mut tables = Tables::new();
    for section in page.split("\n### ").skip(1) {
        let (fault, rest) = section.split_once("\n\n").expect("a title");
        for line in rest.lines().skip(2).take_while(|line| !line.is_empty()) {
            let (system, cells) = line[1..].split_once('|').expect("a row");
            let numbers = Vec::from_iter(cells.split([' ', '/']).flat_map(str::parse));
            let row = Row {
                majority: [numbers[0], numbers[1]],
                minority: [numbers[2], numbers[3]],
                lost: numbers[4],
                stale: numbers[5],
                converges_ms: numbers[6],
            };
            tables.insert((fault, system.trim()), row);
        }
    }
    tables
}

fn is_near(one: Row, other: Row) -> bool {
    let shares = |row: Row| row.majority.into_iter().chain(row.minority);
    let counts_agree = |one: u64, other: u64| one.abs_diff(other) <= 10.max(one / 3);
    shares(one)
        .zip(shares(other))
        .all(|(one, other)| one.abs_diff(other) <= 15)
        && counts_agree(one.lost, other.lost)
        && counts_agree(one.stale, other.stale)
        && one.converges_ms.abs_diff(other.converges_ms) <= 500
}

/// Asserts the conclusions of the page, in their order.
fn assert_conclusions(tables: &Tables<'_>) {
    let row = |fault, system| tables[&(fault, system)];
    let writes = |fault, system| row(fault, system).majority[1];
    for (name, row) in tables {
        let mut shares = row.majority.iter().chain(&row.minority);
        assert!(row.stale > 0 || shares.any(|it| *it < 80), "{name:?}");
    }
    for fault in [CRASH, ALONE, SPLIT] {
        assert!(row(fault, "asynchronous").lost > 0, "{fault}");
        let has_lost = row(fault, "semi-synchronous").lost > 0;
        assert_eq!(has_lost, fault == SPLIT, "{fault}");
    }
    assert!(writes(ALONE, "Raft") < ALL);
    for system in ["asynchronous", "semi-synchronous", "Raft"] {
        assert!(writes(BACKUP, system) >= ALL, "{system}");
    }
    for fault in [BACKUP, CRASH, ALONE, SPLIT] {
        for system in ["synchronous", "chain", "Raft", "5/3/3", "3/2/2", "3/3/1"] {
            let Row { lost, stale, .. } = row(fault, system);
            assert_eq!((lost, stale), (0, 0), "{fault}, {system}");
        }
        for system in ["synchronous", "chain"] {
            assert!(writes(fault, system) < 90, "{fault}, {system}");
        }
        assert!(writes(fault, "5/3/3") >= ALL, "{fault}");
        assert!(writes(fault, "3/3/1") < 60, "{fault}");
        assert_eq!(row(fault, "3/1/1").lost, 0, "{fault}");
        assert_eq!(row(fault, "3/2/2 sloppy").lost, 0, "{fault}");
    }
    assert!(row(SPLIT, "3/2/2 sloppy LWW").lost > 0);
}

#[test]
fn the_command_renews_the_tables_and_finds_the_same_as_the_page() {
    let name = format!("cap-{}.md", std::process::id());
    let path = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    fs::write(&path, PAGE.replace("\n| ", "\n|?")).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_synod-cap"))
        .arg(&path)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let renewed = fs::read_to_string(&path).unwrap();
    fs::remove_file(path).unwrap();
    let prose = |page: &str| {
        page.lines()
            .filter(|it| !it.starts_with('|'))
            .collect::<String>()
    };
    assert_eq!(prose(&renewed), prose(PAGE));

    let measured = parse(&renewed);
    let published = parse(PAGE);
    assert_conclusions(&measured);
    assert!(measured.keys().eq(published.keys()));
    for (name, row) in published {
        assert!(
            is_near(row, measured[&name]),
            "{name:?} is now {:?}: run `cargo run -p synod-cap -- examples/cap/docs/cap.md`",
            measured[&name]
        );
    }
}

#[test]
fn the_conclusions_follow_from_the_published_tables() {
    assert_conclusions(&parse(PAGE));
}
