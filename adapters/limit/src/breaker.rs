//! A circuit breaker, which refuses calls to a failing dependency and probes it until it has recovered.
//!
//! ```
//! # #[cfg(feature = "std")]
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # async fn query() -> std::io::Result<u32> { Ok(7) }
//! use std::time::Duration;
//! use synod_limit::breaker::{Breaker, CallError, Config};
//!
//! let config = Config::builder().failure_percent(50).open_for(Duration::from_secs(10)).build()?;
//! let breaker = Breaker::from(config); // clone it into handlers
//!
//! match breaker.call(async { query().await }).await {
//!     Ok(row) => assert_eq!(row, 7),
//!     Err(CallError::Refused(refused)) => println!("503: {refused}"), // the query did not start
//!     Err(CallError::Failed(error)) => println!("500: {error}"),
//! }
//! # Ok(()) }
//! # #[cfg(not(feature = "std"))] fn main() {}
//! ```
//!
//! [`BreakerMachine`] is the same breaker as a plain value, and `BreakerLayer` (feature `tower`) guards a service.
//! [`ConfigBuilder`] has the settings and their defaults.
//!
//! | [`State`] | calls | next state |
//! |---|---|---|
//! | closed | pass | open, once the window has `min_calls` and the share of failed or slow calls reaches its threshold |
//! | open | refused | half open, after `open_for` |
//! | half open | only `probes` calls pass | open or closed, by the same thresholds applied to the probes |
//! | forced open, forced closed | refused, pass | closed, when an operator calls `reset` |
//!
//! A half-open breaker issues probes for `permit_timeout` (by default 30 s) after its first one.
//! Once those have ended, it decides by the probes that were counted, and opens if there are none.
//! So a service with few calls recovers.
//!
//! | a call that | counts as |
//! |---|---|
//! | succeeds or fails | its [`Outcome`]; also as slow, if `slow_calls` is set and the call took that long |
//! | has no outcome after `permit_timeout` | a failure, at that time |
//! | is dropped, as by a time-out around the breaker | a failure, or as ignored: see [below](#cancelled-calls) |
//! | is [`Outcome::Ignored`] | nothing; another call may replace it as a probe |
//! | fails once the deadline of a scope around the breaker has passed | a call that was dropped then |
//! | ends after its permit has expired, or after the state has changed | nothing |
//!
//! The breaker never interrupts a call: use a [deadline](crate::deadline) for that. Its state is in memory, so each process has its
//! own, and a restart closes even a breaker that was forced open.
//!
//! # Cancelled calls
//!
//! A caller drops its call because the dependency hangs, or because the caller is impatient. The
//! call counts as a failure in two cases:
//!
//! - It has run for `cancellation_grace`.
//! - It has run for longer than successes take on average, if there were any, and calls have been
//!   cancelled for `cancellation_grace` without a success between them.
//!
//! So a dependency that hangs opens the breaker behind a short time-out, too. Impatient callers
//! open nothing while other calls succeed, or while they wait less than a success would take.
//! Before the first success that time is unknown, so callers that all give up for
//! `cancellation_grace` open the breaker even if the dependency is healthy.

mod config;
#[cfg(feature = "tower")]
mod layer;
mod machine;
#[cfg(feature = "std")]
mod shared;
mod status;
mod window;

pub use config::{Config, ConfigBuilder, Window};
#[cfg(feature = "tower")]
pub use layer::{BreakerLayer, BreakerService};
pub use machine::{BreakerMachine, MAX_IN_FLIGHT, Outcome, Permit, Refused};
#[cfg(feature = "std")]
pub use shared::{Breaker, CallError, Guard};
pub use status::{Cause, Counts, State, Status};
