//! The subject of a certificate as Java's `X500Principal::getName` prints it (RFC 2253). ACLs of
//! the scheme `x509` are compared with this text, so each character counts.

use x509_parser::asn1_rs::{Any, Tag, ToDer as _};
use x509_parser::parse_x509_certificate;
use x509_parser::x509::AttributeTypeAndValue;

/// The attributes that have a keyword in RFC 2253 §2.3.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// Returns the subject, unless the certificate is malformed.
pub(crate) fn subject(certificate: &[u8]) -> Option<String> {
    let (_, certificate) = parse_x509_certificate(certificate).ok()?;
    let mut parts = Vec::new();
    for part in certificate.subject().iter() {
        let attributes: Option<Vec<_>> = part.iter().map(attribute).collect();
        parts.push(attributes?.join("+"));
    }
    parts.reverse();
    Some(parts.join(","))
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let oid = attribute.attr_type().to_id_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid);
    let value = match keyword.and_then(|_| text(attribute.attr_value())) {
        Some(text) => escape(&text),
        None => {
            let der = attribute.attr_value().to_der_vec().ok()?;
            der.iter()
                .fold("#".into(), |hex, byte| format!("{hex}{byte:02x}"))
        }
    };
    Some(format!(
        "{}={value}",
        keyword.map_or(&*oid, |(_, name)| name)
    ))
}

/// Returns `None` for invalid text, because replacement characters could make two subjects equal.
fn text(value: &Any<'_>) -> Option<String> {
    match value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String => {
            String::from_utf8(value.data.into()).ok()
        }
        Tag::T61String => Some(value.data.iter().copied().map(char::from).collect()),
        Tag::BmpString => Some(value.clone().bmpstring().ok()?.string()),
        _ => None,
    }
}

/// Java also escapes each `=` and `#`, and all blanks at both ends.
fn escape(text: &str) -> String {
    let blanks = [' ', '\r'];
    let inner =
        text.len() - text.trim_start_matches(blanks).len()..text.trim_end_matches(blanks).len();
    let escaped = text.char_indices().map(|(index, c)| match c {
        '\0' => r"\00".into(),
        _ if ",=+<>#;\"\\".contains(c) || !inner.contains(&index) => format!(r"\{c}"),
        _ => c.to_string(),
    });
    escaped.collect()
}
