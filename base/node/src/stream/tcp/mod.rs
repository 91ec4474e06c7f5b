//! TCP networks of runtimes. Addresses are `host:port`, and names are resolved for each attempt.

#[cfg(feature = "async-io")]
mod async_io;
#[cfg(feature = "tokio")]
mod tokio;

#[cfg(feature = "async-io")]
pub use async_io::AsyncIoTcp;
#[cfg(feature = "tokio")]
pub use tokio::TokioTcp;
