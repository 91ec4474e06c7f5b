//! Raft in a transcript: its clients, the claims about it, and its properties (figure 3).

#[allow(unused, reason = "shared with the tests of the crate")]
#[path = "../../../raft/tests/it/cluster.rs"]
mod cluster;
mod commands;
#[path = "../../../raft/tests/it/drain.rs"]
mod drain;
#[cfg(test)]
mod tests;
mod words;

use std::collections::BTreeMap;

use synod_core::machine::Ticket;
use synod_core::replicated_log::{LogEvent, LogLimits, LogRecord};
use synod_core::{NodeId, Rejected, Role, Status};
use synod_raft::planted::Bug;
use synod_raft::{ConfigBuilder, Content, Event, Message, Term};
use synod_testkit::cluster::Logs;
use synod_testkit::transcript::{self, Done, Leaders, Names, Play, Row, no_claim, or_nothing};

use self::cluster::{Cluster, RaftLog};
use self::words::Vote;

type Stage = transcript::Stage<RaftPlay>;

const UNANSWERED: &str = "unanswered";

#[derive(Clone, Default)]
pub(crate) struct RaftPlay {
    /// The requests of clients by name: the node that received each, and the answer to the client.
    requests: BTreeMap<String, (NodeId, String)>,
    tickets: BTreeMap<(NodeId, Ticket), String>,
    /// The nodes whose answers to clients are delayed, with the requests and their answers.
    holding: BTreeMap<NodeId, Vec<(String, String)>>,
    leaders: Leaders,
    /// The durable term and vote of each node.
    votes: BTreeMap<NodeId, Vote>,
}

impl Play for RaftPlay {
    type Protocol = Logs<RaftLog>;
    type Bug = Bug;

    const BUGS: &[Bug] = &Bug::ALL;
    const TELLS_EVENTS_FIRST: bool = true;

    fn prepare(words: &[&str], bug: Option<Bug>) -> Result<Stage, String> {
        let mut limits = LogLimits::default();
        let short = words.strip_suffix(&["with", "short", "logs"]);
        if short.is_some() {
            limits.retained_entries = 0;
            limits.snapshot_chunk_bytes = 8;
        }
        let names = short.unwrap_or(words);
        let mut cluster = Cluster::off(1..=names.len() as u64, [], move |builder| {
            let builder = bug.into_iter().fold(builder, ConfigBuilder::danger_plant);
            builder.limits(limits.clone())
        });
        cluster.protocol.may_stop = true;
        Ok(Stage::new(
            Self::default(),
            Names::of_nodes(names)?,
            cluster.0,
        ))
    }

    fn meet(stage: &mut Stage) -> Done {
        let running = stage.cluster.running();
        for &from in &running {
            for &to in running.iter().filter(|to| **to != from) {
                let known = stage.cluster.node(to).status().generation;
                say(
                    stage,
                    from,
                    to,
                    Term::START,
                    Content::WrongStorage { known },
                );
            }
        }
        stage.report()
    }

    fn command(stage: &mut Stage, words: &[&str]) -> Result<bool, String> {
        commands::execute(stage, words)
    }

    fn found(stage: &Stage, id: NodeId, claim: &[&str]) -> Result<String, String> {
        let node = stage.cluster.node(id);
        let status = node.status();
        Ok(match claim[0] {
            "leads" | "follows" | "stands" | "learns" | "is" if !node.up => "down".into(),
            "leads" | "follows" | "stands" | "learns" | "is" => {
                let role = role(&stage.names, &status);
                let rest = role.strip_prefix(claim[0]).unwrap_or(&role);
                rest.trim_start().into()
            }
            "holds" | "hold" => words::row(&node.disk),
            "applied" => or_nothing(node.state().into_iter().map(|(_, command)| command)),
            "committed" => status.committed.0.to_string(),
            "voters" => stage.names.list(&status.voters),
            "learners" => stage.names.list(&status.learners),
            "snapshot" => status.snapshot.0.to_string(),
            "term" => status.term.to_string(),
            other => return Err(no_claim(other)),
        })
    }

    fn view(stage: &Stage, id: NodeId) -> Row {
        let node = stage.cluster.node(id);
        Row::of_log(stage.names.of(id), node, "term", |_, stamp, entry| {
            format!("{}{}", stamp.number, words::payload(entry)).replacen(':', " ", 1)
        })
    }

    fn message(_: &Stage, message: &Message) -> String {
        words::message(message)
    }

    fn header(message: &Message) -> String {
        format!(", term {}", message.term.0)
    }

    fn record(stage: &mut Stage, id: NodeId, record: &LogRecord) -> Result<Option<String>, String> {
        let told = stage.play.votes.entry(id).or_default();
        Ok(words::record(&stage.names, record, told))
    }

    fn pending(stage: &Stage, id: NodeId, records: &[LogRecord]) -> Vec<String> {
        let mut told = stage.play.votes.get(&id).copied().unwrap_or_default();
        let parts = records
            .iter()
            .map(|it| words::record(&stage.names, it, &mut told));
        parts.flatten().collect()
    }

