//! The members, the sessions and the nodes of the tree, as JSON.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hyper::StatusCode;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use synod::NodeId;
use synod::core::Status;
use synod_zookeeper::wire::{Acl, ErrorCode, Read, Response};
use synod_zookeeper::{Caller, SessionInfo};

use super::access::{Refusal, hidden_sessions};
use crate::config::{Address, Member};
use crate::list::name;
use crate::shared::Shared;
use crate::words::{self, Summary};

/// The most connections or sessions in an answer.
pub(super) const MAX_ROWS: usize = 10_000;

/// The most children in an answer.
const MAX_CHILDREN: usize = 200;

/// The most bytes of a node's data, and of the names of its children but the first, in an answer.
const MAX_BYTES: usize = 64 << 10;

/// Returns the listed servers as this one sees them, also without a quorum.
pub(super) async fn members(shared: &Shared) -> Value {
    let report = words::report(shared).await;
    let describe = |(id, member): (NodeId, Member)| {
        let state = report.as_ref().and_then(|report| {
            let status = &report.status;
            let node = node_of(shared, id, status)?;
            let peer = status.peers.iter().find(|peer| peer.node == node);
            Some(json!({
                "is_leader": status.leader == Some(node),
                "is_voter": status.voters.contains(&node),
                "is_linked": node == status.node || report.links.contains(&node),
                "lag": peer.map(|peer| status.committed.0.saturating_sub(peer.matched.0)),
            }))
        });
        // JavaScript rounds numbers beyond 53 bits.
        json!({ "id": id.0.to_string(), "line": member.to_string(), "state": state })
    };
    let members = Value::from_iter(shared.members().into_iter().map(describe));
    let zxid = shared.inspect(|machine| machine.state().zxid());
    json!({ "myid": shared.config.id.0.to_string(), "zxid": zxid.to_string(), "members": members })
}

pub(super) async fn zab_state(shared: &Shared) -> Value {
    let mode = Summary::take(shared).await.map(|summary| summary.mode);
    let has_quorum = mode.is_some_and(|mode| mode != "read-only");
    let id = shared.config.id;
    json!({
        "myid": id.0,
        "is_leader": mode == Some("leader"),
        "voting": shared.members().get(&id).is_some_and(|own| !own.is_observer),
        "last_zxid": shared.inspect(|machine| machine.state().zxid()).to_string(),
        "zabstate": if has_quorum { "broadcast" } else { "election" },
    })
}

pub(super) fn leader(shared: &Shared, summary: &Summary) -> Value {
    let status = &summary.report.status;
    let leads = |id| status.leader.is_some() && node_of(shared, id, status) == status.leader;
    let leader = shared.members().into_iter().find(|(id, _)| leads(*id));
    json!({
        "is_leader": summary.mode == "leader",
        "leader_id": leader.as_ref().map(|(id, _)| id.0),
        "leader_ip": leader.and_then(|(_, member)| member.peer.host),
    })
}

pub(super) fn voting_view(shared: &Shared) -> Value {
    let describe = |(id, member): (NodeId, Member)| {
        let election = Address {
            port: member.election_port,
            ..member.peer.clone()
        };
        let fields = json!({
            "server_addresses": [member.peer.to_string()],
            "election_addresses": [election.to_string()],
            "client_address": member.client.map(|address| address.to_string()),
            "learner_type": "participant",
        });
        (id.0.to_string(), fields)
    };
    let members = shared.members().into_iter();
    let voters = members.filter(|(_, member)| !member.is_observer);
    json!({ "current_config": Value::from_iter(voters.map(describe)) })
}

/// Returns the node of the log that has this `myid`. While an emptied disk is replaced there are
/// two, and the voter counts.
fn node_of(shared: &Shared, id: NodeId, status: &Status) -> Option<NodeId> {
    let voters = &status.voters;
    let roster = shared.server.get()?.upgrade()?.roster();
    let nodes = roster.iter().filter(|entry| entry.name == Some(name(id)));
    nodes.map(|it| it.node).max_by_key(|it| voters.contains(it))
}

pub(super) fn first_sessions(shared: &Shared, caller: &Caller) -> Vec<SessionInfo> {
    let hidden = hidden_sessions(shared, caller);
    shared.inspect(|machine| {
        let all = machine.state().sessions();
        let visible = all.filter(|it| !hidden.contains(&it.id));
        visible.take(MAX_ROWS).collect()
    })
}

/// Returns the sessions of all servers. Those of this server have the address of their client.
pub(super) fn sessions(shared: &Shared, caller: &Caller) -> Value {
    let peers: BTreeMap<_, _> = shared.inspect(|machine| {
        let connections = machine.connections();
        connections.map(|it| (it.session, it.peer)).collect()
    });
    let describe = |session: SessionInfo| {
        json!({
            "id": session.id.to_string(),
            "timeout": session.timeout.as_millis(),
            "server": (session.node != SessionInfo::IMPORTED).then(|| session.node.0.to_string()),
            "client": peers.get(&Some(session.id)).map(ToString::to_string),
        })
    };
    let sessions = Vec::from_iter(first_sessions(shared, caller).into_iter().map(describe));
    json!({ "is_cut": sessions.len() == MAX_ROWS, "sessions": sessions })
}

/// Returns the node that the parameter `path` names, with its children from the name `from` on.
pub(super) fn node(shared: &Shared, caller: &Caller, query: &str) -> Result<Value, Refusal> {
    let path = parameter(query, "path").unwrap_or_else(|| "/".into());
    let from = parameter(query, "from").unwrap_or_default();
    let refuse = |code| match code {
        ErrorCode::NoAuth => Refusal(StatusCode::FORBIDDEN, "the ACL does not allow READ".into()),
        _ => Refusal(StatusCode::NOT_FOUND, "the node does not exist".into()),
    };
    let (_, tree) = words::tree(shared);
    let names = tree.children_from(&path, &from, caller).map_err(refuse)?;
    let mut names = names.peekable();
    let mut children = Vec::new();
    let mut bytes = 0;
    while let Some(name) = names.next_if(|_| children.len() < MAX_CHILDREN && bytes < MAX_BYTES) {
        bytes += name.len();
        children.push(name);
    }
    let get_acl = Read::GetAcl { path: path.clone() };
    let get_data = Read::GetData { path, watch: false };
    let answers = (tree.read(&get_acl, caller), tree.read(&get_data, caller));
    let (Ok(Response::GetAcl { acl, .. }), Ok(Response::GetData { data, stat })) = answers else {
        return Err(refuse(ErrorCode::NoAuth));
    };
    let entry = |Acl { permissions, id }: &Acl| json!([id.scheme, id.id, permissions.0]);
    Ok(json!({
        "children": children,
        "next": names.next(),
        "data": data.map(|data| BASE64_STANDARD.encode(&data[..data.len().min(MAX_BYTES)])),
        "acl": Value::from_iter(acl.iter().map(entry)),
        "stat": {
            "czxid": stat.czxid.to_string(),
            "mzxid": stat.mzxid.to_string(),
            "pzxid": stat.pzxid.to_string(),
            "ctime": stat.ctime,
            "mtime": stat.mtime,
            "version": stat.version,
            "cversion": stat.cversion,
            "aversion": stat.aversion,
            "ephemeral_owner": stat.ephemeral_owner.to_string(),
            "data_length": stat.data_length,
            "num_children": stat.num_children,
        },
    }))
}

fn parameter(query: &str, name: &str) -> Option<String> {
    let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    let value = pairs.find(|(key, _)| *key == name)?.1.replace('+', " ");
    Some(percent_decode_str(&value).decode_utf8_lossy().into())
}
