//! The commands for backup files and for the directories of stopped nodes.

use std::fs::File;
use std::path::Path;

use synod::{Protocol, Server};
use synod_core::io::StorageError;
use synod_core::replication::Recoverable as _;
use synod_core::{ClusterId, LogIndex};
use synod_node::backup::{self, RestoreOptions, Survivor};
use synod_node::wal::{self, Inspection, WalConfig};

use crate::args::{OfflineAction, RestoreArgs};
use crate::output::print_line;
use crate::store::Store;
use crate::text::{address_list, age, ids, or_dash};

/// Evaluates an expression in which the given identifier is the machine of a [`Protocol`].
macro_rules! with_protocol {
    ($name:expr, $type:ident => $body:expr) => {
        match $name {
            Protocol::Raft => {
                type $type = synod_raft::Raft;
                $body
            }
            Protocol::MultiPaxos | Protocol::FastPaxos => {
                type $type = synod_paxos::log::MultiPaxos;
                $body
            }
            Protocol::Zab => {
                type $type = synod_zab::Zab;
                $body
            }
            other => unreachable!("`protocol` does not return {other}"),
        }
    };
}

pub(crate) async fn run(action: OfflineAction) -> Result<(), String> {
    match action {
        OfflineAction::VerifyBackup(file) => verify_backup(&file),
        OfflineAction::Restore(args) => restore(&args).await,
        OfflineAction::Assess(data) => {
            survivor(&data)?;
            Err("nothing was written; to take these risks, run `synod-kv recover FILE --data DIR --accept-data-loss`".into())
        }
        OfflineAction::Recover {
            data,
            file,
            through,
        } => recover(&data, &file, through),
        OfflineAction::VerifyLog(data) => verify_log(&data),
        OfflineAction::DumpLog(args) => {
            let log = inspect(&args.data)?;
            with_protocol!(protocol(&log)?, P => crate::dump::print::<P>(&log, &args))
        }
    }
}

fn verify_backup(path: &Path) -> Result<(), String> {
    let file = File::open(path).map_err(|error| format!("cannot open {path:?}: {error}"))?;
    let info = backup::verify(file).map_err(|error| format!("{path:?}: {error}"))?;
    let seconds = info.created.elapsed().unwrap_or_default().as_secs();
    print_line(&format!("ok: {info}, taken {} ago", age(seconds * 1000)));
    Ok(())
}

async fn restore(args: &RestoreArgs) -> Result<(), String> {
    let mut options = RestoreOptions::new(&args.name);
    if let Some(entries) = args.index_gap {
        options = options.index_gap(entries);
    }
    // A directory does not store `--cluster-id`.
    let server = Server::builder(ClusterId(0), args.id.0)
        .peers(address_list(&args.peers))
        .data(&args.data)
        .protocol(args.protocol);
    let report = server.restore(&args.file, options).await;
    print_line(&report.map_err(crate::errors::start)?.to_string());
    print_line(&format!(
        "then run `serve --protocol {}` with the same --id, --peers and --data",
        args.protocol.as_str()
    ));
    Ok(())
}

/// Opens the directory of a survivor, and prints its rank and the risks of a recovery.
fn survivor(data: &Path) -> Result<Survivor, String> {
    let protocol = protocol(&inspect(data)?)?;
    let survivor = with_protocol!(protocol, P => Survivor::open::<P>(data, WalConfig::default()));
    let survivor = survivor.map_err(|error| error.to_string())?;
    print_line(&survivor.report().to_string());
    Ok(survivor)
}

fn recover(data: &Path, file: &Path, through: Option<LogIndex>) -> Result<(), String> {
    let mut survivor = survivor(data)?;
    if let Some(last) = through {
        survivor = survivor.through(last);
    }
    let state = survivor.into_backup(Store::with_sessions());
    let info = state
        .and_then(|state| backup::save(state, file))
        .map_err(|error| error.to_string())?;
    print_line(&format!("saved {file:?}: {info}"));
    print_line("`synod-kv restore` makes the voters of a new cluster from this file");
    Ok(())
}

fn verify_log(data: &Path) -> Result<(), String> {
    let log = wal::verify(data, WalConfig::default()).map_err(|error| unreadable(data, &error))?;
    let (report, contents) = (log.report(), log.contents());
    if contents.state.is_some() {
        let stored = with_protocol!(protocol(&log)?, P => P::examine(contents));
        if let Some(stored) = stored.map_err(|error| error.to_string())? {
            print_line(&format!(
                "node {} ({}) in term {}, cluster {}",
                stored.node.0,
                stored.protocol,
                stored.term,
                or_dash(stored.cluster)
            ));
            print_line(&format!(
                "voters {}; learners {}",
                ids(&stored.voters),
                ids(&stored.learners)
            ));
        }
    }
    print_line(&format!(
        "log up to {}, compacted up to {}",
        contents.last().0,
        contents.compacted.0.0
    ));
    if let Some(snapshot) = &contents.snapshot {
        print_line(&format!(
            "snapshot up to {}, {} bytes",
            snapshot.index().0,
            snapshot.size
        ));
    }
    if let Some(torn) = &report.repaired {
        print_line(&format!(
            "the next start cuts a torn write of {} bytes at byte {} of {:?}",
            torn.dropped, torn.offset, torn.place
        ));
    }
    if report.watermark_lost {
        print_line(
            "the file `durable` is missing or damaged, so a lost end of the log would go unnoticed",
        );
    }
    print_line(&format!(
        "ok: segments={} records={} bytes={}",
        report.segments, report.records, report.bytes
    ));
    Ok(())
}

fn inspect(data: &Path) -> Result<Inspection, String> {
    wal::inspect(data, WalConfig::default()).map_err(|error| unreadable(data, &error))
}

/// Returns the only protocol that can read the log. Logs of the first release do not name theirs.
fn protocol(log: &Inspection) -> Result<Protocol, String> {
    let mut readers = vec![Protocol::Raft, Protocol::MultiPaxos, Protocol::Zab];
    readers.retain(
        |name| with_protocol!(name, P => matches!(P::examine(log.contents()), Ok(Some(_)))),
    );
    match (log.protocol(), &readers[..]) {
        (Some(named), _) => named.to_string().parse().map_err(crate::errors::start),
        (None, [only]) => Ok(*only),
        (None, _) => {
            Err("the log does not name its protocol: start its node once with this version".into())
        }
    }
}

fn unreadable(data: &Path, error: &StorageError) -> String {
    match error {
        StorageError::InUse { .. } => format!("{data:?} is in use: stop its node first"),
        other => format!("cannot read the log in {data:?}: {other}"),
    }
}
