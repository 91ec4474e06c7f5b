//! The list of servers in `/zookeeper/config`, and the requests that change it.
//!
//! A request changes only the list. The leader then makes the members follow, and the server of the
//! client answers once its own log shows that they have.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod::core::Instant;
use synod::{NodeId, Server};
use synod_zookeeper::wire::ErrorCode;
use synod_zookeeper::{MemberList, Reconfig};

use crate::config::{Config, Member};
use crate::last_list;
use crate::list::{List, MAX_SERVERS, broken, groups, items, lines, name, parse, participants};
use crate::members::{INTERVAL, Survey};
use crate::shared::Shared;

/// The time in which a server that has just been started or listed calls its peers. A request waits
/// this long for it.
const GRACE: Duration = Duration::from_secs(2);

/// The code for the client, and the reason for the log.
struct Refusal(ErrorCode, String);

/// Decides and answers the requests of this server's clients.
pub(crate) async fn answer_requests(shared: &Shared, server: &Server) -> ! {
    let config = &shared.config;
    let mut arrivals = BTreeMap::new();
    let mut accepted = Vec::<(Reconfig, String)>::new();
    let mut saved = None;
    let mut version = 0;
    let mut listed_at = Instant::START;
    loop {
        shared.sleep(INTERVAL).await;
        let requests = shared.inspect(|machine| machine.reconfig_requests());
        let Some(survey) = Survey::take(shared, server).await else {
            continue;
        };
        // A server that does not serve may still be applying earlier lists.
        if shared.is_serving() && saved.as_ref() != Some(&survey.list) {
            let is_start = saved.replace(survey.list.clone()).is_none();
            // At a start, other addresses alone are not news: the file may name tunnels.
            let role = |(id, it): (&NodeId, &Member)| (*id, it.is_observer, it.group, it.weight);
            let in_file = config.members.iter().map(role);
            let is_new = !is_start || in_file.ne(survey.list.iter().map(role));
            // A removal is written at the shutdown, or a probe might promote the leaving server.
            if is_new && (is_start || survey.list.contains_key(&config.id)) {
                last_list::store_dynamic(config.clone(), survey.list.clone()).await;
            }
        }

        let now = shared.now();
        if survey.stored.version != version {
            version = survey.stored.version;
            listed_at = now;
        }
        let age = now.since(listed_at);
        // A joiner that never catches up must not keep the operator from removing it.
        let is_busy = survey.is_changing() && age < config.tick * config.init_limit;
        let mut expected = Vec::from_iter(survey.list.clone());
        let earlier = std::mem::take(&mut arrivals);
        for request in requests {
            let id = request.connection;
            let arrived = earlier.get(&id).copied().unwrap_or(now);
            match decide(config, &request, &survey, is_busy) {
                Ok(list) => {
                    let lines = lines(&list);
                    shared.input(|it, now| it.accept_reconfig(id, &lines, survey.ensemble, now));
                    // An earlier request of the connection may have failed in the machine.
                    accepted.retain(|(it, _)| it.connection != id);
                    accepted.extend(request.is_permitted.then_some((request, lines)));
                }
                Err(Refusal(ErrorCode::NewConfigNoQuorum | ErrorCode::ReconfigInProgress, _))
                    if request.is_permitted && now.since(arrived) < GRACE =>
                {
                    expected.extend(next_list(config, &request).unwrap_or_default());
                    arrivals.insert(id, arrived);
                }
                Err(Refusal(code, why)) => {
                    if request.is_permitted {
                        tracing::warn!("refuses a reconfig, because {why}");
                    }
                    shared.input(|machine, now| machine.refuse_reconfig(id, code, now));
                }
            }
        }
        expect_calls(config, server, &expected);
        // A server that does not serve may need each address that it knows to find its ensemble.
        if shared.is_serving() {
            forget_removed(config, server, &expected);
        }
        if (survey.has_all_voters() || age >= GRACE) && survey.has_settled(shared, server).await {
            reply(shared, &survey.stored, &mut accepted);
        }
    }
}

