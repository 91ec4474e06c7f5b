//! Runs the script over all systems, and prints a table for each fault. With the path of
//! `examples/cap/docs/cap.md` as its argument, the program also replaces the tables in that page.
#![allow(clippy::print_stdout, reason = "the tables are the result")]

use std::error::Error;
use std::{env, fs};

use synod_cap::report::{SEED, measure, renewed, tables};
use synod_cap::script::SCRIPT;

fn main() -> Result<(), Box<dyn Error>> {
    let tables = tables(&measure(SCRIPT, SEED));
    print!("{tables}");
    if let Some(path) = env::args_os().nth(1) {
        let page = renewed(&fs::read_to_string(&path)?, &tables);
        fs::write(path, page.ok_or("the page has no tables to replace")?)?;
    }
    Ok(())
}
