//! The arguments of the commands that need no running cluster.

use std::ops::RangeInclusive;
use std::path::PathBuf;

use lexopt::prelude::*;
use synod::{NodeId, Protocol};
use synod_core::LogIndex;

use super::addresses::{add_addresses, node_id};
use super::{Action, Addresses, missing, next, number, path, protocol_named, text, unexpected};
use crate::help;

/// A command for a file or a directory.
#[derive(Debug)]
pub(crate) enum OfflineAction {
    VerifyBackup(PathBuf),
    Restore(RestoreArgs),
    /// `recover` without the consent to its risks.
    Assess(PathBuf),
    Recover {
        data: PathBuf,
        file: PathBuf,
        /// The last entry to recover, if not the whole log.
        through: Option<LogIndex>,
    },
    VerifyLog(PathBuf),
    DumpLog(DumpArgs),
}

/// The settings of `restore`.
#[derive(Debug)]
pub(crate) struct RestoreArgs {
    pub(crate) file: PathBuf,
    pub(crate) data: PathBuf,
    pub(crate) name: String,
    pub(crate) index_gap: Option<u64>,
    pub(crate) protocol: Protocol,
    pub(crate) id: NodeId,
    pub(crate) peers: Addresses,
}

/// The settings of `log dump`.
#[derive(Debug)]
pub(crate) struct DumpArgs {
    pub(crate) data: PathBuf,
    pub(crate) range: RangeInclusive<LogIndex>,
    /// The length at which keys and values are cut.
    pub(crate) limit_bytes: Option<usize>,
}

pub(super) fn verify_backup(mut parser: lexopt::Parser) -> Result<Action, String> {
    let mut file = None;
    while let Some(arg) = next(&mut parser)? {
        match arg {
            Short('h') | Long("help") => return Ok(Action::Help(help::BACKUP)),
            Value(word) if file.is_none() => file = Some(word.into()),
            other => return Err(unexpected(other)),
        }
    }
    let file = file.ok_or_else(|| missing("backup verify", "FILE"))?;
    Ok(Action::Offline(OfflineAction::VerifyBackup(file)))
}

pub(super) fn restore(mut parser: lexopt::Parser) -> Result<Action, String> {
    let (mut file, mut data, mut name, mut id) = (None, None, None, None);
    let mut index_gap = None;
    let (mut protocol, mut peers) = (Protocol::default(), Addresses::new());
    while let Some(arg) = next(&mut parser)? {
        match arg {
            Short('h') | Long("help") => return Ok(Action::Help(help::BACKUP)),
            Value(word) if file.is_none() => file = Some(word.into()),
            Long("name") => name = Some(text(&mut parser)?).filter(|name| !name.is_empty()),
            Long("data") => data = Some(path(&mut parser, "--data")?),
            Long("index-gap") => index_gap = Some(number(&mut parser, "--index-gap", 1, 1 << 60)?),
            Long("id") => id = Some(node_id(&text(&mut parser)?)?),
            Long("protocol") => protocol = protocol_named(&text(&mut parser)?)?,
            Long("peers") => add_addresses(&mut peers, "--peers", &text(&mut parser)?)?,
            other => return Err(unexpected(other)),
        }
    }
    let needs = |what| missing("restore", what);
    let peers = Some(peers).filter(|peers| !peers.is_empty());
    Ok(Action::Offline(OfflineAction::Restore(RestoreArgs {
        file: file.ok_or_else(|| needs("FILE"))?,
        data: data.ok_or_else(|| needs("--data DIR"))?,
        name: name.ok_or_else(|| needs("--name NAME, a new one that is the same on all voters"))?,
        index_gap,
        protocol,
        id: id.ok_or_else(|| needs("--id N"))?,
        peers: peers.ok_or_else(|| needs("--peers ID=HOST:PORT,..."))?,
    })))
}

pub(super) fn recover(mut parser: lexopt::Parser) -> Result<Action, String> {
    let (mut file, mut data, mut is_accepted) = (None, None, false);
    let mut through = None;
    while let Some(arg) = next(&mut parser)? {
        match arg {
            Short('h') | Long("help") => return Ok(Action::Help(help::RECOVER)),
            Long("accept-data-loss") => is_accepted = true,
            Long("through") => {
                through = Some(LogIndex(number(&mut parser, "--through", 1, u64::MAX)?))
            }
            Long("data") => data = Some(path(&mut parser, "--data")?),
            Value(word) if file.is_none() => file = Some(word.into()),
            other => return Err(unexpected(other)),
        }
    }
    let data = data.ok_or_else(|| missing("recover", "--data DIR"))?;
    if !is_accepted {
        return Ok(Action::Offline(OfflineAction::Assess(data)));
    }
    let file = file.ok_or_else(|| missing("recover", "the FILE to write"))?;
    Ok(Action::Offline(OfflineAction::Recover {
        data,
        file,
        through,
    }))
}

pub(super) fn log(mut parser: lexopt::Parser) -> Result<Action, String> {
    let is_dump = match next(&mut parser)? {
        Some(Short('h') | Long("help")) => return Ok(Action::Help(help::LOG)),
        Some(Value(word)) if word == "dump" || word == "verify" => word == "dump",
        _ => return Err(missing("log", "`dump` or `verify` as its first word")),
    };
    let (mut data, mut from, mut to, mut limit_bytes) = (None, 1, u64::MAX, Some(64));
    while let Some(arg) = next(&mut parser)? {
        match arg {
            Short('h') | Long("help") => return Ok(Action::Help(help::LOG)),
            Long("data") => data = Some(path(&mut parser, "--data")?),
            Value(word) if data.is_none() && !word.is_empty() => data = Some(word.into()),
            Long("from") if is_dump => from = number(&mut parser, "--from", 1, to)?,
            Long("to") if is_dump => to = number(&mut parser, "--to", from, u64::MAX)?,
            Long("full") if is_dump => limit_bytes = None,
            other => return Err(unexpected(other)),
        }
    }
    let data = data.ok_or_else(|| missing("log", "--data DIR"))?;
    let range = LogIndex(from)..=LogIndex(to);
    Ok(Action::Offline(if is_dump {
        OfflineAction::DumpLog(DumpArgs {
            data,
            range,
            limit_bytes,
        })
    } else {
        OfflineAction::VerifyLog(data)
    }))
}
