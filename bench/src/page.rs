//! The report as one HTML page, without scripts or other files.

use std::path::{self, Path};

use maud::{DOCTYPE, Html, html};

use crate::data::{Part, Report, Table, write_file};
use crate::statistics::{Verdict, distinct};
use crate::text::{Grid, number};
use crate::{Result, Subject, plot};

/// Writes the page beside the JSON file of a report, and prints both paths.
pub fn write_page(report: &Report, json: &Path) -> Result {
    let path = path::absolute(json.with_extension("html"))?;
    write_file(&path, &page(report)?.into_string())?;
    println!("\npage: {}\nJSON: {}", path.display(), json.display());
    Ok(())
}

fn page(report: &Report) -> Result<Html> {
    Ok(html! {
        (DOCTYPE)
        html lang="en" {
            meta charset="utf-8";
            meta name="viewport" content="width=device-width, initial-scale=1";
            title { "Benchmarks side by side" }
            style { (Html::from_already_escaped_const(include_str!("page.css"))) }

            h1 { "Benchmarks side by side" }
            p {
                "Subjects take turns on the same work. A bar is the median ratio to the best setting of "
                "a peer. Its whisker is the range of the passes, without the outer tenths if there are "
                "ten or more. ▲ is ahead and ▼ behind over that whole range, and ≈ is level. With three "
                "passes, equal subjects get ▲ or ▼ in one case of four. A figure of zero gives no bar."
            }
            nav { @for part in &report.parts { (overview(part)) } }

            @for part in &report.parts {
                h2 id=(part.name) { (part.name) }
                @if !part.tables.is_empty() { p { (part.conditions) ", commit " (part.conditions.commit) } }
                @for warning in part.warnings() { p.warning { (warning) } }
                (losses(part))
                @for table in &part.tables { (section(table)?) }
            }
        }
    })
}

fn overview(part: &Part) -> Html {
    let mut verdicts = Vec::new();
    for table in &part.tables {
        for peer in table.rivals() {
            verdicts.extend(table.ratios(peer).map(|(_, ratio)| ratio.verdict()));
        }
    }
    let baselines = distinct(part.tables.iter().flat_map(Table::peers));
    let baselines = Vec::from_iter(
        baselines
            .into_iter()
            .filter(|it| Subject::BASELINES.contains(it)),
    );
    let rows = part.tables.iter().flat_map(|table| &table.rows);
    let ours = rows.map(|row| &row.subject).filter(|it| it.is_ours);
    let ours = distinct(ours.map(Subject::family)).join(", ");
    let count = |wanted| verdicts.iter().filter(|&&it| it == wanted).count();

    html! {
        a href={ "#" (part.name) } {
            strong { (part.name) }
            @if !verdicts.is_empty() {
                span.ahead { "▲ " (count(Verdict::Ahead)) " ahead" }
                span { "≈ " (count(Verdict::Level)) " level" }
                span.behind { "▼ " (count(Verdict::Behind)) " behind" }
            }
            small { (ours) }
            @if !baselines.is_empty() { small { "Not counted, as baselines: " (baselines.join(", ")) } }
            @for warning in part.warnings() { small { (warning) } }
        }
    }
}

/// Lists each row in which the median of a peer is better, the worst first.
fn losses(part: &Part) -> Html {
    let mut losses = Vec::new();
    for table in &part.tables {
        for peer in table.rivals() {
            let lost = table.ratios(peer).filter(|(_, ratio)| ratio.median < 1.0);
            losses.extend(lost.map(|(row, ratio)| (ratio.median, &table.title, row, peer)));
        }
    }
    losses.sort_by(|one, other| one.0.total_cmp(&other.0));

    html! {
        @if !losses.is_empty() {
            details.losses open[losses.len() <= 10] {
                summary { "The rows (▼ or ≈) in which the median of a peer is better: " (losses.len()) }
                ul { @for (ratio, title, row, peer) in losses {
                    li { (title) ", " (row.case) ": " (row.subject.name) " is " (number(ratio)) " × " (peer) }
                } }
            }
        }
    }
}

fn section(table: &Table) -> Result<Html> {
    let plots = plots(table)?;
    let Grid { labels, lines } = Grid::of(table);
    // A loss without a bar must not be folded away.
    let has_zero = table.rows.iter().any(|row| row.median() == Some(0.0));

    Ok(html! {
        h3 { (table.title) }
        p { (table.note) }
        div.plots {
            @for (caption, svg) in &plots { figure { figcaption { (caption) } (Html::from_already_escaped(svg.clone())) } }
        }
        details open[has_zero || plots.is_empty() || lines.len() <= 10] {
            summary { "All figures: median (range)" }
            div tabindex="0" { table {
                tr { @for (at, cell) in lines[0].iter().enumerate() { th.name[at < labels] { (cell) } } }
                @for line in &lines[1..] {
                    tr { @for (at, cell) in line.iter().enumerate() { td.name[at < labels] { (cell) } } }
                }
            } }
        }
    })
}

/// Returns the plots of a table, each after its caption.
fn plots(table: &Table) -> Result<Vec<(String, String)>> {
    let mut plots = Vec::new();
    for peer in table.peers() {
        let names = distinct(table.ratios(peer).map(|(row, _)| &*row.subject.name));
        let bars = Vec::from_iter(table.ratios(peer).map(|(row, ratio)| match names.len() {
            1 => (row.case.clone(), ratio),
            _ => (format!("{} · {}", row.case, row.subject.name), ratio),
        }));
        let mut caption = match names[..] {
            [] => continue,
            _ if peer == Subject::LIMIT => format!("Share of {peer}, the I/O without a protocol"),
            _ if Subject::BASELINES.contains(&peer) => {
                format!("Share of {peer}, a baseline that does less")
            }
            [name] => format!("{name} against {peer}"),
            _ => format!("Against {peer}"),
        };
        if let [metric] = distinct(table.ratios(peer).map(|(row, _)| &row.figures[0].0))[..] {
            caption += &format!(": {}", metric.name);
        }
        plots.push((caption, plot::ratios(plot::WIDTH, &bars)?));
    }

    if let Some(axes) = &table.curve {
        let caption = "Latency against throughput: lower right is better";
        plots.push((caption.into(), plot::curve(table, axes)?));
    }
    for row in table.rows.iter().filter(|row| row.timeline.len() > 1) {
        let caption = format!("Timeline of {}: {}", row.subject.name, row.case);
        plots.push((caption, plot::timeline(table, row)?));
    }
    Ok(plots)
}