/// Answers the `accepted` requests that have asked for the list which the members follow. A client
/// whose list was replaced loses its connection, or it might stop a server that still votes.
fn reply(shared: &Shared, followed: &MemberList, accepted: &mut Vec<(Reconfig, String)>) {
    for (request, lines) in accepted.extract_if(.., |(it, _)| it.list.version < followed.version) {
        if lines != followed.lines {
            tracing::warn!(
                "another list has replaced that of a reconfig: the list of a further reconfig, \
                 or zoo.cfg of a leader without reconfigEnabled"
            );
            shared.disconnect(request.connection);
        }
    }
    shared.input(|machine, now| machine.members_followed(followed.version, now));
}

/// Lets the node link to the servers whose hosts `zoo.cfg` lacks. Such a server may know its own
/// host only as `0.0.0.0`.
pub(crate) fn expect_calls(config: &Config, server: &Server, servers: &[(NodeId, Member)]) {
    config.security.list_hosts(servers.iter().map(|(_, it)| it));
    for (id, member) in servers {
        let in_file = config.members.get(id);
        if in_file.is_none_or(|it| it.peer.is_wildcard() && *id != config.id) {
            let listed = server.list_peer(&name(*id), &member.peer.to_string());
            debug_assert!(listed.is_ok(), "the parser has checked the address");
        }
    }
}

/// Stops the node from dialling the servers that only an earlier list or a refused request has named.
fn forget_removed(config: &Config, server: &Server, expected: &[(NodeId, Member)]) {
    let ids = expected
        .iter()
        .map(|(id, _)| id)
        .chain(config.members.keys());
    let mut needed = BTreeSet::from_iter(ids.copied().map(name));
    // A server leaves the list before it leaves the members, and needs its links until then.
    needed.extend(server.roster().into_iter().filter_map(|node| node.name));
    server.retain_listed_peers(|name| needed.contains(name));
}

/// Makes ZooKeeper's checks in its order, and returns the new list.
fn decide(
    config: &Config,
    request: &Reconfig,
    survey: &Survey,
    is_busy: bool,
) -> Result<List, Refusal> {
    if config.members.is_empty() {
        let why = "the server is standalone";
        return Err(Refusal(ErrorCode::Unimplemented, why.into()));
    }
    if is_busy {
        let why = "the members have not followed the previous one yet";
        return Err(Refusal(ErrorCode::ReconfigInProgress, why.into()));
    }
    let list = next_list(config, request).map_err(|why| Refusal(ErrorCode::BadArguments, why))?;
    let is_silent = |id: &NodeId| !survey.is_running_at(*id, &list[id].peer, config);
    let silent = Vec::from_iter(participants(&list).filter(is_silent));
    if !groups::is_quorum(&list, |id| !silent.contains(id)) {
        let names = Vec::from_iter(silent.into_iter().map(name)).join(", ");
        let why = format!("a quorum must run on its listed hosts, and these do not: {names}");
        return Err(Refusal(ErrorCode::NewConfigNoQuorum, why));
    }
    Ok(list)
}

/// Returns the list that a request asks for, or the rule that it breaks.
fn next_list(config: &Config, request: &Reconfig) -> Result<List, String> {
    let earlier = parse(&request.list.lines).unwrap_or_default();
    let mut list = parse(&request.members)?;
    if request.members.is_empty() {
        if groups::are_in(&earlier) || items(&request.joining).any(groups::is_key) {
            return Err("a list with groups changes only as a whole, by -members or -file".into());
        }
        list.clone_from(&earlier);
        for id in items(&request.leaving) {
            let number = id.parse().map_err(|_| broken(id, "must be a myid"))?;
            list.remove(&NodeId(number));
        }
        for (id, member) in parse(&request.joining)? {
            if member.client.is_none() && member.secure.is_none() {
                return Err(broken(&name(id), "must end in ;[HOST:]PORT for clients"));
            }
            list.insert(id, member);
        }
    }
    for (id, member) in list.iter().filter(|(id, it)| earlier.get(id) != Some(it)) {
        let is_shared = list.values().filter(|it| it.peer == member.peer).count() > 1;
        if member.lacks_host() || is_shared && !member.peer.is_wildcard() {
            let rule = "must have an address of its own, which the other servers can reach";
            return Err(broken(&name(*id), rule));
        }
    }
    let least = if config.allows_standalone { 2 } else { 1 };
    if participants(&list).count() < least || list.len() > MAX_SERVERS {
        return Err(format!(
            "a list has at most {MAX_SERVERS} servers, and needs two participants, or one and \
             standaloneEnabled=false"
        ));
    }
    Ok(list)
}
