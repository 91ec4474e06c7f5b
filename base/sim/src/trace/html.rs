//! Traces as a page to step through. `page.js` declares the types of the JSON in it.

use core::fmt::Write as _;

use super::{Step, Trace, What, Who};

pub(super) fn page(trace: &Trace) -> String {
    let nodes = Vec::from_iter(trace.nodes.iter().map(|id| quoted(&id.to_string()))).join(",");
    let steps = Vec::from_iter(trace.steps.iter().map(|step| json(trace, step))).join(",\n");
    let Trace { seed, dropped, .. } = trace;
    let data =
        format!(r#""seed":"{seed}","dropped":{dropped},"nodes":[{nodes}],"steps":[{steps}]"#);

    // The data comes last, since it may contain a placeholder.
    include_str!("page.html")
        .replace("/* page.css */", include_str!("page.css"))
        .replace("/* page.js */", include_str!("page.js"))
        .replace("\"TRACE\"", &format!("{{{data}}}"))
}

fn json(trace: &Trace, step: &Step) -> String {
    let who = match step.who {
        Who::Node(place) => place.to_string(),
        other => quoted(&trace.name(other)),
    };
    let fields = match step.what {
        What::Send { message, to } | What::Lost { message, to } => {
            format!(r#","message":{message},"peer":{to}"#)
        }
        What::Receive { message, from } => format!(r#","message":{message},"peer":{from}"#),
        What::State {
            role, committed, ..
        } => format!(r#","role":"{role}","committed":{committed}"#),
        What::Log { first, durable } => format!(r#","first":{first},"durable":{durable}"#),
        What::Wire { to, is_broken } => format!(r#","to":{to},"isBroken":{is_broken}"#),
        What::Rewind { to } => format!(r#","to":{to}"#),
        _ => String::new(),
    };
    let (at, kind, text) = (step.at / 1_000, step.what.name(), quoted(&step.text));
    format!(r#"{{"at":{at},"who":{who},"kind":"{kind}","text":{text}{fields}}}"#)
}

/// A JSON string. `<` is escaped, so that no text can close the script element around it.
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
