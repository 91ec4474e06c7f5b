//! The commands that show and change the members and the leader.

use std::time::Duration;

use synod::{Admin, AdminError, NodeId, NodeStatus, Uninformed};

use crate::args::Members;
use crate::connection::Target;
use crate::errors::{self, Failure};
use crate::output::print_line;
use crate::poll;

/// Shows or changes the members of the cluster.
pub(crate) async fn run(
    target: &Target,
    action: Option<Members>,
    within: Duration,
) -> Result<(), Failure> {
    let admin = target.admin.with_timeout(within);
    match action.unwrap_or(Members::List) {
        Members::Unknown(words) => Err(Failure::Usage(format!(
            "members takes: list, add-learner, remove-learner, replace, promote or demote; not `{}`",
            words[0]
        ))),
        Members::Replace { old, new } if old == new.0 => Err(Failure::Usage(format!(
            "the new node needs another id than {}",
            old.0
        ))),
        action => Ok(perform(&admin, action).await.map_err(errors::admin)?),
    }
}

/// Makes `to` the leader.
pub(crate) async fn transfer(
    target: &Target,
    &NodeId(to): &NodeId,
    within: Duration,
) -> Result<(), String> {
    let admin = target.admin.with_timeout(within);
    admin.transfer(to).await.map_err(errors::admin)?;
    print_line(&format!("node {to} leads now"));
    Ok(())
}

async fn perform(admin: &Admin, action: Members) -> Result<(), AdminError> {
    match action {
        Members::List | Members::Unknown(_) => {
            list(&admin.with_timeout(poll::TIMEOUT).members().await?)
        }
        Members::AddLearner {
            node: (NodeId(id), address),
        } => {
            let uninformed = admin.add_learner(id, &address).await?;
            print_line(&format!("node {id} is a learner now, at {address}"));
            warn(uninformed, id);
        }
        Members::RemoveLearner { node } => {
            // A mistyped id must not look like a success.
            let status = admin.leader().await?;
            if !status.learners.contains(&node) {
                let (node, why) = (status.node, format!("{node} is not a learner"));
                return Err(AdminError::Refused { node, why });
            }
            admin.remove_learner(node.0).await?;
            print_line(&format!("node {} is no member any more", node.0));
        }
        Members::Replace {
            old: NodeId(old),
            new: (NodeId(new), address),
        } => {
            warn(admin.replace(old, new, &address).await?, new);
            print_line(&format!("node {new} votes, and node {old} is not a member"));
            print_line(&format!(
                "stop node {old}, and give the client address of node {new} to all clients"
            ));
        }
        Members::Promote { node: NodeId(id) } => {
            admin.promote(id).await?;
            print_line(&format!("node {id} votes now"));
        }
        Members::Demote { node: NodeId(id) } => {
            admin.demote(id).await?;
            print_line(&format!("node {id} is a learner now"));
        }
    }
    Ok(())
}

fn list(view: &NodeStatus) {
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
}

fn warn(uninformed: Uninformed, new: u64) {
    for (NodeId(id), error) in uninformed {
        print_line(&format!(
            "node {id} does not know the address ({}): restart it with --join and node {new} in --peers",
            errors::admin(error)
        ));
    }
}
