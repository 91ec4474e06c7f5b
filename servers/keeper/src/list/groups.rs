//! ZooKeeper's hierarchical quorums: the lines `group.N=ID:ID` and `weight.ID=N`.
//!
//! No server counts votes by its own file. The quorums are a configuration in the log, which the
//! leader changes with the consent of the earlier ones. Only the founders follow from a file.

use std::collections::BTreeMap;

use synod::NodeId;
use synod_quorum::{Expr, Quorum, RaftQuorums};

use super::{List, name, participants};

pub(crate) fn is_key(key: &str) -> bool {
    key.starts_with("group.") || key.starts_with("weight.")
}

/// Applies these lines to a list. An error has the index of a line, and the rule that it breaks.
pub(crate) fn read(list: &mut List, lines: &[impl AsRef<str>]) -> Result<(), (usize, String)> {
    let form = "must be group.N=ID:ID or weight.ID=N, for listed servers with one group each";
    for (index, line) in lines.iter().enumerate() {
        apply(list, line.as_ref()).ok_or_else(|| (index, form.into()))?;
    }

    let is_usable = || quorum(list, Some).is_some_and(|it| RaftQuorums::same(&it).is_ok());
    match participants(list).find(|id| list[id].group.is_none()) {
        _ if lines.is_empty() => Ok(()),
        Some(id) => Err((0, format!("needs {} in a group", name(id)))),
        None if is_usable() => Ok(()),
        None => Err((0, "needs 1 to 64 participants with a weight above 0".into())),
    }
}

/// Applies a line to the servers that it names.
fn apply(list: &mut List, line: &str) -> Option<()> {
    let number = |text: &str| text.trim().parse().ok().map(NodeId);
    let (subject, value) = line.split_once('.')?.1.split_once('=')?;
    let subject = number(subject)?;
    if line.starts_with("weight.") {
        // As in ZooKeeper, the weight of a server that is no longer listed has no effect.
        let weight = value.trim().parse().ok()?;
        list.entry(subject).and_modify(|it| it.weight = weight);
        return Some(());
    }
    value.split_terminator(':').try_for_each(|id| {
        let member = list.get_mut(&number(id)?)?;
        member.group.replace(subject.0).is_none().then_some(())
    })
}

pub(crate) fn are_in(list: &List) -> bool {
    list.values().any(|it| it.group.is_some())
}

/// Returns the lines of the groups and the weights.
pub(crate) fn lines(list: &List) -> impl Iterator<Item = String> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    let mut weights = Vec::new();
    for (NodeId(id), member) in list {
        let Some(group) = member.group else { continue };
        groups.entry(group).or_default().push(id.to_string());
        weights.push(format!("weight.{id}={}", member.weight));
    }
    let line = |(group, ids): (u64, Vec<String>)| format!("group.{group}={}", ids.join(":"));
    groups.into_iter().map(line).chain(weights)
}

/// Returns the quorums of those participants that have a `node`: most of the weight in most of the
/// groups that have any. A list without groups is one group.
pub(crate) fn quorum(list: &List, node: impl Fn(NodeId) -> Option<NodeId>) -> Option<Quorum> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for id in participants(list).filter(|id| list[id].weight > 0) {
        let vote = node(id).map(|node| (node, list[&id].weight));
        groups.entry(list[&id].group).or_default().extend(vote);
    }
    let groups = groups.into_values().filter(|it| !it.is_empty());
    let parts = groups.map(|it| Some(Quorum::weighted_majority(it).ok()?.expr()));
    Quorum::new(Expr::majority(parts.collect::<Option<Vec<_>>>()?)).ok()
}

/// Returns whether the participants that satisfy `counts` are a quorum of the list.
pub(crate) fn is_quorum(list: &List, counts: impl Fn(&NodeId) -> bool) -> bool {
    quorum(list, Some).is_some_and(|it| it.is_quorum(it.set(participants(list).filter(counts))))
}
