//! Tests of the primary-backup machine, of the judge, and of the page with the figures.

mod campaign;
mod judge;
mod master;
