//! The tests of ensembles that wait for many elections, restarts and time-outs:
//! `cargo test -p synod-keeper --test processes`.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod charts;
#[path = "../../../zookeeper/tests/shared/client.rs"]
mod client;
mod ensemble;
mod founding;
#[path = "../it/admin/http.rs"]
mod http;
mod init;
mod migration;
#[path = "../it/process.rs"]
mod process;
mod reconfig;
#[path = "../it/support.rs"]
mod support;
mod sync_limit;
