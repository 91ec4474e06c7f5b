//! Conclusions from the reports of all nodes.

use std::collections::BTreeSet;

use synod::NodeStatus;

use crate::report::{Report, Reports};
use crate::text::{age, ids};

/// The lag in entries that causes a warning. Beyond it, a follower may need a snapshot.
const LAG: u64 = 10_000;

/// The age of an unfinished write that causes a warning.
const SLOW_WRITE_MS: u64 = 1000;

/// Returns the report of the leader in the newest term.
pub(crate) fn leader(reports: &Reports) -> Option<&Report> {
    let leaders = reports
        .values()
        .flatten()
        .filter(|report| report.view.leader == Some(report.view.node));
    leaders.max_by_key(|report| report.view.era)
}

/// Returns the number of committed entries that a node has not applied.
pub(crate) fn lag(reports: &Reports, view: &NodeStatus) -> u64 {
    let committed = reports
        .values()
        .flatten()
        .map(|report| report.view.committed.0);
    committed.max().unwrap_or(0).saturating_sub(view.applied.0)
}

/// Returns the conditions that need an operator; those of the whole cluster come first.
pub(crate) fn warnings(reports: &Reports) -> Vec<String> {
    let answers = || reports.values().flatten();
    let informed = leader(reports).or_else(|| answers().max_by_key(|report| report.view.committed));
    let Some(Report { view, .. }) = informed else {
        return vec!["no node answers".into()];
    };
    let mut warnings = Vec::new();
    if leader(reports).is_none() {
        warnings.push("no leader answers".into());
    }
    let keys = answers().filter_map(|report| report.details.as_ref()?.cluster.as_ref());
    if keys.collect::<BTreeSet<_>>().len() > 1 {
        warnings.push("the nodes belong to different clusters".into());
    }
    let voters = view.voters.len();
    let up = answers()
        .filter(|report| view.voters.contains(&report.view.node))
        .count();
    if up < voters {
        warnings.push(format!(
            "{up} of {voters} voters answer, and a majority is {}",
            voters / 2 + 1
        ));
    }
    let members = [&view.voters[..], &view.learners].concat();
    for member in &members {
        match reports.get(member) {
            None => warnings.push(format!(
                "node {} is a member and not in --cluster",
                member.0
            )),
            Some(Err(_)) => warnings.push(format!("node {} does not answer", member.0)),
            Some(Ok(_)) => {}
        }
    }
    for Report { view, details } in answers() {
        let mut warn = |what: &str| warnings.push(format!("node {} {what}", view.node.0));
        if !members.contains(&view.node) {
            warn("is not a member");
            continue;
        }
        if let lag @ LAG.. = lag(reports, view) {
            warn(&format!("lags by {lag} entries"));
        }
        if view.leader.is_none() && leader(reports).is_some() {
            warn("does not follow the leader");
        }
        let Some(details) = details else { continue };
        if let Some(ms @ SLOW_WRITE_MS..) = details.write_age_ms {
            warn(&format!("has waited for its disk for {}", age(ms)));
        }
        if let Some(error) = &details.snapshot_error {
            warn(&format!("cannot take a snapshot: {error}"));
        }
        let mut unlinked = Vec::from_iter(answers().map(|report| report.view.node));
        unlinked.retain(|peer| {
            *peer != view.node && members.contains(peer) && !details.links.contains(peer)
        });
        if !unlinked.is_empty() {
            warn(&format!("has no link to {}", ids(&unlinked)));
        }
    }
    warnings
}
