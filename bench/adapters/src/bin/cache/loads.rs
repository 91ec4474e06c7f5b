//! Loaders and updates of shared caches, with text keys and default settings.

use std::convert::Infallible;
use std::hint::black_box;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use quick_cache::sync::EntryAction;
use synod_bench::Bench;
use synod_bench_adapters::Pair;
use synod_cache::Cache;

use crate::contenders::VALID;

const ENTRIES: usize = 10_000;
const VALUE: Result<u64, Infallible> = Ok(1);

pub(crate) fn compare(bench: &Bench) {
    let pair = Pair {
        table: bench.table("loads", "Loaders and updates, with text keys"),
        names: ["synod", "quick_cache"],
        passes: bench.passes(9, 3),
    };
    let texts = Vec::from_iter((0..ENTRIES * 50).map(|number| format!("user:{number}")));
    let caches = || {
        let ours = Cache::<String, u64>::builder(ENTRIES as u64).build();
        let theirs = quick_cache::sync::Cache::<String, u64>::new(ENTRIES);
        (ours.expect(VALID), theirs)
    };
    // A loop over all texts nearly always misses.
    for (result, texts) in [("hit", &texts[..ENTRIES / 2]), ("miss", &texts[..])] {
        let (ours, theirs) = caches();
        pair.compare(
            &format!("loader, {result}"),
            || {},
            each(texts, |key| {
                ready(ours.get_or_load(key.clone(), async |_| VALUE))
            }),
            each(texts, |key| {
                ready(theirs.get_or_insert_async(key, async { VALUE }))
            }),
        );
        let (ours, theirs) = caches();
        pair.compare(
            &format!("blocking loader, {result}"),
            || {},
            each(texts, |key| {
                ours.get_or_load_blocking(key.clone(), |_| VALUE)
            }),
            each(texts, |key| theirs.get_or_insert_with(key, || VALUE)),
        );
    }

    let ((ours, theirs), texts) = (caches(), &texts[..ENTRIES / 2]);
    texts.iter().for_each(|key| _ = ours.insert(key.clone(), 0));
    texts.iter().for_each(|key| theirs.insert(key.clone(), 0));
    pair.compare(
        "spawned loader, hit",
        || {},
        each(texts, |key| {
            ready(ours.get_or_spawn(key, async |_| VALUE, drop))
        }),
        each(texts, |key| {
            ready(theirs.get_or_insert_async(key, async { VALUE }))
        }),
    );
    let count = |_: &String, count: &mut u64| {
        *count += 1;
        EntryAction::Retain(*count)
    };
    pair.compare(
        "update",
        || {},
        each(texts, |key| {
            ours.update(key.clone(), |count| Some(count.unwrap_or(0) + 1))
        }),
        each(texts, |key| drop(theirs.entry(key, None, count))),
    );
}

/// Returns a function that passes the next text to `call`.
fn each<T>(texts: &[String], call: impl Fn(&String) -> T) -> impl FnMut() -> Option<T> {
    let mut texts = texts.iter().cycle();
    move || black_box(texts.next()).map(&call)
}

fn ready<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => unreachable!("no loader waits"),
    }
}
