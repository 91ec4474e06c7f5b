//! The example as real processes, which are killed. `examples/README.md` has the commands for the
//! full size and for the measurement.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a program")]

mod cluster;
mod measure;
mod probe;
mod program;
mod trial;

use std::process::ExitCode;

use synod_testkit::trials::{self, block_on, plain};

fn main() -> ExitCode {
    let runtime = || tokio::runtime::Runtime::new().unwrap();
    let words = Vec::from_iter(std::env::args().skip(1));
    match Vec::from_iter(words.iter().map(String::as_str))[..] {
        ["serve", name, peers, clients, ref options @ ..] => {
            runtime().block_on(probe::serve(name, peers, clients, options));
        }
        ["--full"] => runtime().block_on(trial::run(trial::FULL)),
        ["--measure"] => runtime().block_on(measure::run()),
        ["--report"] => runtime().block_on(measure::report()),
        _ => {
            return trials::run(vec![
                plain("kills_lose_and_repeat_no_command", || {
                    block_on(trial::run(trial::SMALL));
                }),
                plain("the_program_refuses_a_negative_count", || {
                    block_on(program::refuses_a_negative_count());
                }),
                plain("the_program_imports_a_file", || {
                    block_on(program::imports_a_file());
                }),
                plain("a_full_database_is_an_error", program::full_database),
                plain("a_snapshot_is_frozen_and_complete", program::snapshot),
                plain("a_sync_waits_for_no_transaction", program::sync),
                plain("the_program_has_under_275_lines", program::length),
            ]);
        }
    }
    ExitCode::SUCCESS
}
