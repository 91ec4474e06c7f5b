//! Tests of the primary-backup machine, of the judge, and of the page with the figures.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

mod campaign;
mod judge;
mod master;
mod page;
