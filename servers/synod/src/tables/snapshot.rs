//! The rows of all tables as a stream.
//!
//! It has the format, the rows in the order of their keys, an empty key, and the digest. A row is
//! its key and its value, each after its length in four bytes. All numbers are little-endian.

use std::io::{self, Read, Write};

use lsm_tree::Slice;

use super::fault::Fault;
use super::frozen::{Frozen, HASH_BYTES, HEAD};
use super::merge::Row;
use super::store::Store;
use super::table::MAX_KEY_BYTES;
use crate::durable::Result;

const FORMAT: &[u8; 8] = b"tables 1";

pub(super) fn write(
    rows: impl Iterator<Item = std::result::Result<Row, Fault>>,
    digest: u64,
    out: &mut dyn Write,
) -> Result<()> {
    out.write_all(FORMAT)?;
    for row in rows {
        for part in <[Slice; 2]>::from(row?) {
            out.write_all(&u32::try_from(part.len())?.to_le_bytes())?;
            out.write_all(&part)?;
        }
    }
    out.write_all(&[0; 4])?;
    Ok(out.write_all(&digest.to_le_bytes())?)
}

/// Reads a stream into the next generation of `store`.
pub(super) fn read(input: &mut dyn Read, store: &Store) -> Result<Frozen> {
    if read_array(input).ok().as_ref() != Some(FORMAT) {
        return Err(
            "the snapshot is not of tables, or a later release of synod has written it".into(),
        );
    }
    let mut last = Slice::empty();
    let mut next = || -> Result<Option<Row>> {
        let key = read_part(input)?;
        if key.is_empty() {
            return Ok(None);
        }
        // The engine would panic, or take the row for a record.
        if key <= last || *key >= *HEAD || key.len() > MAX_KEY_BYTES {
            return Err("the snapshot of the tables has an invalid key".into());
        }
        last = key.clone();
        let value = read_part(input)?;
        // The files would take an empty value for a removed row.
        if value.len() < HASH_BYTES {
            return Err("the snapshot of the tables has an invalid value".into());
        }
        Ok(Some((key, value)))
    };
    let rows = store.fill(std::iter::from_fn(|| next().transpose()))?;
    if rows.totals.digest != u64::from_le_bytes(read_array(input)?) {
        return Err("the rows of the snapshot do not have its digest".into());
    }
    Ok(rows)
}

fn read_part(input: &mut dyn Read) -> io::Result<Slice> {
    let length = u32::from_le_bytes(read_array(input)?) as usize;
    // A wrong length must not reserve gigabytes.
    let mut part = Vec::with_capacity(length.min(1 << 20));
    if input.take(length as u64).read_to_end(&mut part)? < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(part.into())
}

fn read_array<const N: usize>(input: &mut dyn Read) -> io::Result<[u8; N]> {
    let mut array = [0; N];
    input.read_exact(&mut array).map(|()| array)
}
