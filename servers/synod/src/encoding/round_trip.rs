//! The test for a set that serde shows as a list.
//!
//! A list reads `a, b, a, a` back as it was written, and a set does not. Unlike a test with
//! another order, this depends neither on chance nor on a hasher. So the result follows from the
//! state alone, and replicas need not exchange it. For the same reason it is never cached.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::order::{Field, MAX_FIELDS, Step, Trial};
use super::writer::Mode;
use super::{EncodingError, MAX_STATE_DEPTH, decode_state, printable, write_with};

type Result<T> = std::result::Result<T, EncodingError>;

/// [`digest`](super::digest), or an override of `Replicated::digest` that may call it.
type Hash<T> = fn(&T) -> Result<u64>;

/// The limit of the search for sets. Like [`MAX_FIELDS`], it decides the digests in the log.
const MAX_TRIPS: usize = 32;

thread_local! {
    /// An argument and a result of `digest`, which an override could not pass on.
    pub(super) static TRIAL: Cell<Option<Box<Trial>>> = const { Cell::new(None) };
}

impl Trial {
    fn run<T>(self, value: &T, hash: Hash<T>) -> Result<Survey> {
        TRIAL.set(Some(self.into()));
        let outcome = catch_unwind(AssertUnwindSafe(|| hash(value)));
        let fields = Vec::from_iter(TRIAL.take().unwrap_or_default().found);
        let digest = outcome.unwrap_or_else(|panic| resume_unwind(panic))?;
        Ok(Survey { digest, fields })
    }
}

/// The warning about a sequence that is declared neither as a set nor as a list.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Undeclared {
    #[error("{0}")]
    Stable(String),
    #[error("{0}; a snapshot reads back in another order")]
    Reordered(String),
}

/// A digest that holds if some fields are lists.
pub(crate) struct Survey {
    digest: u64,
    fields: Vec<Field>,
}

impl Survey {
    pub(crate) fn of<T>(value: &T, hash: Hash<T>) -> Result<Self> {
        Trial::default().run(value, hash)
    }

    /// Returns the digest, if it needs no test.
    pub(crate) fn certain(&self) -> Option<u64> {
        self.fields.is_empty().then_some(self.digest)
    }

    /// Returns the digest without the order of each field that fails the test, and a warning if
    /// one does. `copy` decodes the value, so that only one copy is in memory at a time.
    pub(crate) fn settle<T: Serialize + DeserializeOwned>(
        &self,
        copy: impl Fn() -> Result<T>,
        hash: Hash<T>,
    ) -> Result<(u64, Option<Undeclared>)> {
        if self.fields.is_empty() || are_lists(copy()?, hash, None)? {
            return Ok((self.digest, None));
        }

        let mut lists = Vec::new();
        let mut untested = vec![&self.fields[..]];
        for _ in 0..MAX_TRIPS {
            let Some(fields) = untested.pop() else { break };
            if are_lists(copy()?, hash, Some(fields))? {
                lists.extend_from_slice(fields);
            } else if fields.len() > 1 {
                untested.extend(fields.chunks(fields.len().div_ceil(2)).rev());
            }
        }

        // An override may leave out the field that has failed.
        if lists == self.fields && lists.len() < MAX_FIELDS {
            return Ok((self.digest, None));
        }

        let copy = copy()?;
        let advice = advice(self.fields.iter().find(|it| !lists.contains(it)));
        let warning = match Self::of(&copy, hash)?.digest == self.digest {
            true => Undeclared::Stable(advice),
            false => Undeclared::Reordered(advice),
        };
        let settled = Trial::new(Some(&lists), false).run(&copy, hash)?;
        Ok((settled.digest, Some(warning)))
    }
}

/// Hashes a value without the order of its undeclared sequences.
pub(crate) fn unordered<T>(value: &T, hash: Hash<T>) -> Result<u64> {
    Ok(Trial::new(Some(&[]), false).run(value, hash)?.digest)
}

/// Returns whether these fields, or all, read back with duplicates.
fn are_lists<T>(value: T, hash: Hash<T>, fields: Option<&[Field]>) -> Result<bool>
where
    T: Serialize + DeserializeOwned,
{
    let trial = Trial::new(fields, true);
    let expected = trial.clone().run(&value, hash)?.digest;
    let written = write_with(&value, Mode::Plain, MAX_STATE_DEPTH, Some(trial.into()))?.out;
    drop(value);

    // The duplicates may break an invariant of `Deserialize`, `Serialize` or `hash`.
    let read = catch_unwind(|| Trial::new(fields, false).run(&decode_state(&written)?, hash));
    Ok(matches!(read, Ok(Ok(read)) if read.digest == expected))
}

fn advice(field: Option<&Field>) -> String {
    let show = |step: &Step| match step {
        Step::Name(name) => format!(".{}", printable(name)),
        Step::Position(position) => format!(".{position}"),
        Step::Items => "[_]".into(),
    };
    let place = match field.and_then(|it| it.split_last()) {
        Some((_, path)) => format!("`state{}`", String::from_iter(path.iter().map(show))),
        None => "a sequence in the state".into(),
    };
    format!(
        "cannot tell whether {place} is a set; comparisons ignore its order until you mark the \
         field with `#[serde(serialize_with = \"synod::encoding::set\")]`, or with \
         `synod::encoding::list` if its order counts, and raise `VERSION`"
    )
}
