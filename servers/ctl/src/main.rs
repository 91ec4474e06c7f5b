//! The program, whose code is in the library.

use std::process::ExitCode;

fn main() -> ExitCode {
    synod_ctl::Program::new("synod-ctl").run(std::env::args_os().skip(1))
}
