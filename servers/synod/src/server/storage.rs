//! The data directory and the storage of a node, before it runs.

pub(super) mod backup_restore;
pub(super) mod data_directory;
pub(super) mod majority_recovery;
pub(super) mod own_storage;
