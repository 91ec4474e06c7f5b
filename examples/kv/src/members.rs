//! The commands that show and change the members and the leader.

use std::time::Duration;

use synod_core::NodeId;
use tokio::time::Instant;

use crate::args::{Addresses, MembersAction};
use crate::client::Admin;
use crate::leader::{complete, find, leading_view, reason};
use crate::output::print_line;
use crate::wire::{Request, Response, View};

/// The time-out of a request.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Shows or changes the members of the cluster.
pub(crate) async fn run(
    cluster: &Addresses,
    action: MembersAction,
    within: Duration,
) -> Result<(), String> {
    let until = Instant::now() + within;
    match action {
        MembersAction::List => list(cluster).await,
        MembersAction::AddLearner(node, address) => add_learner(cluster, node, &address).await,
        MembersAction::RemoveLearner(node) => {
            change(cluster, &Request::RemoveLearner(node)).await?;
            forget(cluster, node).await;
            print_line(&format!("node {} is no member any more", node.0));
            Ok(())
        }
        MembersAction::Replace(old, new, address) => {
            replace(cluster, old, new, &address, until).await
        }
        MembersAction::Promote(node) => {
            complete(cluster, &Request::Promote(node), until).await?;
            print_line(&format!("node {} votes now", node.0));
            Ok(())
        }
        MembersAction::Demote(node) => {
            let view = find(cluster, until).await?;
            if !view.voters.contains(&node) && !view.learners.contains(&node) {
                return Err(format!(
                    "node {} is not a member; `members add-learner` makes it a learner",
                    node.0
                ));
            }
            complete(cluster, &Request::Demote(node), until).await?;
            print_line(&format!("node {} is a learner now", node.0));
            Ok(())
        }
    }
}

/// Makes `to` the leader.
pub(crate) async fn transfer(
    cluster: &Addresses,
    to: NodeId,
    within: Duration,
) -> Result<(), String> {
    let until = Instant::now() + within;
    check_voter(&find(cluster, until).await?, to)?;
    complete(cluster, &Request::Transfer(to), until).await?;
    print_line(&format!("node {} leads now", to.0));
    Ok(())
}

async fn list(cluster: &Addresses) -> Result<(), String> {
    let Some(view) = leading_view(cluster).await else {
        return Err("no node answers".into());
    };
    for voter in &view.voters {
        let leads = if view.leader == Some(*voter) {
            ", leads"
        } else {
            ""
        };
        print_line(&format!("node {}: votes{leads}", voter.0));
    }
    for learner in &view.learners {
        print_line(&format!("node {}: learns, does not vote", learner.0));
    }
    if view.leader.is_none() {
        print_line("no leader is known");
    }
    Ok(())
}

async fn add_learner(cluster: &Addresses, node: NodeId, address: &str) -> Result<(), String> {
    let view = leading_view(cluster).await.ok_or("no node answers")?;
    if view.voters.contains(&node) {
        return Err(format!(
            "node {} belongs to the cluster already, and votes",
            node.0
        ));
    }
    let missed = introduce(cluster, &view, node, address).await?;
    change(cluster, &Request::AddLearner(node)).await?;
    print_line(&format!("node {} is a learner now, at {address}", node.0));
    report_missed(&missed, node);
    Ok(())
}

async fn replace(
    cluster: &Addresses,
    old: NodeId,
    new: NodeId,
    address: &str,
    until: Instant,
) -> Result<(), String> {
    let view = find(cluster, until).await?;
    // If `new` votes, the command is repeated or mistaken, and must not change a voter's address.
    if !view.voters.contains(&new) {
        check_voter(&view, old)?;
        let mut missed = introduce(cluster, &view, new, address).await?;
        missed.retain(|(node, _)| *node != old);
        report_missed(&missed, new);
        if view.node == old && !cluster.contains_key(&new) {
            // Otherwise `old` might hand over to `new`, where this command could not continue.
            let _best_effort = ask(old, &cluster[&old], &Request::StepDown).await;
        }
    }
    complete(cluster, &Request::Replace { old, new }, until).await?;
    forget(cluster, old).await;
    let (old, new) = (old.0, new.0);
    print_line(&format!("node {new} votes, and node {old} is not a member"));
    print_line(&format!(
        "stop node {old}, and give the client address of node {new} to all clients"
    ));
    Ok(())
}

fn check_voter(view: &View, node: NodeId) -> Result<(), String> {
    if view.voters.contains(&node) {
        return Ok(());
    }
    Err(format!(
        "node {} is not a voter; the voters are {}",
        node.0,
        crate::text::ids(&view.voters)
    ))
}

/// Tells every member the address of a new node, because the log has no addresses. Returns the
/// members that could not be reached, with the reasons.
async fn introduce(
    cluster: &Addresses,
    view: &View,
    node: NodeId,
    address: &str,
) -> Result<Vec<(NodeId, String)>, String> {
    let mut missed = Vec::new();
    let request = Request::Introduce(node, address.into());
    let members = view.voters.iter().chain(&view.learners).copied();
    for to in members.filter(|to| *to != node) {
        let Some(at) = cluster.get(&to) else {
            missed.push((to, "is not in --cluster".into()));
            continue;
        };
        match ask(to, at, &request).await {
            Ok(Response::Changed(_)) => {}
            Ok(other) => return Err(format!("node {} refuses: {}", to.0, reason(&other))),
            Err(error) => missed.push((to, format!("at {at} does not answer: {error}"))),
        }
    }
    Ok(missed)
}

fn report_missed(missed: &[(NodeId, String)], new: NodeId) {
    for (node, why) in missed {
        print_line(&format!(
            "node {} {why}; it does not know the address: restart it with --join and node {} in --peers",
            node.0, new.0
        ));
    }
}

/// Deletes the stored address of a former member. A node that misses this only dials it in vain.
async fn forget(cluster: &Addresses, node: NodeId) {
    let request = Request::Forget(node);
    let others = cluster.iter().filter(|(to, _)| **to != node);
    futures::future::join_all(others.map(|(to, at)| ask(*to, at, &request))).await;
}

async fn ask(node: NodeId, address: &str, request: &Request) -> std::io::Result<Response> {
    let mut admin = Admin::connect(node, address).await?;
    admin.ask(request, TIMEOUT).await
}

/// Sends the request to the nodes in order until the leader has answered.
async fn change(cluster: &Addresses, request: &Request) -> Result<(), String> {
    let mut said = String::from("no node answers");
    let mut hint = None;
    for _ in 0..2 {
        for (node, address) in cluster {
            if hint.is_some_and(|leader| leader != *node) {
                continue;
            }
            match ask(*node, address, request).await {
                Ok(Response::Changed(_)) => return Ok(()),
                Ok(Response::Refused(Some(leader), why)) if leader != *node => {
                    (hint, said) = (Some(leader), why);
                }
                Ok(other) => return Err(reason(&other)),
                Err(error) => said = format!("node {} does not answer: {error}", node.0),
            }
        }
    }
    Err(said)
}
