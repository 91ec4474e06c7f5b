//! Files of settings and of certificates, which are read whole.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// The largest file. The limit stops the mistake of naming a snapshot or a device.
const MAX_BYTES: u64 = 1 << 20;

/// Returns the bytes of a file. This blocks.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut file = File::open(path)?.take(MAX_BYTES + 1);
    if file.read_to_end(&mut bytes)? as u64 > MAX_BYTES {
        return Err(io::Error::other("it is larger than 1 MiB"));
    }
    Ok(bytes)
}

/// Returns the [normalized](normalize) text of a file, in any encoding in which editors save it.
pub(crate) fn text(bytes: &[u8]) -> io::Result<String> {
    let text = decode(bytes).filter(|text| !text.contains('\0'));
    let text = text.ok_or_else(|| io::Error::other("it is not UTF-8, UTF-16 or Latin-1"))?;
    Ok(normalize(&text))
}

/// Removes byte-order marks, which also stand inside of joined files, and unifies the line ends.
pub(crate) fn normalize(text: &str) -> String {
    let text = text.replace('\u{feff}', "");
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// UTF-16 shows in its byte-order mark, or else in the zero byte of the first ASCII character.
fn decode(bytes: &[u8]) -> Option<String> {
    let unit = match bytes {
        [0xff, 0xfe, ..] | [_, 0, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] | [0, _, ..] => u16::from_be_bytes,
        _ => {
            // A second editor may have added Latin-1, and the mark must not join the first key.
            let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
            let latin1 = |_| bytes.iter().copied().map(char::from).collect();
            return Some(str::from_utf8(bytes).map_or_else(latin1, String::from));
        }
    };
    let (pairs, rest) = bytes.as_chunks();
    let text = char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<_, _>>();
    text.ok().filter(|_| rest.is_empty())
}
