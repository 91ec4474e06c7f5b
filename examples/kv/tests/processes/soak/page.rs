//! The page of a soak: one picture with the verdict, the numbers, the curves and the faults.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs;
use std::time::Duration;

use super::growth::{MEASURES, Measure, label};
use super::run::{Record, Run, Stretch};

pub(super) const FILE: &str = "soak.svg";

/// The size of a chart, and the distance from one to the next.
const WIDTH: f64 = 860.0;
const HEIGHT: f64 = 100.0;
const PITCH: f64 = 152.0;

/// The colours of the clients and of each node.
const COLOURS: [&str; 4] = ["#666", "#0057b8", "#e69f00", "#2fb38a"];

/// The rows of marks: a name, and parts of the names of its faults.
const ROWS: [(&str, &[&str]); 7] = [
    ("kills", &["Kill"]),
    ("pauses", &["Pause"]),
    (
        "bad links",
        &[
            "Cut", "Isolate", "Silence", "Deaf", "Mute", "Delay", "Trickle",
        ],
    ),
    ("restarts", &["Restart"]),
    ("lost disks", &["Disk"]),
    ("members", &["Members"]),
    ("backups", &["Backup"]),
];

/// Writes the page once a minute, forever.
pub(super) async fn refresh(run: &Run) {
    loop {
        write(run, "Still running.");
        tokio::time::sleep(Duration::from_secs(60)).await;
    }
}

/// Writes the page and its data, and returns its text.
pub(super) fn write(run: &Run, verdict: &str) -> String {
    let record = run.record.borrow();
    let settings = run.soak.settings;
    let mut faults = BTreeMap::new();
    for (_, name) in &record.faults {
        *faults.entry(name).or_default() += 1;
    }
    let summary = format!(
        "{:?} on {}, {:.1} minutes, seed {}\n{verdict}\nAnswered: {}.\n{} faults and tasks: {}.\nAlso: {}.",
        run.soak.subject,
        settings.protocol,
        run.now() / 60.0,
        settings.seed,
        numbers(&record.answered),
        record.faults.len(),
        numbers(&faults),
        numbers(&record.counts),
    );
    let dir = &run.layout.dir;
    fs::write(dir.join(FILE), picture(&summary, &record, run.now())).unwrap();
    fs::write(dir.join("soak.json"), serde_json::to_vec(&*record).unwrap()).unwrap();
    summary
}

fn numbers(counts: &BTreeMap<impl Display, u64>) -> String {
    Vec::from_iter(counts.iter().map(|(name, count)| format!("{count} {name}"))).join(", ")
}

fn picture(summary: &str, record: &Record, end: f64) -> String {
    let mut parts = Vec::new();
    let mut y = 8.0;
    for line in summary.lines().flat_map(wrap) {
        y += 17.0;
        parts.push(text(-64.0, y, "", line));
    }
    y += 26.0;
    for (process, colour) in (0_u8..).zip(COLOURS) {
        let style = format!("fill='{colour}' font-weight='bold'");
        parts.push(text(
            f64::from(process) * 100.0,
            y,
            &style,
            label(process.into()),
        ));
    }
    y += 22.0;
    let top = y;
    for (name, kinds) in ROWS {
        y += 14.0;
        let faults = record
            .faults
            .iter()
            .filter(|(_, it)| kinds.iter().any(|kind| it.contains(kind)));
        let marks = faults.map(|(time, _)| format!("M{:.1} {y}v-9", time / end * WIDTH));
        parts.push(path("#b3261e", &String::from_iter(marks)));
        parts.push(text(-6.0, y, "text-anchor='end'", name));
    }
    for measure in &MEASURES {
        y += PITCH;
        parts.extend(chart(measure, record, end, y - 16.0));
    }
    for Stretch { start, name, .. } in &record.stretches {
        let x = start / end * WIDTH;
        parts.push(path(
            "#999",
            &format!("M{x:.0} {}V{}", top - 12.0, y - 16.0),
        ));
        parts.push(text(x + 4.0, top - 2.0, "", name));
    }
    y += 16.0;
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 980 {y}' font-family='sans-serif' font-size='12'>\n\
         <rect width='980' height='{y}' fill='#fff'/>\n<g transform='translate(80)'>\n{}\n</g></svg>\n",
        parts.join("\n")
    )
}

fn chart(measure: &Measure, record: &Record, end: f64, bottom: f64) -> Vec<String> {
    let curves = record.curves.get(measure.name).into_iter().flatten();
    let values = curves.clone().flat_map(|(_, curve)| curve);
    let most = values.map(|(_, value)| *value).fold(1.0, f64::max).ceil();
    // On a linear scale, the latency during one fault would flatten all others.
    let power = if measure.name == "latency" { 4.0 } else { 1.0 };
    let title = format!("{} ({})", measure.name, measure.unit);
    let mut parts = vec![text(
        0.0,
        bottom - HEIGHT - 8.0,
        "font-weight='bold'",
        title,
    )];
    for share in [0.0, 0.25, 0.5, 0.75, 1.0_f64] {
        let y = bottom - share * HEIGHT;
        parts.push(path("#ddd", &format!("M0 {y}h{WIDTH}")));
        parts.push(text(
            -6.0,
            y + 4.0,
            "text-anchor='end'",
            format!("{:.1}", most * share.powf(power)),
        ));
        let time = format!("{:.1} min", share * end / 60.0);
        parts.push(text(
            share * WIDTH,
            bottom + 15.0,
            "text-anchor='middle'",
            time,
        ));
    }
    for (process, curve) in curves.rev().filter(|(_, curve)| !curve.is_empty()) {
        let points = curve
            .iter()
            .step_by(curve.len().div_ceil(720))
            .map(|(time, value)| {
                let y = bottom - (value / most).powf(power.recip()) * HEIGHT;
                format!(" {:.0} {y:.0}", time / end * WIDTH)
            });
        parts.push(path(
            COLOURS[usize::try_from(*process).unwrap()],
            &format!("M{}", String::from_iter(points)),
        ));
    }
    parts
}

fn path(colour: &str, steps: &str) -> String {
    format!("<path fill='none' stroke='{colour}' d='{steps}'/>")
}

fn text(x: f64, y: f64, style: &str, words: impl Display) -> String {
    let words = words.to_string().replace('&', "&amp;").replace('<', "&lt;");
    format!("<text x='{x:.0}' y='{y}' {style}>{words}</text>")
}

fn wrap(paragraph: &str) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in paragraph.split_inclusive(' ') {
        match lines.last_mut() {
            Some(line) if line.len() + word.len() < 140 => line.push_str(word),
            _ => lines.push(word.into()),
        }
    }
    lines
}
