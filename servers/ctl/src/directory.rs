//! The directory of a stopped node, and the command `log verify`.

use std::path::Path;

use synod::Protocol;
use synod::core::io::StorageError;
use synod::core::replication::Recoverable as _;
use synod::node::wal::{self, Inspection, WalConfig};

use crate::output::print_line;
use crate::text::{ids, or_dash};

/// Evaluates an expression in which the given identifier is the machine of a [`Protocol`].
macro_rules! with_protocol {
    ($name:expr, $type:ident => $body:expr) => {
        match $name {
            Protocol::Raft => {
                type $type = synod::raft::Raft;
                $body
            }
            Protocol::MultiPaxos | Protocol::FastPaxos => {
                type $type = synod::paxos::log::MultiPaxos;
                $body
            }
            Protocol::Zab => {
                type $type = synod::zab::Zab;
                $body
            }
            other => unreachable!("`protocol` does not return {other}"),
        }
    };
}
pub(crate) use with_protocol;

/// Returns the protocol that has written the directory of a stopped node. The log of Fast Paxos is
/// that of Multi-Paxos.
///
/// # Errors
///
/// A message for the operator, if the directory is in use or cannot be read.
pub fn protocol_of(data: &Path) -> Result<Protocol, String> {
    protocol(&inspect(data)?)
}

/// Checks every record and snapshot.
pub(crate) fn verify(data: &Path) -> Result<(), String> {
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
            let (stamp, index) = stored.rank;
            print_line(&format!("rank {:?}", (stamp.number, stamp.node, index.0)));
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

pub(crate) fn inspect(data: &Path) -> Result<Inspection, String> {
    wal::inspect(data, WalConfig::default()).map_err(|error| unreadable(data, &error))
}

/// Returns the only protocol that can read the log. Logs of the first release do not name theirs.
pub(crate) fn protocol(log: &Inspection) -> Result<Protocol, String> {
    let mut readers = vec![Protocol::Raft, Protocol::MultiPaxos, Protocol::Zab];
    readers.retain(
        |name| with_protocol!(name, P => matches!(P::examine(log.contents()), Ok(Some(_)))),
    );
    match (log.protocol(), &readers[..]) {
        (Some(named), _) => {
            let parsed = named.to_string().parse::<Protocol>();
            parsed.map_err(|error| error.to_string())
        }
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
