//! A replicated sum whose peers and clients use the port of the application.

mod app;
pub mod on_axum;
pub mod on_tonic;

pub use app::{App, Sum};
