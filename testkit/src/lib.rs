//! The parts that the tests of several crates share. This crate is not published, and knows no
//! protocol.
#![allow(clippy::print_stdout, reason = "a test says what it has seen")]
#![allow(clippy::std_instead_of_alloc, reason = "tests have std")]

pub mod seeds;

/// Returns the number in an environment variable, if it is set.
fn number_from_env<T: core::str::FromStr>(name: &str) -> Option<T> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty())?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("{name} must be a number, and is `{text}`")))
}
