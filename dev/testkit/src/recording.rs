//! Files that a released commit has written, kept as text.
//!
//! Each file is a line `file PATH BYTES`. BYTES are words of hexadecimal digits, and `+N` for N
//! zeros. Other lines, such as the comments that say how the files were made, are skipped.

use std::fs;
use std::path::Path;

use bytes::Bytes;

/// Reads a file of a release from the recordings of the calling crate.
#[macro_export]
macro_rules! recorded {
    ($release:expr, $file:expr) => {{
        let package = env!("CARGO_MANIFEST_DIR");
        let path = format!("{package}/tests/released/{}/{}", $release, $file);
        std::fs::read_to_string(&path).expect(&path)
    }};
}

/// Returns the rest of each line that begins with `prefix`. Panics if the recording has none.
#[must_use]
pub fn lines<'a>(recording: &'a str, prefix: &str) -> Vec<&'a str> {
    let found = Vec::from_iter(recording.lines().filter_map(|it| it.strip_prefix(prefix)));
    assert!(!found.is_empty(), "{prefix:?} is not recorded");
    found
}

/// Returns the lines of the files in `dir`, with paths below `name`.
#[must_use]
pub fn pack(name: &str, dir: &Path) -> String {
    let mut lines = Vec::from_iter(fs::read_dir(dir).unwrap().map(|entry| {
        let entry = entry.unwrap();
        let bytes = Bytes::from(fs::read(entry.path()).unwrap());
        let file = entry.file_name();
        format!("file {name}/{}{}\n", file.display(), format_words(&bytes))
    }));
    lines.sort();
    lines.concat()
}

/// Writes the files below `name` into `dir`. Panics if the recording has none.
pub fn unpack(recording: &str, name: &str, dir: &Path) {
    for file in lines(recording, &format!("file {name}/")) {
        let (path, words) = file.split_once(' ').unwrap_or((file, ""));
        let path = dir.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, parse_words(words)).unwrap();
    }
}

/// Formats bytes as words, each after a blank.
#[must_use]
pub fn format_words(bytes: &Bytes) -> String {
    let mut text = String::new();
    let mut blank = " ";
    for run in bytes.chunk_by(|a, b| (*a == 0) == (*b == 0)) {
        if run[0] == 0 && run.len() >= 4 {
            text += &format!(" +{}", run.len());
            blank = " ";
        } else {
            text += &format!("{blank}{:x}", bytes.slice_ref(run));
            blank = "";
        }
    }
    text
}

/// Returns the bytes of [`format_words`].
#[must_use]
pub fn parse_words(words: &str) -> Bytes {
    let parts = words.split_whitespace().map(|word| {
        let byte = |at| u8::from_str_radix(&word[at..at + 2], 16).unwrap();
        match word.strip_prefix('+') {
            Some(zeros) => vec![0; zeros.parse().unwrap()],
            None => (0..word.len()).step_by(2).map(byte).collect(),
        }
    });
    parts.collect::<Vec<_>>().concat().into()
}
