//! Fills the marked blocks of the documents from a report. README.md has the syntax.

use crate::data::{Report, Row, Table};
use crate::statistics::distinct;
use crate::text::{Grid, number};
use crate::{Result, ensure, plot};

const BEGIN: &str = "\n<!-- figures:";
const CLAUSES: &str = "cases, subjects, metrics or best settings";
const END: &str = "<!-- end -->";

/// The plot of the headlines, from the root of the checkout.
const PLOT: &str = "docs/pictures/ratios.svg";

/// Returns the path and the filled text of a document, and of its plot if it has one.
pub fn fill_document(report: &Report, path: &str, text: &str) -> Result<Vec<(String, String)>> {
    let mut files = Vec::new();
    let mut pieces = text.split(BEGIN);
    let mut filled = pieces.next().unwrap_or_default().to_owned();

    for piece in pieces {
        let unclosed = || format!("a block of figures must end with {END}");
        let (marker, rest) = piece.split_once("-->").ok_or_else(unclosed)?;
        let (_, after) = rest.split_once(END).ok_or_else(unclosed)?;
        let block = if let Some(lines) = marker.strip_prefix(" headlines\n") {
            let (text, svg) = headlines(report, lines)?;
            files.push((PLOT.into(), svg));
            format!("![Ratios of the figures below, with their ranges]({PLOT})\n\n{text}")
        } else if marker.trim() == "conditions" {
            conditions(report)
        } else {
            format!("{:#}", layout(&select(report, marker)?))
        };
        filled += &format!("{BEGIN}{marker}-->\n\n{block}\n{END}{after}");
    }

    files.push((path.into(), filled));
    Ok(files)
}

/// Returns the rows and metrics that a text such as `part/table; cases = a | b` names.
fn select(report: &Report, selection: &str) -> Result<Table> {
    let mut clauses = selection.split(';').map(str::trim);
    let name = clauses.next().unwrap_or_default();
    let found = name.split_once('/').and_then(|(part, id)| {
        let part = report.parts.iter().find(|it| it.name == part)?;
        part.tables.iter().find(|table| table.id == id)
    });
    let found = found.ok_or_else(|| format!("the results have no table `{name}`"))?;
    let mut table = found.clone();

    for clause in clauses {
        let (key, wanted) = clause.split_once(" = ").unwrap_or((clause, ""));
        let wanted = Vec::from_iter(wanted.split('|').map(str::trim));
        let mut known = Vec::new();
        let mut keeps = |name: &str| {
            known.push(name.to_owned());
            wanted.contains(&name)
        };
        match key {
            "cases" => table.rows.retain(|row| keeps(&row.case)),
            "subjects" => table.rows.retain(|row| keeps(&row.subject.name)),
            "metrics" => table.rows.retain_mut(|row| {
                row.figures.retain(|(metric, _)| keeps(&metric.name));
                !row.figures.is_empty()
            }),
            "best settings" => {
                table.rows = best_settings(&table);
                continue;
            }
            _ => return Err(format!("`{key}` must be {CLAUSES}").into()),
        }

        let all = distinct(known.clone()).join(" | ");
        for word in wanted {
            let is_known = known.iter().any(|it| it == word);
            ensure!(is_known, "`{word}` is not among the {key} of {name}: {all}");
        }
    }
    Ok(table)
}

/// Returns our rows, and the best row of each peer under the name of its family.
fn best_settings(table: &Table) -> Vec<Row> {
    let mut rows = Vec::from_iter(table.rows.iter().filter(|row| row.subject.is_ours).cloned());
    for peer in table.peers() {
        for case in table.cases() {
            rows.extend(table.best(case, peer).map(|row| Row {
                subject: crate::Subject::from(peer).ours(false),
                ..row.clone()
            }));
        }
    }
    rows
}

/// Gives each subject a column if each row has one figure, and each metric otherwise.
fn layout(table: &Table) -> Grid {
    if table.rows.iter().any(|row| row.figures.len() > 1) {
        return Grid::of(table);
    }
    let names = distinct(table.rows.iter().map(|row| row.subject.name.clone()));
    let metrics = table.metrics();
    let corner = if let [only] = metrics[..] {
        &only.name
    } else {
        "case"
    };

    let mut lines = vec![[&[corner.into()], &names[..]].concat()];
    for case in table.cases() {
        let rows = Vec::from_iter(table.rows.iter().filter(|row| row.case == case));
        let cell = |name: &String| rows.iter().find(|row| row.subject.name == *name)?.median();
        let mut line = vec![match metrics.len() {
            1 => case.into(),
            _ => format!("{case}, {}", rows[0].figures[0].0.name),
        }];
        let cells = names.iter().map(cell);
        line.extend(cells.map(|median| median.map(number).unwrap_or_default()));
        lines.push(line);
    }
    Grid { labels: 1, lines }
}

/// Returns a table with a list of our losses, and a plot, for lines of `label: selection`. Each
/// line selects one case.
fn headlines(report: &Report, selections: &str) -> Result<(String, String)> {
    let mut lines = vec![["work", "unit", "result"].map(String::from).into()];
    let mut bars = Vec::new();
    let mut losses = String::new();
    for line in selections.lines() {
        let (label, selection) = line.split_once(": ").ok_or("a headline needs a label")?;
        let table = select(report, selection)?;
        let figure = |row: &Row| Some(format!("{} {}", row.subject.name, number(row.median()?)));
        let figures = Vec::from_iter(table.rows.iter().filter_map(figure)).join("; ");
        let unit = table.metrics()[0].name.to_string();
        lines.push(vec![label.into(), unit, figures]);

        for peer in table.rivals() {
            let name = |row: &Row| format!("{label}: {} against {peer}", row.subject.name);
            bars.extend(table.ratios(peer).map(|(row, ratio)| (name(row), ratio)));
            if let Some(factor) = lead(&table, peer) {
                losses += &format!("- {label}: {peer}, by a factor of {}\n", number(factor));
            }
        }
    }

    let mut text = format!("{:#}", Grid { labels: 3, lines });
    if !losses.is_empty() {
        text += &format!("\nA peer is better than synod in these rows:\n\n{losses}");
    }
    Ok((text, plot::ratios(560, &bars)?))
}

/// Returns how many times better the median of `peer` is than ours, if it is better.
fn lead(table: &Table, peer: &str) -> Option<f64> {
    let ours = table.rows.iter().find(|row| row.subject.is_ours)?;
    let quotient = table.best(&ours.case, peer)?.median()? / ours.median()?;
    let factor = match ours.figures[0].0.more_is_better {
        true => quotient,
        false => quotient.recip(),
    };
    (factor > 1.0).then_some(factor)
}

fn conditions(report: &Report) -> String {
    let runs = distinct(report.parts.iter().map(|part| &part.conditions));
    let line = |run| {
        let parts = report.parts.iter().filter(|part| &part.conditions == run);
        let names = Vec::from_iter(parts.map(|part| &*part.name)).join("`, `");
        format!("- `{names}`: {run}\n")
    };
    runs.into_iter().map(line).collect()
}
