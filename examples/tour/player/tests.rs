//! Each schedule is a test. `SYNOD_REGENERATE=1` rewrites outputs and pictures.

use synod_sim::trace::What;
use synod_testkit::transcript::{Mode, play, tell};

use crate::{ALGORITHMS, decode, page, path_of, picture, read, root, save, schedules};

#[test]
fn each_schedule_holds_and_its_picture_is_up_to_date() {
    let rewrite = std::env::var("SYNOD_REGENERATE").is_ok_and(|value| value == "1");
    let mode = if rewrite { Mode::Rewrite } else { Mode::Check };
    let mut failures = Vec::new();
    for name in schedules() {
        let text = read(&name);
        let lines = play(ALGORITHMS, &text);
        match tell(&format!("{name}.txt"), &lines, mode) {
            Ok(told) if rewrite => save(&path_of(&name), &told).unwrap(),
            told => failures.extend(told.err()),
        }

        let path = root().join(format!("docs/pictures/{name}.svg"));
        match picture::draw(&name, &lines) {
            Some(svg) if rewrite => save(&path, &svg).unwrap(),
            svg if svg == std::fs::read(&path).ok().and_then(|it| decode(&it).ok()) => {}
            _ => failures.push(format!("{name}.svg is stale: SYNOD_REGENERATE=1 draws it")),
        }
    }
    assert!(failures.is_empty(), "\n{}", failures.join("\n\n"));
}

#[test]
fn a_schedule_in_another_encoding_is_refused() {
    assert_eq!(decode(b"\xff\xfe\xe9\0\r\0").unwrap(), "é\n");
    for bytes in [&b"# caf\xe9"[..], b"#\0 \0"] {
        assert!(decode(bytes).unwrap_err().contains("not UTF-8"));
    }
}

#[test]
fn an_edited_schedule_shows_each_failure_at_its_step() {
    let text = decode(include_bytes!("edited.txt")).unwrap();
    let mut trace = page::trace("edited", &play(ALGORITHMS, &text));
    let steps = &mut trace.steps;
    steps.retain(|it| matches!(it.what, What::Caption | What::Broken));
    let expected = [
        "B crashes, and keeps only what is on its disk.",
        "Line 6, \"expect A term 7\": A: expected term 7, found 0",
        "The line \"boot Z\" fails.",
        "Line 7, \"boot Z\": Z is not a node",
    ];
    let found = Vec::from_iter(steps.iter().map(|it| &it.text));
    assert_eq!(found[1..], expected);

    for (text, cause) in [
        ("plant X\nstart raft A", ":1: plant X\n    X is none"),
        ("plant X\nstart ring A", "no bugs"),
        ("start raft A\npass 600001 ms", "at most 600000"),
        ("start raft A\npass 200ms", "with spaces"),
        ("start raft A B\ndrop A->B", "with spaces"),
        ("start ring A\nremove A", "last node"),
    ] {
        let why = tell("", &play(ALGORITHMS, text), Mode::Check).unwrap_err();
        assert!(why.contains(cause), "{why}");
    }
}

/// The changes that schedules and pages suggest to their readers.
#[test]
fn each_suggested_change_has_the_promised_outcome() {
    let failures = |text: String| {
        let lines = play(ALGORITHMS, &text);
        Vec::from_iter(lines.into_iter().filter_map(|it| it.failure))
    };
    assert_eq!(
        failures(read("nwr/stale_read").replace("W 2 R 1", "W 2 R 2")),
        ["C: expected is answering old, found answering new"]
    );
    assert_eq!(
        failures(read("lock/redlock_clock_jump").replace(" unfenced", " fenced")),
        ["file: expected holds old, found new"]
    );
    let guessing = failures(format!(
        "plant DecidesAloneAfterYes\n{}",
        read("commit/two_phase_blocks")
    ));
    assert!(
        guessing[0].contains("expected is in doubt, found"),
        "{guessing:?}"
    );
    for text in [
        read("raft/figure_8_without_the_rule").replace("\nplant", "\n#"),
        read("raft/figure_8") + "crash S2\nelect S3 with S4 S5",
    ] {
        assert_eq!(failures(text), [""; 0]);
    }
}

/// Checks that each bug breaks a claim or a law in its schedule. The outputs do not count, because
/// they differ with almost any bug.
pub(crate) fn assert_notices(folder: &str, table: &[(impl std::fmt::Debug, &str)]) {
    for (bug, name) in table {
        let text = format!("plant {bug:?}\n{}", read(&format!("{folder}/{name}")));
        let lines = play(ALGORITHMS, &text);
        let mut played = lines.iter().filter(|it| !it.frames.is_empty());
        assert!(
            played.any(|it| it.failure.is_some()),
            "{name} misses {bug:?}"
        );
    }
}
