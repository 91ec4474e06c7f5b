//! The commands for operators, which `synod-ctl` has. Without the feature `full`, a stand-in refuses
//! them.

pub(crate) use program::{client, protocol_of, run};

#[cfg(feature = "full")]
mod program {
    use std::ffi::OsString;
    use std::process::ExitCode;

    use synod::ClientBuilder;
    use synod_ctl::Program;
    pub(crate) use synod_ctl::protocol_of;

    /// Runs the command line of this process.
    pub(crate) fn run() -> Result<ExitCode, String> {
        Ok(program().run(std::env::args_os().skip(1)))
    }

    /// Returns the client that the `options` of a command describe, and its list of servers.
    pub(crate) fn client(
        command: &str,
        options: Vec<OsString>,
    ) -> Result<(ClientBuilder, String), String> {
        program().client(command, options)
    }

    fn program() -> Program {
        Program::new("synod-kv").describe_commands(crate::codec::describe)
    }
}

#[cfg(not(feature = "full"))]
mod program {
    use std::ffi::OsString;
    use std::path::Path;
    use std::process::ExitCode;

    use synod::{ClientBuilder, Protocol};

    use crate::help::NOT_BUILT;

    pub(crate) fn run() -> Result<ExitCode, String> {
        Err(NOT_BUILT.into())
    }

    pub(crate) fn client(_: &str, _: Vec<OsString>) -> Result<(ClientBuilder, String), String> {
        Err(NOT_BUILT.into())
    }

    pub(crate) fn protocol_of(_: &Path) -> Result<Protocol, String> {
        Err(NOT_BUILT.into())
    }
}
