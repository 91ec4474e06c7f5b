//! Figures as cells of text, for the terminal, the documents and the page.

use std::fmt;

use crate::data::Table;
use crate::statistics::Spread;

/// Formats a number with three significant digits, or as a whole number with commas.
pub(crate) fn number(value: f64) -> String {
    let decimals = match value.abs() {
        0.0 | 99.95.. => 0,
        size => (2.0 - size.log10().floor()).min(4.0) as usize,
    };
    let mut text = format!("{value:.decimals$}");
    if value >= 999.5 {
        for at in (1..text.len() - 2).rev().step_by(3) {
            text.insert(at, ',');
        }
    }
    text
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match [self.low, self.median, self.high].map(number) {
            [low, median, high] if low == high => f.write_str(&median),
            [low, median, high] => write!(f, "{median} ({low}–{high})"),
        }
    }
}

/// The cells of a table. It displays as Markdown: aligned for a terminal, or with `{:#}` escaped for a document.
#[derive(Debug)]
pub(crate) struct Grid {
    /// The number of leading columns that have names, not figures.
    pub labels: usize,
    /// The headings, then the rows.
    pub lines: Vec<Vec<String>>,
}

impl Grid {
    /// Lays out all figures and ratios of a table. The first figure of a row has its range.
    pub fn of(table: &Table) -> Self {
        let (metrics, peers) = (table.metrics(), table.peers());
        let mut head = vec!["case".to_owned(), "subject".to_owned()];
        head.extend(metrics.iter().map(|metric| metric.name.to_string()));
        head.extend(peers.iter().map(|peer| format!("× {peer}")));

        let mut lines = vec![head];
        for row in &table.rows {
            let figures = metrics.iter().map(|&metric| match row.spread(metric)? {
                spread if *metric == row.figures[0].0 => Some(spread.to_string()),
                spread => Some(number(spread.median)),
            });
            let ratios = peers
                .iter()
                .map(|peer| Some(number(table.ratio(row, peer)?.median)));
            let mut line = vec![row.case.clone(), row.subject.name.clone()];
            line.extend(figures.chain(ratios).map(Option::unwrap_or_default));
            lines.push(line);
        }
        Self { labels: 2, lines }
    }
}

impl fmt::Display for Grid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rule = (0..self.lines[0].len()).map(|at| if at < self.labels { "---" } else { "--:" });
        let signs = if f.alternate() { "\\|<*[`&" } else { "|" };
        let escape = |line: &Vec<String>| Vec::from_iter(line.iter().map(|it| escape(it, signs)));
        let mut lines = Vec::from_iter(self.lines.iter().map(escape));
        lines.insert(1, rule.map(String::from).collect());

        for line in &lines {
            for (at, cell) in line.iter().enumerate() {
                let widths = lines.iter().map(|line| line[at].chars().count());
                let width = widths.fold(0, usize::max);
                match at < self.labels {
                    _ if f.alternate() => write!(f, "|{cell}")?,
                    true => write!(f, "| {cell:<width$} ")?,
                    false => write!(f, "| {cell:>width$} ")?,
                }
            }
            writeln!(f, "|")?;
        }
        Ok(())
    }
}

fn escape(cell: &str, signs: &str) -> String {
    let escape = |text: String, sign| text.replace(sign, &format!("\\{sign}"));
    signs.chars().fold(cell.replace('\n', " "), escape)
}
