//! Values as text for an operator, and from one.

use std::time::Duration;

use clap::builder::TypedValueParser;
use clap::value_parser;
use synod::core::NodeId;
use synod::wording::Labels;
pub(crate) use synod::wording::printable;

/// Formats a value that may be unknown.
pub(crate) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".into(), |value| value.to_string())
}

pub(crate) fn list(nodes: &[NodeId], labels: &Labels) -> String {
    let words = Vec::from_iter(nodes.iter().map(|node| labels.word(*node)));
    or_dash((!words.is_empty()).then(|| words.join(", ")))
}

pub(crate) fn latency(time: Duration) -> String {
    match time.as_micros() {
        ..10_000 => format!("{:.2}ms", time.as_secs_f64() * 1e3),
        10_000..1_000_000 => format!("{}ms", time.as_millis()),
        _ => format!("{:.1}s", time.as_secs_f64()),
    }
}

pub(crate) fn age(ms: u64) -> String {
    match ms / 1000 {
        s @ ..60 => format!("{s}s"),
        s @ 60..3600 => format!("{}m{:02}s", s / 60, s % 60),
        s @ 3600..86_400 => format!("{}h{:02}m", s / 3600, s / 60 % 60),
        s => format!("{}d{:02}h", s / 86_400, s / 3600 % 24),
    }
}

/// Returns a parser for 1 to `most` seconds.
pub(crate) fn seconds(most: u64) -> impl TypedValueParser<Value = Duration> {
    value_parser!(u64).range(1..=most).map(Duration::from_secs)
}

/// Quotes at most `limit` bytes. Control characters and invalid UTF-8 are escaped.
pub(crate) fn quote(bytes: &[u8], limit: Option<usize>) -> String {
    let start = limit.and_then(|limit| bytes.get(..limit)).unwrap_or(bytes);
    let parts = start.utf8_chunks().map(|part| {
        format!(
            "{}{}",
            part.valid().escape_debug(),
            part.invalid().escape_ascii()
        )
    });
    let text: String = parts.collect();
    if start.len() < bytes.len() {
        return format!("\"{text}\"...({} bytes)", bytes.len());
    }
    format!("\"{text}\"")
}

#[cfg(test)]
mod tests {
    use super::quote;

    #[test]
    fn values_stay_on_one_line_and_say_when_they_are_cut() {
        assert_eq!(quote(b"\xc3\xa9\n\x1b\"\xff", None), r#""é\n\u{1b}\"\xff""#);
        assert_eq!(quote(b"abc", Some(2)), r#""ab"...(3 bytes)"#);
        assert_eq!(quote(b"abc", Some(3)), r#""abc""#);
    }
}
