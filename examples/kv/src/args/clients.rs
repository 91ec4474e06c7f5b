//! The arguments of the commands for a running cluster.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::time::Duration;

use bytes::Bytes;
use lexopt::prelude::*;
use synod_core::ReadLevel;

use super::addresses::{add_addresses, node_id, one_address};
use super::{
    Action, Addresses, MembersAction, StatusArgs, millis, missing, next, number, offline, text,
    unexpected,
};

/// The environment variable with the addresses of the cluster, for commands without `--cluster`.
const CLUSTER: &str = "SYNOD_KV_CLUSTER";

/// The options of a client, and the other arguments.
struct ClientArgs {
    cluster: Addresses,
    words: Vec<Bytes>,
    level: ReadLevel,
    timeout: Option<Duration>,
    max_staleness: Option<Duration>,
    interval: Duration,
    status: StatusArgs,
}

/// Parses the arguments of a client command; `None` for `--help`.
fn client(mut parser: lexopt::Parser, command: &str) -> Result<Option<ClientArgs>, String> {
    let mut args = ClientArgs {
        cluster: Addresses::new(),
        words: Vec::new(),
        level: ReadLevel::Linearizable,
        timeout: None,
        max_staleness: None,
        interval: Duration::from_secs(1),
        status: StatusArgs::default(),
    };
    while let Some(arg) = next(&mut parser)? {
        match arg {
            Short('h') | Long("help") => return Ok(None),
            Long("cluster") => {
                add_addresses(&mut args.cluster, "--cluster", &text(&mut parser)?)?;
            }
            Long("stale") if args.level == ReadLevel::Stale => {}
            Long("stale" | "lease" | "max-staleness-ms")
                if args.level != ReadLevel::Linearizable || args.max_staleness.is_some() =>
            {
                return Err("give only one of --stale, --lease and --max-staleness-ms".into());
            }
            Long("stale") if matches!(command, "get" | "backup") => args.level = ReadLevel::Stale,
            Long("lease") if command == "get" => args.level = ReadLevel::Lease,
            Long("max-staleness-ms") if command == "get" => {
                args.max_staleness = Some(millis(&mut parser, "--max-staleness-ms")?);
            }
            Short('v') | Long("verbose") if command == "status" => args.status.verbose = true,
            Long("check") if command == "status" => args.status.check = true,
            Long("interval") if command == "top" => {
                args.interval = Duration::from_secs(number(&mut parser, "--interval", 1, 3600)?);
            }
            Long("timeout") if matches!(command, "members" | "transfer") => {
                let seconds = number(&mut parser, "--timeout", 1, 86_400)?;
                args.timeout = Some(Duration::from_secs(seconds));
            }
            Value(word) if command != "top" => args.words.push(word.into_vec().into()),
            other => return Err(unexpected(other)),
        }
    }
    if args.cluster.is_empty()
        && let Some(cluster) = std::env::var_os(CLUSTER)
    {
        add_addresses(&mut args.cluster, CLUSTER, &cluster.to_string_lossy())?;
    }
    if args.cluster.is_empty() {
        return Err(missing(command, "--cluster ID=HOST:PORT,..."));
    }
    Ok(Some(args))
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

pub(super) fn status(parser: lexopt::Parser) -> Result<Action, String> {
    let Some(args) = client(parser, "status")? else {
        return Ok(Action::Help(crate::help::STATUS));
    };
    if let Some(word) = args.words.first() {
        return Err(format!("status takes no {}", word.escape_ascii()));
    }
    Ok(Action::Status(args.cluster, args.status))
}

pub(super) fn members(parser: lexopt::Parser) -> Result<Action, String> {
    let Some(args) = client(parser, "members")? else {
        return Ok(Action::Help(crate::help::MEMBERS));
    };
    let words: Vec<String> = args
        .words
        .iter()
        .map(|w| w.escape_ascii().to_string())
        .collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let action = match words[..] {
        [] | ["list"] => MembersAction::List,
        ["add-learner", node] => {
            let (node, address) = one_address("add-learner", node)?;
            MembersAction::AddLearner(node, address)
        }
        ["remove-learner", node] => MembersAction::RemoveLearner(node_id(node)?),
        ["replace", old, new] => {
            let (old, (new, address)) = (node_id(old)?, one_address("the new node", new)?);
            if old == new {
                return Err(format!("the new node needs another id than {}", old.0));
            }
            MembersAction::Replace(old, new, address)
        }
        ["promote", node] => MembersAction::Promote(node_id(node)?),
        ["demote", node] => MembersAction::Demote(node_id(node)?),
        _ => {
            return Err(format!(
                "members takes: list, add-learner ID=HOST:PORT, remove-learner ID, \
                 replace OLD NEW=HOST:PORT, promote ID or demote ID; not `{}`",
                words.join(" ")
            ));
        }
    };
    let within = args.timeout.unwrap_or(Duration::from_secs(60));
    Ok(Action::Members(args.cluster, action, within))
}

pub(super) fn transfer(parser: lexopt::Parser) -> Result<Action, String> {
    let Some(args) = client(parser, "transfer")? else {
        return Ok(Action::Help(crate::help::MEMBERS));
    };
    let [to] = &args.words[..] else {
        return Err(missing("transfer", "the ID of one voter"));
    };
    let to = node_id(&to.escape_ascii().to_string())?;
    let within = args.timeout.unwrap_or(Duration::from_secs(5));
    Ok(Action::Transfer(args.cluster, to, within))
}

pub(super) fn top(parser: lexopt::Parser) -> Result<Action, String> {
    let Some(args) = client(parser, "top")? else {
        return Ok(Action::Help(crate::help::STATUS));
    };
    Ok(Action::Top(args.cluster, args.interval))
}

pub(super) fn backup(mut parser: lexopt::Parser) -> Result<Action, String> {
    let args = match next(&mut parser)? {
        Some(Value(word)) if word == "verify" => return offline::verify_backup(parser),
        Some(Value(word)) if word == "save" => client(parser, "backup")?,
        Some(Short('h') | Long("help")) => None,
        _ => return Err(missing("backup", "`save FILE` or `verify FILE`")),
    };
    let Some(args) = args else {
        return Ok(Action::Help(crate::help::BACKUP));
    };
    match &args.words[..] {
        [file] if !file.is_empty() && file != "-" => Ok(Action::Backup(
            args.cluster,
            OsString::from_vec(file.to_vec()).into(),
            args.level,
        )),
        _ => Err(missing("backup save", "the name of one FILE")),
    }
}
