//! The tables of release 0.1.5, which are a database of the crate fjall.
//!
//! Its directory has a tree in `keyspaces/1`, and the journals `N.jnl` with the later commits. The
//! migration copies the rows into the next generation. So a crash loses nothing, and the copy proves
//! that the rows have their totals. In a build with fjall's feature `lz4`, large values in a journal
//! and the deep levels of the tree are compressed.

mod journal;
mod sorted;

use std::cmp::Reverse;
use std::iter::{self, Peekable};

use lsm_tree::Slice;

use super::fault::{Fault, Result};
use super::frozen::{Frozen, HEAD, Totals};
use super::generation::Generation;
use super::list;
use super::merge::Row;
use sorted::Numbered;

const FORMAT: u8 = 1;

/// Entries in the order of their keys.
type Source<'a> = Peekable<Box<dyn Iterator<Item = Result<Numbered>> + 'a>>;

pub(super) fn is_needed(generation: &Generation) -> bool {
    generation.engine_path().is_file()
}

/// Copies the tables into the next generation, which then counts.
pub(super) fn run(old: &Generation) -> Result<Frozen> {
    tracing::info!(target: "synod", "copies the tables of synod 0.1.5 into a new format");
    let tree = &old.path.join("keyspaces/1");
    let runs = list::runs(&list::read(tree, "current")?);
    let runs = runs.ok_or_else(|| Fault::Damaged("their list has an unknown format".into()))?;
    let entries = |file| sorted::entries(tree, file);

    // A power cut can leave journals that end before the files do. Their batches would undo commits.
    let mut first_batch = 0;
    for entry in runs.iter().flatten().flat_map(entries) {
        first_batch = first_batch.max(entry?.0.saturating_add(1));
    }
    let later = journal::read(&old.path, first_batch)?.into_iter();
    let mut sources = vec![source(later.map(|entry| Ok((first_batch, entry))))];
    sources.extend(runs.iter().map(|run| source(run.iter().flat_map(entries))));

    let mut last = Slice::empty();
    let mut all = iter::from_fn(|| next_row(&mut sources, &mut last).transpose()).peekable();
    let rows = iter::from_fn(|| all.next_if(|it| !matches!(it, Ok((key, _)) if **key >= *HEAD)));
    let mut new = Frozen::fill(old.create_next()?, rows)?;
    let records = all.map(|it| it.map(|(key, value)| (key, Some(value))));
    new.active.push(records.collect::<Result<_>>()?);
    new.totals.check(new.read_head::<Totals>(FORMAT)?)?;
    new.finish(Some(old))
}

fn source<'a>(entries: impl Iterator<Item = Result<Numbered>> + 'a) -> Source<'a> {
    Iterator::peekable(Box::new(entries))
}

/// Returns the first key after `last` whose latest entry has a value.
fn next_row(sources: &mut [Source<'_>], last: &mut Slice) -> Result<Option<Row>> {
    loop {
        let heads = sources.iter_mut().enumerate().filter_map(|(at, source)| {
            // An error becomes `None`, and so comes first.
            let head = source.peek()?.as_ref().ok();
            Some((head.map(|(number, (key, _))| (key, Reverse(number))), at))
        });
        let first = heads.min().map(|(_, at)| at);
        let Some((_, (key, value))) = first.and_then(|at| sources[at].next()).transpose()? else {
            return Ok(None);
        };
        if key > *last {
            last.clone_from(&key);
            if let Some(value) = value {
                return Ok(Some((key, value)));
            }
        }
    }
}

/// Passes bytes to each parser, also within a batch that has their checksum.
#[cfg(feature = "fuzzing")]
pub(crate) fn parse_any(bytes: &[u8]) {
    let checksum = xxhash_rust::xxh3::xxh3_64(bytes).to_le_bytes();
    journal::read_batch(&[&[1; 13], bytes, &[3], &checksum, journal::TRAILER].concat());
    journal::read_batch(bytes);
    sorted::parse_block(bytes, usize::MAX);
    list::runs(bytes);
}
