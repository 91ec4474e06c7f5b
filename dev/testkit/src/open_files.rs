//! The limit on open files, which all tests of one program share.
//!
//! A shell may allow only 256 files, and four tests that each run clusters in this process need
//! more. Such a test therefore reserves its files, and waits while other tests hold too many.

use std::cell::Cell;
use std::sync::{Condvar, LazyLock, Mutex};

/// The files of a cluster of up to five nodes in this process, with its clients.
const CLUSTER: usize = 120;

/// The files that no test reserves: those of runtimes, of single servers and of `free_port`, and
/// the spare ones of the logs.
const UNRESERVED: usize = 96;

/// The greatest limit that all versions of macOS accept. It is enough for each test program.
const OPEN_MAX: usize = 10_240;

/// The number of files that all tests together may reserve.
static TOTAL: LazyLock<usize> =
    LazyLock::new(|| raise_limit().saturating_sub(UNRESERVED).max(CLUSTER));

static RESERVED: Mutex<usize> = Mutex::new(0);
static RELEASED: Condvar = Condvar::new();

thread_local! {
    /// Each test has a thread of its own, which ends after the servers of the test.
    static OWN: Reservation = const { Reservation(Cell::new(0)) };
}

/// Reserves files until the calling thread ends, and returns their number. It is less than `wanted`
/// if the limit allows no more.
///
/// The first call of a thread blocks, so it must precede each time-out of the test. A later call
/// only adds free files, because two tests that wait while they hold files could block each other.
pub fn reserve(wanted: usize) -> usize {
    let wanted = wanted.min(*TOTAL);
    OWN.with(|Reservation(own)| {
        let must_wait = |reserved: &mut usize| own.get() == 0 && *reserved + wanted > *TOTAL;
        let reserved = RESERVED.lock().unwrap();
        let mut reserved = RELEASED.wait_while(reserved, must_wait).unwrap();
        let added = wanted.saturating_sub(own.get()).min(*TOTAL - *reserved);
        *reserved += added;
        own.set(own.get() + added);
        own.get().min(wanted)
    })
}

/// Reserves the files of up to `wanted` clusters, and returns how many may run at the same time.
pub fn reserve_clusters(wanted: usize) -> usize {
    (reserve(wanted * CLUSTER) / CLUSTER).max(1)
}

/// Fails if the hard limit is too low for a test that needs this many files.
pub fn require(files: usize) -> Result<(), String> {
    let limit = files + UNRESERVED;
    let why = || format!("needs a limit of {limit} open files (`ulimit -Hn`)");
    (files <= *TOTAL).then_some(()).ok_or_else(why)
}

/// Runs `work` while no thread of this process can open a file, even if another one closes one.
#[cfg(unix)]
pub fn with_none(work: impl FnOnce()) {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

    let limits = getrlimit(Resource::Nofile);
    let none = Rlimit {
        current: Some(0),
        ..limits
    };
    setrlimit(Resource::Nofile, none).unwrap();
    work();
    setrlimit(Resource::Nofile, limits).unwrap();
}

/// Raises the soft limit as far as the hard limit allows, and returns it.
#[cfg(unix)]
fn raise_limit() -> usize {
    use rustix::process::{Resource, getrlimit, setrlimit};

    let bounded = |limit: Option<u64>| limit.unwrap_or(u64::MAX).min(OPEN_MAX as u64);
    let mut limits = getrlimit(Resource::Nofile);
    if bounded(limits.current) < bounded(limits.maximum) {
        limits.current = Some(bounded(limits.maximum));
        // After a refusal, the tests keep within the present limit.
        setrlimit(Resource::Nofile, limits).ok();
    }
    bounded(getrlimit(Resource::Nofile).current) as usize
}

/// Windows has no such limit.
#[cfg(windows)]
const fn raise_limit() -> usize {
    OPEN_MAX
}

/// The number of files that one thread has reserved.
struct Reservation(Cell<usize>);

impl Drop for Reservation {
    fn drop(&mut self) {
        *RESERVED.lock().unwrap() -= self.0.get();
        RELEASED.notify_all();
    }
}
