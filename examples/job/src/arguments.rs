//! The command line.

use core::time::Duration;

use lexopt::prelude::*;
use synod_lock::protocol::Owner;
use tokio_postgres::Config;

use crate::Result;
use crate::work::Job;

pub(crate) const USAGE: &str = "\
Usage: synod-job COMMAND

  demo                     start PostgreSQL and three workers; kill one holder and stop the next
  work [NAME]              wait for the lock (default: report), and append rows to job_steps while holding it
    --ttl SECONDS          how long a failed holder blocks the others (default: 10)
    --write-after-loss     try one more write after losing the lock, as a faulty program would
  status [NAME]            show the holders and waiters of one lock, or of all
  break NAME OWNER REASON  end the lease of an owner that status shows

All commands except demo need DATABASE_URL, such as postgres://user:password@host/database.
";

pub(crate) enum Command {
    Help,
    Demo,
    Work(Config, Job),
    Status(Config, Option<String>),
    Break {
        database: Config,
        name: String,
        owner: Owner,
        reason: String,
    },
}

pub(crate) fn parse() -> Result<Command> {
    let (mut parser, mut words) = (lexopt::Parser::from_env(), Vec::new());
    let (mut ttl, mut writes_after_loss) = (Duration::from_secs(10), false);
    while let Some(argument) = parser.next()? {
        let is_work = words.first().is_some_and(|word| word == "work");
        match argument {
            Short('h') | Long("help") => return Ok(Command::Help),
            Long("ttl") if is_work => ttl = parser.value()?.parse_with(seconds)?,
            Long("write-after-loss") if is_work => writes_after_loss = true,
            Value(word) => words.push(word.string()?),
            _ => return Err(argument.unexpected().into()),
        }
    }
    let job = |name: &str| Job {
        name: name.into(),
        ttl,
        writes_after_loss,
    };
    Ok(match Vec::from_iter(words.iter().map(String::as_str))[..] {
        [] | ["help"] => Command::Help,
        ["demo"] => Command::Demo,
        ["work"] => Command::Work(database()?, job("report")),
        ["work", name] => Command::Work(database()?, job(name)),
        ["status"] => Command::Status(database()?, None),
        ["status", name] => Command::Status(database()?, Some(name.into())),
        ["break", name, owner, reason] => Command::Break {
            owner: owner.parse()?,
            database: database()?,
            name: name.into(),
            reason: reason.into(),
        },
        _ => {
            return Err(
                "expected demo, work [NAME], status [NAME] or break NAME OWNER REASON".into(),
            );
        }
    })
}

fn seconds(text: &str) -> core::result::Result<Duration, &'static str> {
    let time = text
        .parse()
        .ok()
        .and_then(|number| Duration::try_from_secs_f64(number).ok());
    time.ok_or("--ttl must be a positive number of seconds, such as 10 or 0.5")
}

/// The parser's error is omitted, because it may quote the password.
fn database() -> Result<Config> {
    let url = std::env::var("DATABASE_URL").unwrap_or_default();
    let config = url
        .trim()
        .parse()
        .ok()
        .filter(|config| *config != Config::new());
    Ok(config.ok_or("set DATABASE_URL to a URL such as postgres://user:password@host/database")?)
}
