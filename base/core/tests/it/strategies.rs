//! Random values for property tests.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use synod_core::LogIndex;
use synod_core::replicated_log::{Entries, Entry, EntryKind, Stamp};

pub(crate) fn payload(max: usize) -> BoxedStrategy<Bytes> {
    vec(any::<u8>(), 0..=max).prop_map(Bytes::from).boxed()
}

pub(crate) fn kind() -> BoxedStrategy<EntryKind> {
    let values = prop_oneof![
        8 => Just(EntryKind::Command),
        1 => Just(EntryKind::Blank),
        1 => Just(EntryKind::Config),
        1 => Just(EntryKind::Named),
    ];
    values.boxed()
}

pub(crate) fn entry() -> BoxedStrategy<Entry> {
    let values = (kind(), payload(40)).prop_map(|(kind, payload)| Entry { kind, payload });
    values.boxed()
}

pub(crate) fn stamp() -> BoxedStrategy<Stamp> {
    let values = (1..4_u64, 0..2_u64).prop_map(|(number, node)| Stamp { number, node });
    values.boxed()
}

/// A run that starts below `places` and has at most `most` entries.
pub(crate) fn run(places: u64, most: usize) -> BoxedStrategy<Entries> {
    let values = (1..places, stamp(), vec(entry(), 0..=most))
        .prop_map(|(first, stamp, entries)| Entries::new(LogIndex(first), stamp, entries));
    values.boxed()
}

pub(crate) fn hash(value: &impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}
