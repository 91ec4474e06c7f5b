//! The commands for outboxes, sagas and XA. They talk to databases, and need no cluster.

mod outbox;
mod saga;
mod server;
mod xa;

use std::fmt::Display;

use clap::Subcommand;

use crate::errors::Failure;
use crate::output::print_line;

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Show the backlog of an outbox, or retry and discard its dead letters
    Outbox(outbox::Arguments),
    /// Show the stuck sagas, or retry, resolve and abort them
    Saga(saga::Arguments),
    /// Show the prepared branches of a transaction manager, or finish them
    Xa(xa::Arguments),
}

impl Command {
    pub(crate) async fn run(self, program: &str) -> Result<(), Failure> {
        match self {
            Self::Outbox(arguments) => outbox::run(program, arguments).await,
            Self::Saga(arguments) => saga::run(program, arguments).await,
            Self::Xa(arguments) => xa::run(program, arguments).await,
        }
    }
}

/// The results of one change to many items. It prints each changed item, and a failure does not
/// stop the others.
#[derive(Default)]
struct Bulk {
    done: u64,
    failures: Vec<String>,
}

impl Bulk {
    fn add<T>(&mut self, item: impl Display, result: Result<T, impl Display>) {
        match result {
            Ok(_) => {
                print_line(&item.to_string());
                self.done += 1;
            }
            Err(error) => self.failures.push(format!("{item}: {error}")),
        }
    }

    fn extend(&mut self, results: Vec<(String, Result<(), impl Display>)>) {
        for (item, result) in results {
            self.add(item, result);
        }
    }

    fn finish(self, verb: &str) -> Result<(), Failure> {
        print_line(&format!("{verb} {}", self.done));
        match self.failures.len() {
            0 if self.done == 0 => Err(failed("nothing matches the selection")),
            0 => Ok(()),
            count => Err(format!("{count} not {verb}:\n{}", self.failures.join("\n")).into()),
        }
    }
}

fn failed(error: impl Display) -> Failure {
    Failure::Failed(error.to_string())
}

fn usage(error: impl Display) -> Failure {
    Failure::Usage(error.to_string())
}
