//! Traces as an HTML file with a space-time diagram, for any browser.

use core::fmt::{self, Write as _};

use super::{Trace, What, Who};

/// The page without its data: styles, drawing, zoom, filters and details.
const PAGE: &str = include_str!("page.html");

/// A trace as the page with its steps in JSON. `<` is escaped, so that no text can close the script
/// element around it.
pub(super) struct Html<'a>(pub(super) &'a Trace);

impl fmt::Display for Html<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(trace) = self;
        let (head, tail) = PAGE
            .split_once("\"TRACE\"")
            .expect("the page has a placeholder for its data");
        f.write_str(head)?;
        let names = (0..trace.nodes.len()).map(|place| quoted(&trace.name(Who::Node(place))));
        let names: Vec<_> = names.collect();
        write!(
            f,
            "{{\"seed\":\"{}\",\"dropped\":{},\"nodes\":[{}],\"steps\":[",
            trace.seed,
            trace.dropped,
            names.join(",")
        )?;
        for (k, step) in trace.steps.iter().enumerate() {
            let comma = if k == 0 { "" } else { ",\n" };
            let (kind, name) = match step.who {
                Who::Node(place) => (place as i64, String::new()),
                Who::Client(_) => (-1, trace.name(step.who)),
                Who::World => (-2, String::new()),
            };
            write!(
                f,
                "{comma}[{},{kind},\"{}\",{},{},{}]",
                step.at / 1_000,
                step.what.name(),
                extra(step.what),
                quoted(&step.text),
                quoted(&name),
            )?;
        }
        write!(f, "]}}{tail}")
    }
}

/// Returns the additional data of a kind of step, as a JSON list.
fn extra(what: What) -> String {
    match what {
        What::Send { message, to } | What::Lost { message, to } => format!("[{message},{to}]"),
        What::Receive { message, from } => format!("[{message},{from}]"),
        What::State {
            era,
            role,
            committed,
        } => format!("[{era},\"{role}\",{committed}]"),
        _ => "[]".into(),
    }
}

/// A JSON string.
fn quoted(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' | '\0'..='\u{1f}' => {
                let _ = write!(out, "\\u{:04x}", u32::from(c));
            }
            c => out.push(c),
        }
    }
    out.push('"');
    out
}

#[cfg(test)]
mod tests {
    use super::quoted;

    #[test]
    fn text_stays_text() {
        assert_eq!(
            quoted("a\"\\\n</script>"),
            r#""a\"\\\u000a\u003c/script\u003e""#
        );
    }
}
