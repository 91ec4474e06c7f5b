//! # Where to start
//!
//! - Pass [`RedisLocks`] or [`RedLock`] to [`synod_lock::open`].
//! - [`LockSettings`] has their prefix and quarantine.
//! - [`RedisLimits`] is the store of distributed rate limiters.
//! - [`driver`] connects by the crate `redis`. For another driver, implement [`Connection`].
//!
#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]

// `lock` and `limit` repeat `LockState` and the meters of `synod-limit` in Lua, and tests compare
// them. In `driver`, `Reconnecting` follows redirections, `Routes` finds the primaries, a `Node`
// decides when to connect again, and a `Link` notices silence.

extern crate alloc;

mod connection;
#[cfg(feature = "redis")]
pub mod driver;
mod error;
mod failure;
#[cfg(feature = "limit")]
mod limit;
mod lock;
mod prefix;
mod script;
mod sync;

pub use connection::{Connection, Messages};
pub use error::{CommandError, InvalidSetting};
#[cfg(feature = "limit")]
pub use limit::RedisLimits;
pub use lock::{LockSettings, RedLock, RedisLocks};
