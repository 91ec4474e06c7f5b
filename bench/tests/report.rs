//! From recorded passes to the documents, and to the page in a real browser.
#![allow(clippy::unwrap_used, reason = "a test without the standard harness")]

#[allow(dead_code, reason = "other tests use the rest")]
#[path = "../../examples/http/tests/it/browser.rs"]
mod browser;

use std::ffi::OsString;
use std::process::{Command, ExitCode, Output};

use synod_bench::data::Report;
use synod_bench::{Bench, Metric, fill_document};
use synod_testkit::trials;
use tempfile::TempDir;

const NAME: &str = "peer, </svg><b>a|b&amp;";

fn main() -> ExitCode {
    let mut all = synod_testkit::trials![trials::plain;
        documents_get_the_selected_figures,
        a_quick_run_is_not_published,
    ];
    all.push(trials::needing(
        "the_report_opens_in_a_browser",
        browser::find,
        opens,
    ));
    trials::run(all)
}

/// Returns a win and a loss against a peer with two settings, and the limit of the machine.
fn report() -> Report {
    const RATE: Metric = Metric::higher("rate");
    const P99: Metric = Metric::lower("p99");
    let bench = Bench::default();
    let table = bench.table("t", NAME).note(NAME).curve(RATE, P99);
    for (case, ours) in [("win", 4e3), ("loss", 250.0)] {
        for turn in table.turns(case, ["synod", NAME, "peer", "bare"], 3) {
            let rate = [ours, 1e3, 10.0, 8e3][turn.index] * [1.0, 3.0, 0.5][turn.pass];
            turn.record([(RATE, rate), (P99, 1e3 / rate)]);
            turn.timeline([(-10.0, rate), (0.0, 0.0), (10.0, rate)]);
        }
    }
    drop(table);
    bench.leave_out("etcd", "install it");

    let mut report = bench.report();
    report.parts[0].name = "p".into();
    report.parts[0].conditions.is_optimised = true;
    report.parts[0].conditions.options.push("--quick".into());
    report
}

fn compare(action: &str) -> (TempDir, Output) {
    let directory = TempDir::new().unwrap();
    let json = directory.path().join("report.json");
    report().write(&json).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_compare"));
    (
        directory,
        command.args([action, "--json"]).arg(json).output().unwrap(),
    )
}

fn documents_get_the_selected_figures() {
    let report = report();
    let fill =
        |text: &str| fill_document(&report, "", text).map(|mut files| files.pop().unwrap().1);
    for (marker, expected) in [
        ("p/t", "|win|synod|4,000 (2,000–12,000)|0.250|4.00|0.500|"),
        ("p/t", "|1,000 (500–3,000)|1.00||0.125|"),
        ("p/t; metrics = rate", r"|peer, \</svg>\<b>a\|b\&amp;|peer|"),
        (
            "p/t; metrics = p99; best settings",
            "|loss|4.00|1.00|0.125|\n",
        ),
        ("headlines\nx: p/t; cases = win\n", "|x|rate|synod 4,000;"),
        ("headlines\nx: p/t; cases = win\n", "8,000|\n\n<!-- end"),
        (
            "headlines\nx: p/t; cases = loss\n",
            "rows:\n\n- x: peer, by a factor of 4.00\n\n<!-- end",
        ),
        ("p/u", "no table `p/u`"),
        ("p/t; cases = tie", "`tie` is not among the cases of p/t"),
    ] {
        let filled = fill(&format!(
            "a\n<!-- figures: {marker}-->\nstale\n<!-- end -->"
        ));
        let text = filled.unwrap_or_else(|error| error.to_string());
        assert!(text.contains(expected) && !text.contains("stale"), "{text}");
        assert_eq!(fill(&text).unwrap(), text);
    }
}

fn a_quick_run_is_not_published() {
    let error = String::from_utf8(compare("--publish").1.stderr).unwrap();
    assert!(error.contains("`p` cannot be published. Quick"), "{error}");
}

fn opens(program: OsString) {
    let (directory, _) = compare("--redraw");
    let mut browser = browser::Browser::start(&program);
    browser.open(&format!(
        "file://{}/report.html",
        directory.path().display()
    ));

    for (selector, text) in [
        ("h3", NAME),
        ("td", NAME),
        ("svg text", NAME),
        ("svg text", "4.00× ▲"),
        ("svg text", "0.250× ▼"),
        ("svg text", "p99"),
        ("svg text", "ms since the fault"),
        ("nav", "1 behind"),
        (".losses summary", "the median of a peer is better: 1"),
        (".losses li", "loss: synod is 0.250 × peer"),
        (".warning", "etcd: install it"),
    ] {
        browser.wait_for_text(selector, text);
    }
    assert_eq!(browser.evaluate("$$('b, script, link, [src]').length"), 0);

    browser.assert_two_themes();
    browser.become_a_phone();
    browser.wait_until("document.documentElement.scrollWidth <= innerWidth");
}
