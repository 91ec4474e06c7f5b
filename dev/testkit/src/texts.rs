//! Assertions on the texts of errors and reports, and excerpts of pages.

use core::fmt::Debug;

/// Asserts that `text` contains `part`.
#[track_caller]
pub fn assert_says(text: impl ToString, part: &str) {
    let text = text.to_string();
    assert!(text.contains(part), "{text:?} should say {part:?}");
}

/// Returns the text of the error that `result` must have.
#[track_caller]
pub fn error_of<T>(result: Result<T, impl ToString>) -> String {
    result.err().expect("the call should fail").to_string()
}

/// Asserts that `result` is an error whose text contains `part`.
#[track_caller]
pub fn assert_fails<T>(result: Result<T, impl ToString>, part: &str) {
    assert_says(result.err().expect(part), part);
}

/// Asserts that the debug form of `value` begins with `variant`, and contains `part`.
#[track_caller]
pub fn assert_debug(value: impl Debug, variant: &str, part: &str) {
    let text = format!("{value:?}");
    assert!(text.starts_with(variant) && text.contains(part), "{text}");
}

/// Returns the text of a page from the first `start` to the next `end`, without that end.
#[track_caller]
pub fn excerpt<'a>(page: &'a str, start: &str, end: &str) -> &'a str {
    let rest = &page[page.find(start).expect(start)..];
    rest.split_once(end).expect(end).0
}
