//! The search for a struct with a field that serde skips.
//!
//! Serde does not report such a field. A derived struct has one if it is larger than the fields
//! that it reads. Two private names of serde's derive macro show where that rule holds, and any
//! release of serde may change them. The search then finds nothing.

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::writer::Mode;
use super::{MAX_STATE_DEPTH, open, read, write};

/// What the reader needs for the search.
#[derive(Default)]
pub(super) struct Search {
    names: PrivateNames,
    /// The fields that `skip_serializing_if` has omitted.
    omitted: BTreeSet<&'static str>,
}

/// The names of two types that serde derives.
#[derive(Clone, Copy)]
struct PrivateNames {
    visitor: &'static str,
    tag: &'static str,
}

impl Default for PrivateNames {
    fn default() -> Self {
        Self {
            visitor: "__Visitor",
            tag: "__Field",
        }
    }
}

/// A type that skips nothing, but is larger than its tag.
#[derive(Serialize, Deserialize)]
#[serde(tag = "tag", content = "content")]
enum Tagged {
    Empty,
    Full(u64),
}

impl Search {
    /// Returns whether a struct that is larger than its `fields` must have a skipped one.
    pub(super) fn is_skipping(&self, visitor: &str, fields: &[&str]) -> bool {
        // A visitor that is not derived may compute fields.
        visitor.contains(self.names.visitor) && !fields.iter().any(|it| self.omitted.contains(it))
    }

    /// Returns whether a value is the tag of an enum with `tag` and `content`. Such an enum poses
    /// as a struct, and its unit variant has only a tag.
    pub(super) fn is_tag(&self, value: &str) -> bool {
        value.ends_with(self.names.tag)
    }
}

/// Returns the name of a struct in the state that has a field which snapshots omit. This encodes
/// and decodes the state. The documentation of [`encoding`](super) lists the fields that it misses.
pub(crate) fn skipping_type<T: Serialize + DeserializeOwned>(state: &T) -> Option<&'static str> {
    prepare(state, PrivateNames::default())()
}

/// Does what [`skipping_type`] does, but drops the state before it decodes a copy.
pub(crate) fn into_skipping_type<T>(state: T) -> Option<&'static str>
where
    T: Serialize + DeserializeOwned,
{
    let search = prepare(&state, PrivateNames::default());
    drop(state);
    search()
}

/// Encodes a state, and returns the rest of the search.
fn prepare<T: Serialize + DeserializeOwned>(
    state: &T,
    names: PrivateNames,
) -> impl FnOnce() -> Option<&'static str> + use<T> {
    // With another name of visitors, no struct is found. With another name of tags, correct types
    // would be, so one of them is tried first.
    let is_reliable = unchecked(&Tagged::Empty, names)().is_none();
    let search = is_reliable.then(|| unchecked(state, names));
    move || search?()
}

fn unchecked<T: Serialize + DeserializeOwned>(
    state: &T,
    names: PrivateNames,
) -> impl FnOnce() -> Option<&'static str> + use<T> {
    let written = write(state, Mode::Audit, MAX_STATE_DEPTH).map(|it| (it.out, it.omitted));
    move || {
        let (bytes, omitted) = written.ok()?;
        let search = Search { names, omitted };
        let mut reader = open(&bytes, MAX_STATE_DEPTH, "").ok()?;
        reader.search = Some(&search);
        read::<T>(&mut reader).ok()?;
        reader.skipping
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default, Serialize, Deserialize)]
    struct Skips {
        #[serde(skip)]
        _index: Vec<u8>,
    }

    #[test]
    fn the_search_finds_nothing_if_serde_changes_a_private_name() {
        let state = (Skips::default(), Tagged::Empty);
        let names = PrivateNames::default();
        assert!(prepare(&state, names)().unwrap().ends_with("::Skips"));

        let (visitor, tag) = ("__Other", "__Other");
        assert_eq!(prepare(&state, PrivateNames { visitor, ..names })(), None);
        assert_eq!(prepare(&state, PrivateNames { tag, ..names })(), None);
    }
}
