//! The members of an ensemble, and the place of this server among them.

use std::collections::BTreeMap;
use std::path::Path;

use synod::NodeId;

use super::entry::{ConfigError, Entry};
use super::members::{Address, Member};
use super::properties;
use super::settings::Settings;

/// The part of a configuration that the lines `server.N` decide.
pub(super) struct Ensemble {
    pub(super) id: NodeId,
    pub(super) members: BTreeMap<NodeId, Member>,
    /// The address of the port without TLS.
    pub(super) client_address: Option<Address>,
}

/// A member with the entry that describes it.
struct Line {
    entry: Entry,
    member: Member,
}

type Lines = BTreeMap<NodeId, Line>;

impl Ensemble {
    pub(super) fn new(settings: &mut Settings, data_dir: &Path) -> Result<Self, ConfigError> {
        let lines = lines(settings)?;
        if is_standalone(settings, &lines)? {
            return Ok(Self {
                id: NodeId(0),
                members: BTreeMap::new(),
                client_address: client_address(settings, lines.values().next())?,
            });
        }
        let id = my_id(data_dir, &lines)?;
        let mut others = lines.iter().filter(|(other, _)| **other != id);
        if let Some((_, line)) = others.find(|(_, line)| line.member.peer.is_wildcard()) {
            let rule = format!(
                "must have a host that this server, number {}, can reach",
                id.0
            );
            return Err(line.entry.error(rule));
        }
        check_peer_type(settings, &lines[&id])?;
        let client_address = client_address(settings, lines.get(&id))?;
        let own = &lines[&id];
        if client_address.iter().any(|it| own.member.peer.overlaps(it)) {
            return Err(own
                .entry
                .error("must not have the port for clients as its first port"));
        }
        let members = lines.into_iter().map(|(id, line)| (id, line.member));
        Ok(Self {
            id,
            members: members.collect(),
            client_address,
        })
    }
}

/// Adds the entries of the `dynamicConfigFile`, if there is one.
pub(super) fn add_dynamic_file(settings: &mut Settings) -> Result<(), ConfigError> {
    let Some(pointer) = settings.get("dynamicConfigFile") else {
        return Ok(());
    };
    if let Some(entry) = settings.with_prefix("server.").first() {
        return Err(entry.error("must be in the dynamicConfigFile, since there is one"));
    }
    let text = properties::read(pointer.value.as_ref());
    let text = text.map_err(|why| pointer.error(format!("cannot be read: {why}")))?;
    let mut entries = properties::parse(&pointer.value, &text)?;
    // The output of the command `config` ends with the version, and scripts save it as it is.
    entries.retain(|entry| entry.key != "version");
    if let Some(entry) = entries.iter().find(|it| !it.key.starts_with("server.")) {
        return Err(entry.error("is in the dynamicConfigFile, which may have only server.N"));
    }
    // The server would otherwise start alone, beside its ensemble.
    if entries.is_empty() {
        return Err(pointer.error("names a file without a line server.N"));
    }
    settings.extend(entries);
    Ok(())
}

fn lines(settings: &mut Settings) -> Result<Lines, ConfigError> {
    let mut lines = Lines::new();
    for entry in settings.with_prefix("server.") {
        let id = entry.key["server.".len()..].parse().map(NodeId);
        let id = id.map_err(|_| entry.error("must have a number from 0 after `server.`"))?;
        let member = Member::parse(&entry)?;
        let twin = lines
            .values()
            .find(|other| other.member.peer == member.peer);
        if let Some(other) = lines.get(&id).or(twin) {
            let origin = &other.entry.origin;
            return Err(entry.error(format!("has the number or the address of {origin}")));
        }
        if entry.value.contains('|') {
            settings.warn(&entry, "has several addresses, and only the first is used");
        }
        lines.insert(id, Line { entry, member });
    }
    Ok(lines)
}

/// Returns whether the server runs alone. As in ZooKeeper, one line is not yet an ensemble.
fn is_standalone(settings: &Settings, lines: &Lines) -> Result<bool, ConfigError> {
    let voters = lines.values().filter(|it| !it.member.is_observer).count();
    let least_voters = if settings.boolean("standaloneEnabled", true)? {
        2
    } else {
        1
    };
    if voters >= least_voters {
        return Ok(false);
    }
    if let Some(line) = lines.values().find(|it| it.member.is_observer) {
        let rule = "needs two participants, or one and standaloneEnabled=false";
        return Err(line.entry.error(rule));
    }
    match settings.get("standaloneEnabled") {
        Some(entry) if entry.is_off() => Err(entry.error("needs at least one line server.N")),
        Some(_) | None => Ok(true),
    }
}

/// Reads the file `myid`.
fn my_id(data_dir: &Path, lines: &Lines) -> Result<NodeId, ConfigError> {
    let path = data_dir.join("myid");
    let file = path.display();
    let ids = Vec::from_iter(lines.keys().map(|id| id.0));
    let rule = format!("must be the N of this server's line server.N, one of {ids:?}");
    let text = properties::read(&path)
        .map_err(|why| ConfigError(format!("cannot read {file}: {why}; its content {rule}")))?;
    let entry = Entry {
        origin: format!("{file}:1"),
        key: "myid".into(),
        value: text.lines().next().unwrap_or_default().trim().into(),
    };
    let id = entry.value.parse().map(NodeId).ok();
    id.filter(|id| lines.contains_key(id))
        .ok_or_else(|| entry.error(rule))
}

/// As in ZooKeeper, the line of the server decides its role.
fn check_peer_type(settings: &mut Settings, own: &Line) -> Result<(), ConfigError> {
    let Some(entry) = settings.get("peerType").cloned() else {
        return Ok(());
    };
    let is_observer = match entry.value.to_ascii_lowercase().as_str() {
        "observer" => true,
        "participant" => false,
        _ => return Err(entry.error("must be participant or observer")),
    };
    if is_observer != own.member.is_observer {
        let origin = &own.entry.origin;
        settings.warn(
            &entry,
            &format!("is ignored, because {origin} has the other role"),
        );
    }
    Ok(())
}

/// Returns the address from `clientPort` or from the own line. If both have one, they must agree.
fn client_address(settings: &Settings, own: Option<&Line>) -> Result<Option<Address>, ConfigError> {
    let from_keys = address_in_keys(settings, "clientPort")?;
    let Some((own, from_line)) = own.and_then(|it| Some((it, it.member.client.clone()?))) else {
        return Ok(from_keys);
    };
    let Some(from_keys) = from_keys else {
        return Ok(Some(from_line));
    };
    let hosts_agree = from_keys.is_wildcard() || from_keys.host == from_line.host;
    if hosts_agree && from_keys.port == from_line.port {
        return Ok(Some(from_line));
    }
    let rule = format!("must agree with clientPortAddress and clientPort, which say {from_keys}");
    Err(own.entry.error(rule))
}

/// Returns the address in `key`, which has a port, and in the same key with `Address` at its end.
pub(super) fn address_in_keys(
    settings: &Settings,
    key: &str,
) -> Result<Option<Address>, ConfigError> {
    let port = settings.text(key).map(|it| it.number(0..=u16::MAX.into()));
    let port = port.transpose()?.map(|it| it as u16);
    match (settings.get(&format!("{key}Address")), port) {
        (None, port) => Ok(port.map(|port| Address { host: None, port })),
        (Some(entry), None) => Err(entry.error(format!("needs a {key}"))),
        (Some(entry), Some(port)) => Address::new(&entry.value, port)
            .map(Some)
            .ok_or_else(|| entry.error("must be a host name or an IP address, without a port")),
    }
}
