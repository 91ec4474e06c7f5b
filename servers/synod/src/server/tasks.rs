//! The background work of a running server.

pub(super) mod application;
pub(super) mod leadership;
pub(super) mod replica_comparison;
pub(super) mod replica_repair;
pub(crate) mod services;
