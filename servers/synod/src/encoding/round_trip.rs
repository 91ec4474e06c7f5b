//! The test for a set that serde shows as a list.
//!
//! A list reads `a, b, a, a` back as it was written, and a set does not. Unlike a test with
//! another order, this depends neither on chance nor on a hasher. So the result follows from the
//! state alone, and replicas need not exchange it. For the same reason it is never cached.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::contrast::contrast;
use super::writer::{Mode, Undeclared};
use super::{EncodingError, MAX_STATE_DEPTH, decode_state, write, write_with};

type Result<T> = std::result::Result<T, EncodingError>;

/// [`digest`](super::digest), or an override of `Replicated::digest` that may call it.
type Hash<T> = fn(&T) -> Result<u64>;

const ADVICE: &str = "comparisons ignore the order of all undeclared sequences until you mark the \
    field with `#[serde(serialize_with = \"synod::encoding::set\")]`, or with \
    `synod::encoding::list` if its order counts, and raise `VERSION`";

// An argument and a result of `digest`, which an override could not pass on.
thread_local! {
    pub(super) static UNDECLARED: Cell<Undeclared> = const { Cell::new(Undeclared::List) };
    pub(crate) static HAS_UNDECLARED: Cell<bool> = const { Cell::new(false) };
}

/// Hashes a value without the order of its undeclared sequences.
pub(crate) fn unordered<T>(value: &T, hash: Hash<T>) -> Result<u64> {
    hash_with(value, hash, Undeclared::Set)
}

/// Returns a warning unless each undeclared sequence that `hash` covers proves to be a list.
pub(crate) fn doubt<T: Serialize + DeserializeOwned>(
    value: T,
    hash: Hash<T>,
) -> Result<Option<String>> {
    HAS_UNDECLARED.set(false);
    let expected = hash_with(&value, hash, Undeclared::Extended)?;
    if !HAS_UNDECLARED.get() {
        return Ok(None);
    }

    let written = write_with(&value, Mode::Sorted, MAX_STATE_DEPTH, Undeclared::Extended)?.out;
    // Keep only one copy of a large state in memory.
    drop(value);

    let place = match catch_unwind(|| decode_state::<T>(&written)) {
        Ok(Ok(copy)) if hash(&copy) == Ok(expected) => return Ok(None),
        Ok(Ok(copy)) => {
            let read = write(&copy, Mode::Sorted, MAX_STATE_DEPTH)?.out;
            match contrast("state", &written, &read) {
                Some([path, ..]) => format!("`{path}`"),
                None => "a sequence that `digest` covers".into(),
            }
        }
        Ok(Err(error)) => format!("a sequence that refuses further items ({error})"),
        Err(_) => "a sequence that panics at further items".into(),
    };
    Ok(Some(format!(
        "cannot tell whether {place} is a set; {ADVICE}"
    )))
}

fn hash_with<T>(value: &T, hash: Hash<T>, undeclared: Undeclared) -> Result<u64> {
    UNDECLARED.set(undeclared);
    let outcome = catch_unwind(AssertUnwindSafe(|| hash(value)));
    UNDECLARED.set(Undeclared::List);
    outcome.unwrap_or_else(|panic| resume_unwind(panic))
}
