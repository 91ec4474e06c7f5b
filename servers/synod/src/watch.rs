//! Topics, by which a state says which [watches](crate::Client::watch) a command concerns.
//!
//! Without them, a node runs the query of each watch again after any command, within a bounded share
//! of its time. With thousands of different watches, the answers then come late. A query that calls
//! [`depend_on`] runs again only after a command has called [`notify`] with one of its topics.
//!
//! ```
//! # use std::collections::BTreeMap;
//! # #[derive(serde::Serialize, serde::Deserialize)]
//! # struct Prices(BTreeMap<String, u64>);
//! # impl synod::Replicated for Prices {
//! # type Command = (String, u64); type Response = (); type Query = String; type Answer = Option<u64>;
//! fn apply(&mut self, (item, price): (String, u64)) {
//!     synod::watch::notify(&item);
//!     self.0.insert(item, price);
//! }
//!
//! fn query(&self, item: &String) -> Option<u64> {
//!     synod::watch::depend_on(item);
//!     self.0.get(item).copied()
//! }
//! # }
//! ```
//!
//! Both functions work in every kind of state, on the thread on which the server has called `query`
//! or `apply`. Elsewhere they do nothing. They are no part of the replicated state, so a release may
//! add or change topics without a new version. The `tables` need neither, because they know the rows
//! that each query has read.

use std::cell::RefCell;
use std::ops::Range;
use std::thread::LocalKey;

/// The first byte of the key of each topic. The engine has keys of its own.
const TOPIC: u8 = 0;

type Notes<T> = RefCell<Option<Vec<T>>>;

thread_local! {
    /// The keys that the running query has read, if it is watched.
    static READ: Notes<Range<Vec<u8>>> = const { RefCell::new(None) };
    /// The keys that the running command has written, if there are watches.
    static WRITTEN: Notes<Vec<u8>> = const { RefCell::new(None) };
}

/// Declares that the answer of the running query changes only with this topic, and with others that
/// the query declares.
pub fn depend_on(topic: impl AsRef<[u8]>) {
    note(&READ, || only(key(topic.as_ref())));
}

/// Declares that the running command may change the answers which depend on this topic. If you
/// forget a call, watches get an outdated answer for up to 30 s, also as their first.
pub fn notify(topic: impl AsRef<[u8]>) {
    note(&WRITTEN, || key(topic.as_ref()));
}

/// Declares all topics in a range.
#[cfg(feature = "tables")]
pub(crate) fn depend_on_range(topics: &Range<Vec<u8>>) {
    note(&READ, || key(&topics.start)..key(&topics.end));
}

/// Declares a key of the engine.
pub(crate) fn depend_on_key(key: &[u8]) {
    note(&READ, || only(key.into()));
}

/// Runs a query, and adds the keys that it has declared to `read`.
pub(crate) fn reading<T>(read: &mut Vec<Range<Vec<u8>>>, query: impl FnOnce() -> T) -> T {
    taking_notes(&READ, read, query)
}

/// Runs a command, and adds the keys that it has declared to `written`.
pub(crate) fn writing<T>(written: &mut Vec<Vec<u8>>, command: impl FnOnce() -> T) -> T {
    taking_notes(&WRITTEN, written, command)
}

/// Returns the range that has only this key.
pub(crate) fn only(key: Vec<u8>) -> Range<Vec<u8>> {
    let next = [&key[..], &[0]].concat();
    key..next
}

fn key(topic: &[u8]) -> Vec<u8> {
    [&[TOPIC], topic].concat()
}

fn note<T>(notes: &'static LocalKey<Notes<T>>, item: impl FnOnce() -> T) {
    notes.with_borrow_mut(|notes| notes.as_mut().map(|it| it.push(item())));
}

fn taking_notes<N, T>(
    notes: &'static LocalKey<Notes<N>>,
    list: &mut Vec<N>,
    run: impl FnOnce() -> T,
) -> T {
    notes.set(Some(std::mem::take(list)));
    let result = run();
    *list = notes.take().unwrap_or_default();
    result
}
