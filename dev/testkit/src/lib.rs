//! The parts that the tests of several crates share. This crate is not published, and knows no
//! protocol.
#![allow(clippy::print_stdout, reason = "a test says what it has seen")]
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

#[cfg(feature = "capture")]
pub mod capture;
#[cfg(feature = "certificates")]
pub mod certificates;
pub mod cluster;
pub mod coverage;
pub mod draw;
pub mod explore;
pub mod formats;
pub mod hunt;
pub mod interrupt;
pub mod invariant;
#[cfg(feature = "programs")]
pub mod net;
#[cfg(feature = "programs")]
pub mod open_files;
pub mod process;
pub mod recording;
pub mod records;
pub mod seeds;
pub mod settings;
pub mod storage;
pub mod texts;
pub mod transcript;
#[cfg(feature = "trials")]
pub mod trials;
pub mod wait;

/// Selects `few` in a crate's test program `it`, and `all` in its program `long`, for a test that
/// is a module of both.
#[macro_export]
macro_rules! cases {
    ($few:expr, $all:expr) => {
        match env!("CARGO_CRATE_NAME").as_bytes() {
            b"long" => $all,
            _ => $few,
        }
    };
}

/// Returns a closure that gives the builder of a log these limits, and the defaults of all others.
#[macro_export]
macro_rules! with_limits {
    ($($limit:ident $(: $value:expr)?),+ $(,)?) => {
        move |builder| {
            builder.limits(::synod_core::replicated_log::LogLimits {
                $($limit $(: $value)?,)+
                ..Default::default()
            })
        }
    };
}

/// Returns the number in an environment variable, if it is set.
fn number_from_env<T: core::str::FromStr>(name: &str) -> Option<T> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty())?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("{name} must be a number, and is `{text}`")))
}
