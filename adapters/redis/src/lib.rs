#![cfg_attr(feature = "redis", doc = include_str!("../README.md"))]
#![cfg_attr(
    not(feature = "redis"),
    doc = "Distributed locks on Redis, over a [`Connection`] of any driver."
)]

extern crate alloc;

mod connection;
#[cfg(feature = "redis")]
pub mod driver;
mod error;
mod lock;
mod script;

pub use connection::{Connection, Messages};
pub use error::{CommandError, InvalidSetting};
pub use lock::{LockSettings, RedLock, RedisLocks};
