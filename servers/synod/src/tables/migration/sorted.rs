//! The sorted files of release 0.1.5.
//!
//! The engine reads a compressed file only with its Cargo feature `lz4`, which synod must not turn
//! on. A program's own `fjall` without that feature would no longer compile, and with it would
//! change the format of its files.

use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Read};
use std::path::Path;
use std::{iter, vec};

use lsm_tree::Slice;
use xxhash_rust::xxh3::xxh3_128;

use super::super::fault::{Fault, Result};
use super::super::list::Listed;
use super::super::merge::Entry;
use super::journal::decompress;

/// An entry after its sequence number.
pub(super) type Numbered = (u64, Entry);

/// Returns the entries of a file by their keys, and the latest first among those of one key. The
/// caller must stop at an error.
pub(super) fn entries(tree: &Path, file: &Listed) -> impl Iterator<Item = Result<Numbered>> {
    let name = tree.join(format!("tables/{}", file.id));
    let mut input = File::open(&name).map(BufReader::new);
    let mut block = vec::IntoIter::default();
    let fault = move |error: &io::Error| match error.kind() {
        ErrorKind::NotFound | ErrorKind::UnexpectedEof | ErrorKind::InvalidData => Fault::Damaged(
            format!("the file {name:?} of synod 0.1.5 is missing or unsound"),
        ),
        _ => io::Error::other(error.to_string()).into(),
    };
    let mut next = move || {
        if block.len() == 0 {
            let input = input.as_mut().map_err(|it| fault(it))?;
            block = read_block(input).map_err(|it| fault(&it))?.into_iter();
        }
        Ok((block.next()).map(|(number, entry)| (number.saturating_add(file.base), entry)))
    };
    iter::from_fn(move || next().transpose())
}

/// Returns the entries of the next block, or none at the index, which follows the last of them.
///
/// | offset in the header | 4 | 5 | 21 | 25 | 29 |
/// |---|---|---|---|---|---|
/// | field | 0 for entries | checksum of the block | its stored length | its length | checksum of the header |
fn read_block(input: &mut impl Read) -> io::Result<Vec<Numbered>> {
    let mut head = [0; 33];
    input.read_exact(&mut head)?;
    let field = |at: usize| u32::from_le_bytes(std::array::from_fn(|byte| head[at + byte]));
    if xxh3_128(&head[..29]) as u32 != field(29) {
        return Err(ErrorKind::InvalidData.into());
    }
    if head[4] != 0 {
        return Ok(Vec::new());
    }
    let mut stored = vec![0; field(21) as usize];
    input.read_exact(&mut stored)?;
    let is_sound = xxh3_128(&stored).to_le_bytes() == head[5..21];
    let entries = is_sound.then(|| parse_block(&stored, field(25) as usize));
    Ok(entries.flatten().ok_or(ErrorKind::InvalidData)?)
}

/// Returns the entries of a block that has `length` bytes without compression.
///
/// An entry has its kind, its number, its key and, unless it is a removal, its value. The first key
/// of each group is whole, and the others share a prefix with it.
pub(super) fn parse_block(stored: &[u8], length: usize) -> Option<Vec<Numbered>> {
    // A kind is less than 16. LZ4 begins with literals, and counts them in the upper four bits.
    let mut rest = match stored.first()? {
        ..16 => stored,
        _ => &decompress(stored, length)?,
    };
    let group = usize::from(rest.last_chunk::<31>()?[0]);
    let mut entries: Vec<Numbered> = Vec::new();
    while !rest.starts_with(&[0xff]) {
        let kind = *rest.split_off_first()?;
        let number = varint(&mut rest)?;
        let prefix = match entries.len().checked_rem(group)? {
            0 => &[],
            later => {
                let (_, (first, _)) = &entries[entries.len() - later];
                first.get(..varint(&mut rest)? as usize)?
            }
        };
        let key = Slice::from([prefix, part(&mut rest)?].concat());
        let value = match kind {
            0 => Some(part(&mut rest)?.into()),
            1 => None,
            _ => return None,
        };
        entries.push((number, (key, value)));
    }
    Some(entries)
}

fn part<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = varint(input)?;
    input.split_off(..length as usize)
}

fn varint(input: &mut &[u8]) -> Option<u64> {
    let bytes = input.split_off(..=input.iter().position(|byte| *byte < 0x80)?)?;
    Some((bytes.iter().rev()).fold(0, |high, byte| high << 7 | u64::from(byte & 0x7f)))
}
