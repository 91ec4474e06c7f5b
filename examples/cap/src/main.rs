//! Runs the script over all systems, and prints a table for each fault.
#![allow(clippy::print_stdout, reason = "the tables are the result")]

use synod_cap::report::{SEED, measure, tables};
use synod_cap::script::SCRIPT;

fn main() {
    print!("{}", tables(&measure(SCRIPT, SEED)));
}
