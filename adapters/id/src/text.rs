//! Ids as text: 13 digits of Crockford's base 32, or a decimal number.

use alloc::string::String;

const DIGITS: usize = 13;
const ALPHABET: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";

const NO_DIGIT: u8 = u8::MAX;

/// The most characters of a refused text that its error keeps.
const MAX_QUOTED: usize = 64;

/// The value of each byte that is a digit. All others have `NO_DIGIT`.
const VALUES: [u8; 256] = {
    let mut values = [NO_DIGIT; 256];
    let mut value = 0;
    while value < ALPHABET.len() {
        values[ALPHABET[value] as usize] = value as u8;
        value += 1;
    }
    values[b'O' as usize] = 0;
    values[b'I' as usize] = 1;
    values[b'L' as usize] = 1;
    let mut letter = b'a' as usize;
    while letter <= b'z' as usize {
        values[letter] = values[letter - 32];
        letter += 1;
    }
    values
};

/// A text or a number that is not an id. An error keeps the first 64 characters of a text.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages explain the fields")]
pub enum InvalidId {
    /// The text has no prefix, or that of another kind.
    #[error("the id {text:?} must begin with \"{expected}_\"")]
    Prefix {
        text: String,
        expected: &'static str,
    },
    /// The text has a prefix, and the type has none.
    #[error("the id {text:?} must not have a prefix")]
    UnexpectedPrefix { text: String },
    /// A character is not a digit.
    #[error(
        "the id {text:?} contains {found:?} (U+{:04X}), and may contain only 0 to 9, A to Z except U, and hyphens",
        u32::from(*found)
    )]
    Character { text: String, found: char },
    /// Digits are missing or too many.
    #[error("the id {text:?} has {digits} digits, and must have {DIGITS} of base 32")]
    Length { text: String, digits: usize },
    /// The number is negative, or too great for an id or a layout.
    #[error("the id {value} must be at least 0 and less than 2^{bits}")]
    Range { value: i128, bits: u32 },
    /// The text of a decimal kind is not a decimal number.
    #[error("the id {text:?} must be a decimal number of at most 19 digits without leading zeros")]
    Decimal { text: String },
}

/// The two digits of each number of ten bits.
const PAIRS: [[u8; 2]; 1024] = {
    let mut pairs = [[0; 2]; 1024];
    let mut number = 0;
    while number < pairs.len() {
        pairs[number] = [ALPHABET[number / 32], ALPHABET[number % 32]];
        number += 1;
    }
    pairs
};

/// The digits of a number, after three zeros. `from_utf8` checks two aligned words at once, and any
/// other text byte by byte.
#[repr(align(16))]
pub(crate) struct Digits([u8; 16]);

impl Digits {
    #[inline]
    pub(crate) fn of(number: u64) -> Self {
        let pair = |index: u32| u16::from_be_bytes(PAIRS[(number >> (10 * index)) as usize % 1024]);
        let text = (0..7).fold(0, |text, index| {
            text | u128::from(pair(index)) << (16 * index)
        });
        Self(text.to_be_bytes())
    }

    #[inline]
    pub(crate) fn as_str(&self) -> &str {
        &str::from_utf8(&self.0).expect("the digits are ASCII")[16 - DIGITS..]
    }
}

/// Reads the form that programs exchange, in a fraction of the time of the other functions.
#[inline]
pub(crate) fn decode_printed(text: &str, expected: &str, is_decimal: bool) -> Option<u64> {
    let body = match expected {
        "" => text,
        _ => text.strip_prefix(expected)?.strip_prefix('_')?,
    };
    if is_decimal {
        let number = matches!(body.as_bytes(), [b'0'] | [b'1'..=b'9', ..]).then(|| body.parse());
        return number?.ok().map(i64::cast_unsigned);
    }
    let digits: &[u8; DIGITS] = body.as_bytes().try_into().ok()?;
    let value = |digit: &u8| u64::from(VALUES[usize::from(*digit)]);
    let (number, all) = (digits.iter().map(value)).fold((0, 0), |(number, all), value| {
        (number << 5 | value, all | value)
    });
    // The first digit has three of the 63 bits.
    (all < 32 && value(&digits[0]) < 8).then_some(number)
}

/// Returns the number of a text, which may have 65 bits.
pub(crate) fn decode_pasted(text: &str, expected: &'static str) -> Result<i128, InvalidId> {
    // Word processors replace a hyphen with a dash, or add a soft one.
    let is_hyphen = |c| matches!(c, '-' | '\u{ad}' | '\u{2010}'..='\u{2014}');
    let (mut number, mut digits) = (0, 0);
    for found in strip_prefix(text, expected)?.chars() {
        if let Some(value @ ..32) = VALUES.get(found as usize) {
            (number, digits) = (number << 5 | i128::from(*value), digits + 1);
        } else if !is_hyphen(found) {
            let text = quote(text);
            return Err(InvalidId::Character { text, found });
        }
    }
    if digits != DIGITS {
        let text = quote(text);
        return Err(InvalidId::Length { text, digits });
    }
    Ok(number)
}

/// Returns the number of a decimal text. A leading zero is refused, because the text in base 32 of
/// every id below 2^60 has one.
pub(crate) fn decode_decimal(text: &str, expected: &'static str) -> Result<i128, InvalidId> {
    let body = strip_prefix(text, expected)?;
    match (body.as_bytes(), body.parse()) {
        ([b'0'] | [b'1'..=b'9', ..], Ok(number)) => Ok(number),
        _ => Err(InvalidId::Decimal { text: quote(text) }),
    }
}

/// Returns the part of a pasted text that follows its prefix.
fn strip_prefix<'a>(text: &'a str, expected: &'static str) -> Result<&'a str, InvalidId> {
    // Files and web pages add a byte-order mark or a zero-width space.
    let is_space = |c: char| c.is_whitespace() || c == '\u{feff}' || c == '\u{200b}';
    let text = text.trim_matches(is_space);
    match text.rsplit_once('_') {
        None if expected.is_empty() => Ok(text),
        Some(_) if expected.is_empty() => Err(InvalidId::UnexpectedPrefix { text: quote(text) }),
        Some((prefix, body)) if prefix.eq_ignore_ascii_case(expected) => Ok(body),
        None | Some(_) => {
            let text = quote(text);
            Err(InvalidId::Prefix { text, expected })
        }
    }
}

fn quote(text: &str) -> String {
    text.trim().chars().take(MAX_QUOTED).collect()
}

/// Returns whether a prefix is empty, or has at most 32 lower-case letters, digits and underscores.
pub(crate) const fn is_prefix(prefix: &str) -> bool {
    let mut rest = prefix.as_bytes();
    while let [b'a'..=b'z' | b'0'..=b'9' | b'_', tail @ ..] = rest {
        rest = tail;
    }
    rest.is_empty() && prefix.len() <= 32
}
