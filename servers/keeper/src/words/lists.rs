//! The words that list connections, sessions and watches. They copy under the lock of the machine,
//! and format without it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use synod_zookeeper::ConnectionInfo;
use synod_zookeeper::wire::SessionId;

use super::summary::average_latency_ms;
use crate::shared::Shared;

/// The most bytes of paths in one answer. Clients decide how many paths there are, and how long.
const MAX_PATH_BYTES: usize = 1 << 20;

/// Returns the part of `stat` that `srvr` lacks.
pub(super) fn clients(shared: &Shared) -> String {
    let all = shared.inspect(|machine| Vec::from_iter(machine.connections()));
    let lines = all.iter().map(|connection| line(connection, ""));
    format!("Clients:\n{}\n", String::from_iter(lines))
}

/// Returns the answer to `cons`.
pub(super) fn connections(shared: &Shared) -> String {
    let all = shared.inspect(|machine| Vec::from_iter(machine.connections()));
    let lines = all
        .iter()
        .map(|it| line(it, &session_fields(it, shared).unwrap_or_default()));
    String::from_iter(lines) + "\n"
}

fn line(connection: &ConnectionInfo, session_fields: &str) -> String {
    // A socket for both families shows an IPv4 client as `::ffff:10.0.0.1`.
    let peer = SocketAddr::new(connection.peer.ip().to_canonical(), connection.peer.port());
    format!(
        " /{peer}[1](queued={},recved={},sent={}{session_fields})\n",
        connection.outstanding, connection.traffic.received, connection.traffic.sent,
    )
}

/// The machine does not remember the last request. Parsers require its fields, so they have the
/// values that ZooKeeper shows before the first request.
fn session_fields(connection: &ConnectionInfo, shared: &Shared) -> Option<String> {
    Some(format!(
        ",sid={},lop=NA,est={},to={},lcxid=0xffffffffffffffff,lzxid=0xffffffffffffffff,lresp=0,\
        llat=0,minlat={},avglat={:.0},maxlat={}",
        connection.session?,
        established_ms(connection, shared),
        connection.timeout.as_millis(),
        connection.traffic.latency_min.as_millis(),
        average_latency_ms(&connection.traffic),
        connection.traffic.latency_max.as_millis(),
    ))
}

/// Returns the time at which the server accepted a connection, in milliseconds since 1970.
pub(crate) fn established_ms(connection: &ConnectionInfo, shared: &Shared) -> u128 {
    let accepted = SystemTime::now() - shared.now().since(connection.accepted);
    let since_epoch = accepted.duration_since(UNIX_EPOCH);
    since_epoch.unwrap_or_default().as_millis()
}

/// Returns the answer to `dump`.
pub(super) fn sessions(shared: &Shared) -> String {
    let sessions = shared.inspect(|machine| Vec::from_iter(machine.state().sessions()));
    let lines = sessions
        .iter()
        .map(|it| format!("{}\t{}ms\n", it.id, it.timeout.as_millis()));
    let paths = Paths::ephemerals(shared);
    let owners = paths.by_session();
    format!(
        "SessionTracker dump:\nGlobal Sessions({}):\n{}ephemeral nodes dump:\n\
        Sessions with Ephemerals ({}):\n{}{}",
        sessions.len(),
        String::from_iter(lines),
        owners.len(),
        outline(&owners, ":"),
        paths.end(),
    )
}

/// Returns the answer to `wchs`.
pub(super) fn watch_counts(shared: &Shared) -> String {
    let statistics = shared.inspect(|machine| machine.statistics());
    format!(
        "{} connections watching {} paths\nTotal watches:{}\n",
        statistics.watchers, statistics.watched_paths, statistics.watches,
    )
}

/// Returns the answer to `wchc`.
pub(super) fn watches_by_session(shared: &Shared) -> String {
    let paths = Paths::watches(shared);
    outline(&paths.by_session(), "") + paths.end() + "\n"
}

/// Returns the answer to `wchp`.
pub(super) fn watches_by_path(shared: &Shared) -> String {
    let paths = Paths::watches(shared);
    outline(&paths.by_path(), "") + paths.end() + "\n"
}

/// Headings with their items.
type Groups = BTreeMap<String, BTreeSet<String>>;

/// Sessions with their paths, up to [`MAX_PATH_BYTES`].
pub(crate) struct Paths {
    pub(crate) pairs: Vec<(SessionId, String)>,
    pub(crate) is_cut: bool,
}

impl Paths {
    pub(crate) fn watches(shared: &Shared) -> Self {
        shared.inspect(|it| Self::new(it.watches().map(|(path, session)| (session, path))))
    }

    pub(crate) fn ephemerals(shared: &Shared) -> Self {
        let (_, tree) = super::tree(shared);
        Self::new(tree.ephemerals())
    }

    fn new<'a>(all: impl Iterator<Item = (SessionId, &'a str)>) -> Self {
        let mut bytes = 0;
        let fitting = all.take_while(|(_, path)| {
            bytes += path.len() + size_of::<(SessionId, String)>();
            bytes <= MAX_PATH_BYTES
        });
        let pairs = fitting
            .map(|(session, path)| (session, path.into()))
            .collect();
        Self {
            pairs,
            is_cut: bytes > MAX_PATH_BYTES,
        }
    }

    fn by_session(&self) -> Groups {
        group(self.printable())
    }

    fn by_path(&self) -> Groups {
        group(self.printable().map(|(session, path)| (path, session)))
    }

    /// The path of a watch is not validated, and could otherwise forge lines or steer a terminal.
    fn printable(&self) -> impl Iterator<Item = (String, String)> {
        let pairs = self.pairs.iter();
        pairs.map(|(session, path)| (session.to_string(), path.escape_debug().to_string()))
    }

    fn end(&self) -> &'static str {
        if self.is_cut {
            "The list ends here, at its limit of 1 MiB.\n"
        } else {
            ""
        }
    }
}

fn group(pairs: impl Iterator<Item = (String, String)>) -> Groups {
    let mut groups = Groups::new();
    for (heading, item) in pairs {
        groups.entry(heading).or_default().insert(item);
    }
    groups
}

fn outline(groups: &Groups, after_heading: &str) -> String {
    let mut text = String::new();
    for (heading, items) in groups {
        text += &format!("{heading}{after_heading}\n");
        text.extend(items.iter().map(|item| format!("\t{item}\n")));
    }
    text
}
