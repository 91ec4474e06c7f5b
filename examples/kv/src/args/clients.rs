//! The arguments of `put` and `get`.

use std::time::Duration;

use bytes::Bytes;
use lexopt::prelude::*;
use synod_core::ReadLevel;

use super::{Action, Cluster, millis, next, unexpected};
use crate::operator;

/// The options of a client, and the other arguments.
struct ClientArgs {
    cluster: Cluster,
    words: Vec<Bytes>,
    level: ReadLevel,
    max_staleness: Option<Duration>,
}

/// Parses the arguments of a client command; `None` for `--help`.
fn client(mut parser: lexopt::Parser, command: &str) -> Result<Option<ClientArgs>, String> {
    let mut connection = Vec::new();
    let mut words = Vec::new();
    let mut level = ReadLevel::Linearizable;
    let mut max_staleness = None;
    while let Some(arg) = next(&mut parser)? {
        match arg {
            Short('h') | Long("help") => return Ok(None),
            Long(name) if name.starts_with("cluster") || name.starts_with("tls-") => {
                connection.push(format!("--{name}").into());
                connection.push(parser.value().map_err(|error| error.to_string())?);
            }
            Long("stale") if level == ReadLevel::Stale => {}
            Long("stale" | "lease" | "max-staleness-ms")
                if level != ReadLevel::Linearizable || max_staleness.is_some() =>
            {
                return Err("give only one of --stale, --lease and --max-staleness-ms".into());
            }
            Long("stale") if command == "get" => level = ReadLevel::Stale,
            Long("lease") if command == "get" => level = ReadLevel::Lease,
            Long("max-staleness-ms") if command == "get" => {
                max_staleness = Some(millis(&mut parser, "--max-staleness-ms")?);
            }
            Value(word) => words.push(word.into_encoded_bytes().into()),
            other => return Err(unexpected(other)),
        }
    }
    let (client, servers) = operator::client(command, connection)?;
    let cluster = Cluster { client, servers };
    Ok(Some(ClientArgs {
        cluster,
        words,
        level,
        max_staleness,
    }))
}

pub(super) fn put(parser: lexopt::Parser) -> Result<Action, String> {
    let Some(args) = client(parser, "put")? else {
        return Ok(Action::Help(crate::help::CLIENT));
    };
    match <[Bytes; 2]>::try_from(args.words) {
        Ok([key, value]) => Ok(Action::Put(args.cluster, key, value)),
        Err(words) => Err(format!(
            "put needs KEY and VALUE, not {} words",
            words.len()
        )),
    }
}

pub(super) fn get(parser: lexopt::Parser) -> Result<Action, String> {
    let Some(args) = client(parser, "get")? else {
        return Ok(Action::Help(crate::help::CLIENT));
    };
    match <[Bytes; 1]>::try_from(args.words) {
        Ok([key]) => Ok(match args.max_staleness {
            Some(bound) => Action::GetWithin(args.cluster, key, bound),
            None => Action::Get(args.cluster, key, args.level),
        }),
        Err(words) => Err(format!("get needs KEY, not {} words", words.len())),
    }
}
