//! The commands under another name, for a service whose commands are text.

use std::process::ExitCode;

fn main() -> ExitCode {
    synod_ctl::Program::new("orders-ctl")
        .describe_commands(|command, quote| format!("order {}", quote(command)))
        .run(std::env::args_os().skip(1))
}
