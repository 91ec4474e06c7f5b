#![doc = include_str!("../README.md")]
//!
//! The crate has one type, [`Task`].
#![cfg_attr(docsrs, feature(doc_cfg))]

mod series;
mod task;

pub use task::Task;