    fn event(stage: &mut Stage, id: NodeId, event: Event) -> Done {
        let text = match event {
            LogEvent::Role(change) if change.role == Role::Candidate => return Ok(()),
            LogEvent::Role(change) => {
                if change.role == Role::Leader {
                    stage
                        .play
                        .leaders
                        .begin(id, change.term, &stage.names, &stage.cluster)?;
                }
                let leader = change.leader.filter(|leader| *leader != id);
                let word = if change.role == Role::Removed {
                    "by"
                } else {
                    "of"
                };
                let of = leader.map_or(String::new(), |it| {
                    format!(" {word} {}", stage.names.of(it))
                });
                format!(
                    "{}{of} in term {} ({})",
                    change.role, change.term, change.why
                )
            }
            LogEvent::Committed(committed) => {
                // The number of outputs in which a node delivers entries is irrelevant here.
                let start = format!("{}: committed", stage.names.of(id));
                let earlier = stage.told.pop_if(|last| last.starts_with(&start));
                let entries = words::entries(&committed.entries);
                stage
                    .told
                    .push(format!("{} {entries}", earlier.unwrap_or(start)));
                for (index, _, _, ticket) in committed.iter() {
                    if let Some(ticket) = ticket {
                        resolve(stage, id, ticket, format!("done at {}", index.0))?;
                    }
                }
                return Ok(());
            }
            LogEvent::Read { ticket, index } => {
                return resolve(stage, id, ticket, format!("answered at {}", index.0));
            }
            LogEvent::Refused(ticket, why) => {
                return resolve(stage, id, ticket, format!("refused ({why})"));
            }
            LogEvent::Displaced(ticket) => return resolve(stage, id, ticket, "displaced".into()),
            LogEvent::Unknown(ticket) => return resolve(stage, id, ticket, "unknown".into()),
            LogEvent::Restore(meta) => {
                let through = meta.index().0;
                format!("its state machine restarts from the snapshot through {through}")
            }
            LogEvent::Stopped(stop) => format!("stopped: {}", stop.rule),
            LogEvent::Detail(detail) => words::detail(&stage.names, detail),
        };
        stage.tell(id, &format!(": {text}"));
        Ok(())
    }

    /// The clients of a node that is down receive no answer.
    fn crashed(stage: &mut Stage, id: NodeId) -> Done {
        stage.play.holding.remove(&id);
        stage.play.tickets.retain(|(at, _), _| *at != id);
        for (request, (at, fate)) in stage.play.requests.clone() {
            if at == id && fate == UNANSWERED {
                answer(stage, &request, "unknown".into())?;
            }
        }
        Ok(())
    }

    fn restarted(stage: &mut Stage, _: NodeId) -> Done {
        Self::meet(stage)
    }

    /// Checks Log Matching on all disks.
    fn law(stage: &Stage) -> Done {
        for one in stage.cluster.nodes.values() {
            for other in stage.cluster.nodes.values().filter(|it| it.id > one.id) {
                let mut difference = None;
                for (index, stamp, entry) in one.disk.iter() {
                    let Some(its) = other.disk.get(index) else {
                        continue;
                    };
                    if its != (stamp, entry) {
                        difference.get_or_insert(index);
                    }
                    if let Some(difference) = difference.filter(|_| its.0 == stamp) {
                        let both = stage.names.list(&[one.id, other.id]);
                        return Err(format!(
                            "Log Matching: {both} agree at {index} and differ at {difference}"
                        ));
                    }
                }
            }
        }
        Ok(())
    }
}

/// Gives a node a message that no node has sent.
fn say(stage: &mut Stage, from: NodeId, to: NodeId, term: Term, body: Content) {
    let message = Message {
        storage: stage.cluster.node(from).status().generation,
        term,
        body,
    };
    stage.cluster.forge(from, to, message);
}

/// Records the request of a client, with the immediate reply of its node.
fn asked(stage: &mut Stage, request: &str, at: NodeId, reply: Result<Ticket, Rejected>) -> Done {
    let requests = &mut stage.play.requests;
    let again = requests.insert(request.into(), (at, UNANSWERED.into()));
    if again.is_some() || stage.names.node(request).is_ok() {
        return Err(format!("{request} is a name already"));
    }
    match reply {
        Ok(ticket) => drop(stage.play.tickets.insert((at, ticket), request.into())),
        Err(rejected) => answer(stage, request, format!("refused ({})", rejected.refusal))?,
    }
    Ok(())
}

/// Resolves a request and informs the client, unless the answers of the node are delayed.
fn resolve(stage: &mut Stage, id: NodeId, ticket: Ticket, fate: String) -> Done {
    let Some(request) = stage.play.tickets.remove(&(id, ticket)) else {
        let name = stage.names.of(id);
        return Err(format!(
            "{name} resolves {ticket} again or without reason: {fate}"
        ));
    };
    match stage.play.holding.get_mut(&id) {
        Some(held) => held.push((request, fate)),
        None => answer(stage, &request, fate)?,
    }
    Ok(())
}

/// Informs a client of the result of its request. Each request has exactly one result.
fn answer(stage: &mut Stage, request: &str, fate: String) -> Done {
    let (_, known) = stage.play.requests.get_mut(request).unwrap();
    if known != UNANSWERED {
        return Err(format!("{request} was {known}, and now is {fate}"));
    }
    stage.told.push(format!("client of {request}: {fate}"));
    *known = fate;
    Ok(())
}

fn role(names: &Names, status: &Status) -> String {
    let leader = names.list(status.leader.as_slice());
    match status.role {
        Role::Leader => format!("leads term {}", status.term),
        Role::Follower => format!("follows {leader} in term {}", status.term),
        Role::Candidate => format!("stands in term {}", status.term),
        Role::Learner => format!("learns from {leader} in term {}", status.term),
        other => format!("is {other}"),
    }
}
