//! The suite that checks a [`Store`].
//!
//! It cannot check that writes survive a crash or a failover.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::BuildHasher as _;
use std::hash::RandomState;

use bytes::Bytes;
use futures::future::try_join_all;

use crate::error::StoreError;
use crate::store::Store;

/// Names that a collation, a pattern or a missing escape would confuse, in the order of their bytes.
const SUFFIXES: [&str; 9] = ["%", "';--", "*", "A", "a", "a ", "a\u{301}", "{a}:\\", "á"];

/// A rule that a store has broken.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{rule}, but the store returned {found}")]
pub struct Violation {
    /// The rule.
    pub rule: &'static str,
    /// The answer of the store.
    pub found: String,
}

impl From<StoreError> for Violation {
    fn from(error: StoreError) -> Self {
        Self {
            rule: "a healthy store answers",
            found: error.to_string(),
        }
    }
}

/// Checks the reads, the conditional writes and the list of names, if the store has one. It leaves
/// ten records with fresh names that begin with `conform/`.
///
/// # Errors
///
/// The first [`Violation`].
pub async fn check(store: &impl Store) -> Result<(), Violation> {
    let fresh = || format!("conform/{:016x}/", RandomState::new().hash_one(()));
    versions(store, &fresh()).await?;
    names(store, &fresh()).await
}

async fn versions(store: &impl Store, name: &str) -> Result<(), Violation> {
    let value = |writer: usize| Bytes::from_iter((0..=255).chain(writer.to_le_bytes()));
    let first = store.read(name).await?;
    let rule = "an absent record is empty and has version 0";
    equal(rule, (first.version, first.value.len()), (0, 0))?;
    let was_restored = store.last_restore().await?.is_some();
    let mut version = 0;
    for _ in 0..3 {
        for later in [version + 1, 1 << 62] {
            let is_written = store.write(name, later, value(0)).await?;
            equal("a write for a later version fails", is_written, false)?;
        }
        let writes = (0..8).map(|writer| store.write(name, version, value(writer)));
        let written = try_join_all(writes).await?;
        let winners = Vec::from_iter((0..8).filter(|writer| written[*writer]));
        equal("one of concurrent writes succeeds", winners.len(), 1)?;
        // With the winner's value: a store must not take a repeated write for its own success.
        let is_written = store.write(name, version, value(winners[0])).await?;
        equal("a write for an earlier version fails", is_written, false)?;

        let record = store.read(name).await?;
        let rule = "a store tells the time always or never";
        equal(rule, record.now.is_some(), first.now.is_some())?;
        let may_skip = was_restored && version == 0;
        version = if may_skip {
            record.version.max(1)
        } else {
            version + 1
        };
        let expected = (version, value(winners[0]));
        let rule = "a read returns the last write";
        equal(rule, (record.version, record.value), expected)?;
    }
    store.write(name, version, Bytes::new()).await?;
    let record = store.read(name).await?;
    let rule = "an empty value keeps its version";
    equal(rule, (record.version, record.value.len()), (version + 1, 0))
}

async fn names(store: &impl Store, prefix: &str) -> Result<(), Violation> {
    let names = SUFFIXES.map(|suffix| Arc::<str>::from(format!("{prefix}{suffix}")));
    for name in &names {
        let is_written = store.write(name, 0, Bytes::new()).await?;
        equal("names are compared byte by byte", is_written, true)?;
    }
    match store.names(&names[0], names.len() - 2).await {
        // The list is optional.
        Err(StoreError::Unusable(_)) => Ok(()),
        listed => {
            let rule = "a list has the next names in the order of their bytes, up to its limit";
            equal(rule, &listed?[..], &names[1..names.len() - 1])
        }
    }
}

fn equal<T: Debug + PartialEq>(rule: &'static str, found: T, expected: T) -> Result<(), Violation> {
    if found == expected {
        return Ok(());
    }
    let found = format!("{found:?}");
    Err(Violation { rule, found })
}
