//! Clients. Each layer uses the next: `typed`, `raw`, `sessions`, `route`, `remote`, `dialler`.

mod builder;
mod dialler;
mod raw;
mod remote;
mod route;
mod sessions;
mod typed;

pub use builder::ClientBuilder;
pub(crate) use dialler::Dialler;
pub use raw::RawClient;
pub(crate) use route::Route;
pub use typed::Client;
