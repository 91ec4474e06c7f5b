//! The harness of synod's comparisons: interleaved passes, statistics, tables, JSON and a page with plots.
//!
//! A *part* of `cargo compare` is a program such as this:
//!
//! ```no_run
//! use synod_bench::{Metric, NoOptions};
//!
//! # fn measure(_: usize) -> f64 { 1.0 }
//! synod_bench::main("sort", |bench, NoOptions {}| {
//!     let table = bench.table("random", "Sorting random numbers");
//!     for turn in table.turns("1,000 numbers", ["synod-sort", "std"], bench.passes(9, 3)) {
//!         turn.record([(Metric::lower("CPU ns"), measure(turn.index))]);
//!     }
//!     Ok(())
//! });
//! ```

mod conditions;
pub mod data;
mod documents;
mod harness;
#[cfg(feature = "load")]
pub mod load;
mod page;
mod plot;
mod statistics;
mod text;
#[cfg(feature = "load")]
mod usage;

pub use data::{Metric, Subject};
pub use documents::fill_document;
pub use harness::{Bench, NoOptions, Recorder, Turn, directory, exit_code, main};
pub use page::write_page;
pub use statistics::percentile;
#[cfg(feature = "load")]
pub use usage::{Usage, own_cpu};

/// The result of anything in a bench: errors are only printed.
pub type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Returns an error with a formatted text, unless a condition holds.
#[macro_export]
macro_rules! ensure {
    ($holds:expr, $($text:tt)+) => {
        if !$holds {
            return Err(format!($($text)+).into());
        }
    };
}
