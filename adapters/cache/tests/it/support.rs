//! Seeds, planted bugs, clocks and loaders.

use std::panic::resume_unwind;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod_cache::planted::{BUG, Bug};
use synod_cache::{Cause, Instant, Policy, TimeSource};
pub(crate) use synod_testkit::cluster::ms;

pub(crate) const POLICIES: [Policy; 4] = [Policy::Fifo, Policy::Lru, Policy::Lfu, Policy::S3Fifo];
pub(crate) const CENTURY: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

pub(crate) const fn at(millis: u64) -> Instant {
    Instant::from_millis(millis)
}

/// Unwinds as a panic does, without a message.
pub(crate) fn crash() -> ! {
    resume_unwind(Box::new("planned"))
}

/// Asserts that one of the first seeds fails under a bug, with a message that begins with `invariant`.
pub(crate) fn assert_found(bug: Bug, invariant: &str, run: impl Fn(u64) -> Result<(), String>) {
    BUG.set(Some(bug));
    let failure = (0..200).find_map(|seed| Some((seed, run(seed).err()?)));
    BUG.set(None);
    let (seed, message) = failure.unwrap_or_else(|| panic!("{bug:?} was not found"));
    println!("{bug:?}, seed {seed}: {message}");
    assert!(message.starts_with(invariant), "{bug:?}: {message}");
}

/// A clock that a test sets.
#[derive(Clone, Default)]
pub(crate) struct ManualClock(Arc<AtomicU64>);

impl ManualClock {
    pub(crate) fn set(&self, now: Instant) {
        self.0.store(now.as_nanos(), SeqCst);
    }
}

impl TimeSource for ManualClock {
    fn read(&self) -> Instant {
        Instant::from_nanos(self.0.load(SeqCst))
    }
}

/// The calls of a listener.
#[derive(Clone, Default)]
pub(crate) struct Removals(Arc<Mutex<Vec<(u64, u64, Cause)>>>);

impl Removals {
    pub(crate) fn listener(&self) -> impl Fn(u64, u64, Cause) + use<> {
        let calls = Arc::clone(&self.0);
        move |key, value, cause| calls.lock().unwrap().push((key, value, cause))
    }

    pub(crate) fn take(&self) -> Vec<(u64, u64, Cause)> {
        std::mem::take(&mut self.0.lock().unwrap())
    }
}
