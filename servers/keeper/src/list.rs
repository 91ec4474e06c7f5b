//! A list of servers, and its text in `/zookeeper/config`.

pub(crate) mod groups;

use std::collections::BTreeMap;

use synod::NodeId;

use crate::member::Member;

/// The most lines in a list. Any client may send one, and each line is compared with all others.
pub(crate) const MAX_SERVERS: usize = 255;

/// The servers of an ensemble, by their `myid`.
pub(crate) type List = BTreeMap<NodeId, Member>;

/// Returns the name of the server with this `myid`.
pub(crate) fn name(NodeId(myid): NodeId) -> String {
    format!("server.{myid}")
}

/// Parses lines between commas or newlines. It skips the version that `config` prints.
pub(crate) fn parse(text: &str) -> Result<List, String> {
    let mut list = List::new();
    let lines = items(text).filter(|line| !line.starts_with("version="));
    let (votes, servers): (Vec<_>, _) = lines.partition(|line| groups::is_key(line));
    for line in servers {
        let parsed = line.strip_prefix("server.").and_then(|rest| {
            let (id, value) = rest.split_once('=')?;
            Some((NodeId(id.trim().parse().ok()?), Member::parse(value)?))
        });
        let form = "must be server.N=HOST:PORT:PORT[:ROLE][;[[HOST:]PORT][;[HOST:]PORT]]";
        let (id, member) = parsed.ok_or_else(|| broken(line, form))?;
        if list.insert(id, member).is_some() || list.len() > MAX_SERVERS {
            let rule = format!("must be one of at most {MAX_SERVERS} lines with different numbers");
            return Err(broken(line, &rule));
        }
    }
    groups::read(&mut list, &votes).map_err(|(at, rule)| broken(votes[at], &rule))?;
    Ok(list)
}

/// Returns a list in the form of `/zookeeper/config`, without the version.
pub(crate) fn lines(list: &List) -> String {
    let lines = list.iter().map(|(id, it)| format!("{}={it}", name(*id)));
    Vec::from_iter(lines.chain(groups::lines(list))).join("\n")
}

/// Returns the `myid` of each listed server that is not an observer.
pub(crate) fn participants(list: &List) -> impl Iterator<Item = NodeId> {
    let members = list.iter();
    members.filter_map(|(id, member)| (!member.is_observer).then_some(*id))
}

pub(crate) fn items(text: &str) -> impl Iterator<Item = &str> {
    let items = text.split([',', '\n']).map(str::trim);
    items.filter(|item| !item.is_empty())
}

/// Returns the message for a `value` that breaks a `rule`.
pub(crate) fn broken(value: &str, rule: &str) -> String {
    format!("{:?} {rule}", String::from_iter(value.chars().take(200)))
}
