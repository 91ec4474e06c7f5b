//! # Where to start
//!
//! - A [`Task`] reports background work.
//! - [`QueuedStderr`] writes a log without waiting for its reader.
//!
#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]

mod series;
mod stderr;
mod task;
mod throttle;

pub use stderr::QueuedStderr;
pub use task::Task;
#[doc(hidden)]
pub use throttle::Throttle;
