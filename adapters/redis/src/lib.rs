#![doc = include_str!("../README.md")]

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
