//! Messages, and the limits of their parts.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use crate::error::InvalidSetting;

/// The topic or subscription of an application that names none.
pub const DEFAULT_NAME: &str = "default";

const MAX_NAME_BYTES: usize = 100;
const MAX_KEY_BYTES: usize = 512;
const MAX_HEADER_BYTES: usize = 8 << 10;
const MAX_PAYLOAD_BYTES: usize = 1 << 20;

/// A message as a relay sends it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    /// The identity, which is equal in all attempts and subscriptions. Pass it on, so that the consumer can detect duplicates.
    pub id: MessageId,
    /// A number that grows in the order in which the messages of a key are sent. It has gaps. A restore or the retry of a dead
    /// letter can give a message another number, so only `id` identifies a duplicate.
    pub number: u64,
    /// One more than the recorded failures. A duplicate after a crash can have attempt 1.
    pub attempt: u32,
    /// The unit of order, such as the id of an order or an account.
    pub key: String,
    /// Names and values, such as a trace context.
    pub headers: Vec<(String, String)>,
    /// The content.
    pub payload: Bytes,
}

/// The random identity of a message. Its text has the form of a UUID.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MessageId(pub u128);

/// The answer of an inbox to the record of a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use = "apply the effect of the message only at its first arrival"]
pub enum Arrival {
    /// No committed transaction has recorded the message. Apply its effect in this transaction.
    First,
    /// The effect has been applied. Acknowledge the message.
    Duplicate,
}

/// Checks the parts of a new message. A store calls this function before it adds the message.
///
/// # Errors
///
/// [`InvalidSetting`] if a part breaks its [limit](super#limits).
pub fn check_message(
    key: &str,
    payload: &[u8],
    headers: &[(&str, &str)],
) -> Result<(), InvalidSetting> {
    check_text("key", key, MAX_KEY_BYTES)?;
    let mut header_bytes = 0;
    for (name, value) in headers {
        if name.is_empty() || !name.bytes().all(|c| c.is_ascii_graphic() && c != b':') {
            let rule = "consist of visible ASCII characters other than `:`";
            return Err(refuse("header name", name, rule));
        }
        if value.contains(char::is_control) {
            let rule = "not have a control character in its value";
            return Err(refuse("header", name, rule));
        }
        header_bytes += name.len() + value.len();
    }
    for (part, bytes, limit) in [
        ("headers", header_bytes, MAX_HEADER_BYTES),
        ("payload", payload.len(), MAX_PAYLOAD_BYTES),
    ] {
        if bytes > limit {
            let rule = format!("have at most {limit} bytes of {part}, not {bytes}");
            return Err(refuse("message with the key", key, &rule));
        }
    }
    Ok(())
}

/// Checks the name of a topic, a subscription or a consumer. `kind` is that word, for the error.
///
/// # Errors
///
/// [`InvalidSetting`] if the name breaks its [limit](super#limits).
pub fn check_name(kind: &str, name: &str) -> Result<(), InvalidSetting> {
    // Two names that look equal would be two topics, and one of them would have no relay.
    let is_invisible = |c: char| c.is_control() || matches!(c, '\u{200b}' | '\u{feff}');
    if name.trim() != name || name.contains(is_invisible) {
        let rule = "not have an invisible character, or a space at either end";
        return Err(refuse(kind, name, rule));
    }
    check_text(kind, name, MAX_NAME_BYTES)
}

/// Checks the id that an inbox is to record. It may come from any producer.
///
/// # Errors
///
/// [`InvalidSetting`] if the id breaks the [limit](super#limits) of a key.
pub fn check_id(id: &str) -> Result<(), InvalidSetting> {
    check_text("message id", id, MAX_KEY_BYTES)
}

/// Returns the form in which tables keep headers: lines of `name: value`.
#[doc(hidden)]
#[must_use]
pub fn header_lines(headers: &[(&str, &str)]) -> String {
    let line = |&(name, value)| [name, ": ", value, "\n"];
    headers.iter().flat_map(line).collect()
}

/// Reads one of the [`header_lines`]. It accepts any line, since other programs may insert rows.
#[doc(hidden)]
#[must_use]
pub fn parse_header(line: &str) -> (String, String) {
    let (name, value) = line.split_once(':').unwrap_or((line, ""));
    (name.into(), value.strip_prefix(' ').unwrap_or(value).into())
}

fn check_text(kind: &str, text: &str, limit: usize) -> Result<(), InvalidSetting> {
    if !(1..=limit).contains(&text.len()) {
        let rule = format!("have 1 to {limit} bytes, not {}", text.len());
        return Err(refuse(kind, text, &rule));
    }
    if text.contains('\0') {
        return Err(refuse(kind, text, "not contain a NUL character"));
    }
    Ok(())
}

fn refuse(kind: &str, text: &str, rule: &str) -> InvalidSetting {
    let start = format!("{text:.100}");
    InvalidSetting(format!("the {kind} {start:?} must {rule}"))
}

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d] = [96, 80, 64, 48].map(|shift| (self.0 >> shift) as u32);
        let [b, c, d] = [b, c, d].map(|group| group as u16);
        let rest = self.0 & ((1 << 48) - 1);
        write!(f, "{a:08x}-{b:04x}-{c:04x}-{d:04x}-{rest:012x}")
    }
}

synod_core::debug_as_display!(MessageId);
