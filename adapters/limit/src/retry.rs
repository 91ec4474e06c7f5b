//! Retries with a delay, a limit on attempts and a budget. A call is repeated only if that is safe.
//!
//! ```
//! # #[cfg(feature = "std")]
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # async fn read_balance() -> std::io::Result<u32> { Ok(7) }
//! # async fn transfer() -> std::io::Result<()> { Ok(()) }
//! use std::{io, time::Duration};
//! use synod_limit::retry::{Config, Failure, Retry};
//!
//! let config = Config::exponential(Duration::from_millis(50), Duration::from_secs(2)).max_attempts(4).build()?;
//! let retry = Retry::from(config); // one for each dependency: clones share the budget
//!
//! let classify = |error: &io::Error| match error.kind() {
//!     io::ErrorKind::ConnectionRefused => Failure::NOT_EXECUTED,
//!     io::ErrorKind::PermissionDenied => Failure::NOT_EXECUTED.permanent(),
//!     _ => Failure::UNKNOWN,
//! };
//! let balance = retry.call_idempotent(|| read_balance(), classify).await?;
//! retry.call(|| transfer(), classify).await?; // never repeated after an unknown effect
//! # assert_eq!(balance, 7); Ok(()) }
//! # #[cfg(not(feature = "std"))] fn main() {}
//! ```
//!
//! [`RetryMachine`] makes the same decisions as a plain value, also for blocking code. `RetryLayer` (feature `tower`) repeats the
//! requests of a service. [`ConfigBuilder`] has the settings and their defaults.
//!
//! | [`Failure`] | example | idempotent call | other call |
//! |---|---|---|---|
//! | `NOT_EXECUTED` | connection refused, 429, an open breaker | repeated | repeated |
//! | `UNKNOWN` | time-out, connection reset, 500 | repeated | ends |
//! | either with `permanent()` | invalid request | ends | ends |
//!
//! A call with an idempotency key is idempotent if all attempts carry the same key, and the server keeps its result for longer than
//! the attempts can take.
//!
//! A call also ends at `max_attempts`, when the budget is spent, when the server asks for more than `max_server_wait`, and when the
//! next attempt could not start before the caller's [deadline](crate::deadline). [`Stop`] names the reason. Only a deadline
//! interrupts an attempt: give each attempt a scope of its own to limit its time.
//!
//! A call that is dropped during its delay returns that retry to the budget.
//!
//! Put a breaker inside of the retry, so that it counts each attempt. Retry in one tier of a system only, since the attempts of
//! nested retries multiply.

mod config;
#[cfg(feature = "tower")]
mod layer;
mod machine;
#[cfg(feature = "std")]
mod shared;

pub use config::{Config, ConfigBuilder};
#[cfg(feature = "tower")]
pub use layer::{RetryLayer, RetryService};
pub use machine::{Attempts, Failure, Idempotency, RetryMachine, Status, Stop};
#[cfg(feature = "std")]
pub use shared::{Retry, RetryError};
