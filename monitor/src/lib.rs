#![doc = include_str!("../README.md")]
//!
//! The crate has one type, [`Task`].
#![cfg_attr(docsrs, feature(doc_cfg))]
#![allow(
    clippy::std_instead_of_alloc,
    clippy::std_instead_of_core,
    reason = "background work has std"
)]

mod series;
mod task;

pub use task::Task;
