//! The commands that only Raft's transcripts have.

use synod_core::machine::Envelope;
use synod_core::replicated_log::{Entries, Entry, MemoryLog};
use synod_core::{Change, LogIndex, NodeId, ReadLevel, ReplicatedLog, Role, SessionToken};
use synod_raft::{Append, Content, Message, RaftEvent, Round, Term};
use synod_testkit::transcript::{Done, Play, number};

use super::cluster::ms;
use super::{RaftPlay, Stage, answer, asked, say, words};

/// Executes a command. Returns `false` if it is not one of these.
pub(super) fn execute(stage: &mut Stage, words: &[&str]) -> Result<bool, String> {
    match *words {
        ["expect", request, ref fate @ ..] if stage.play.requests.contains_key(request) => {
            let (_, known) = &stage.play.requests[request];
            let wanted = fate.join(" ");
            // A claim may omit the reason of a refusal.
            if wanted != *known && known.split(" (").next() != Some(&wanted) {
                return Err(format!("{request}: expected {wanted}, found {known}"));
            }
        }
        ["show"] => show(stage, &stage.cluster.ids()),
        ["show", ref names @ ..] => show(stage, &stage.names.nodes(names)?),

        ["log", name, ref cells @ ..] => give_log(stage, name, cells)?,
        ["join", name] => {
            if stage.names.node(name).is_ok() {
                return Err(format!("{name} is a node already"));
            }
            stage.cluster.start(stage.names.add(name), MemoryLog::new());
            RaftPlay::meet(stage)?;
        }
        ["snapshot", name, "through", index] => {
            let index = LogIndex(number(index)?);
            let node = stage.cluster.node_mut(stage.running(name)?);
            if index > node.status().committed {
                return Err(format!("{name} has not committed entry {}", index.0));
            }
            node.snapshot(index, node.state_through(index).as_bytes());
            let id = node.id;
            // Like every input, the snapshot is followed by the outputs of the node.
            stage.cluster.input(id, |_, _| {});
        }

        ["timeout", name] => time_out(stage, name)?,
        ["elect", name, "with", ref voters @ ..] => elect(stage, name, voters)?,
        ["heartbeat", name] => {
            let id = stage.running(name)?;
            if !leads(stage, id) {
                return Err(format!("{name} does not lead"));
            }
            stage.tick(id, stage.cluster.now + ms(50))?;
        }

        ["propose", command, "at", name] => {
            let id = stage.running(name)?;
            let payload = command.to_owned().into();
            let reply = stage
                .cluster
                .input(id, |raft, now| raft.propose(now, payload));
            asked(stage, command, id, reply)?;
        }
        ["read", request, "at", name, ref level @ ..] => {
            let id = stage.running(name)?;
            let level = match level {
                [] => ReadLevel::Linearizable,
                ["by", "lease"] => ReadLevel::Lease,
                ["stale"] => ReadLevel::Stale,
                ["from", index] => ReadLevel::Session(SessionToken(LogIndex(number(index)?))),
                _ => return Err(format!("no such level: {}", level.join(" "))),
            };
            let reply = stage.cluster.input(id, |raft, now| raft.read(now, level));
            asked(stage, request, id, reply)?;
        }
        [
            request,
            verb @ ("adds" | "removes"),
            "learner",
            learner,
            "at",
            name,
        ] => {
            let id = stage.running(name)?;
            let change = match verb {
                "adds" => Change::AddLearner(stage.names.node(learner)?),
                _ => Change::RemoveLearner(stage.names.node(learner)?),
            };
            let reply = stage
                .cluster
                .input(id, |raft, now| raft.reconfigure(now, change));
            asked(stage, request, id, reply)?;
        }
        [
            request,
            "transfers",
            "the",
            "leadership",
            "of",
            name,
            "to",
            to,
        ] => {
            let id = stage.running(name)?;
            let to = stage.names.node(to)?;
            if let Err(rejected) = stage.cluster.input(id, |raft, now| raft.transfer(now, to)) {
                asked(stage, request, id, Err(rejected))?;
            }
        }
        ["hold", "answers", "of", name] => {
            stage.play.holding.insert(stage.running(name)?, Vec::new());
        }
        ["answer", "for", name] => {
            let held = stage.play.holding.remove(&stage.running(name)?);
            let held = held.ok_or_else(|| format!("{name} holds no answers back"))?;
            for (request, fate) in held {
                answer(stage, &request, fate)?;
            }
        }
        _ => return Ok(false),
    }
    Ok(true)
}

fn show(stage: &mut Stage, ids: &[NodeId]) {
    let all = stage.cluster.ids().into_iter();
    let width = all.map(|id| stage.names.of(id).len()).max().unwrap_or(0);
    for &id in ids {
        let node = stage.cluster.node(id);
        let status = node.status();
        let role = status.role.to_string();
        stage.told.push(format!(
            "{:width$} | {:9} | term {} | commit {} | {}",
            stage.names.of(id),
            if node.up { &role } else { "down" },
            status.term,
            status.committed.0,
            words::row(&node.disk)
        ));
    }
}

/// Writes a log to a node's disk, and starts the node from it. The entries arrive as messages from
/// the leaders of their terms.
fn give_log(stage: &mut Stage, name: &str, words: &[&str]) -> Done {
    let id = stage.running(name)?;
    let (cells, last_term) = match words {
        [cells @ .., "in", "term", term] => (cells, Some(Term(number(term)?))),
        cells => (cells, None),
    };
    let mut runs = Vec::new();
    for (index, cell) in (1..).map(LogIndex).zip(cells) {
        let (term, entry) = match cell.split_once(':') {
            Some((term, payload)) => (term, Entry::command(payload.to_owned().into())),
            None => (*cell, Entry::blank()),
        };
        runs.push(Entries::new(index, Term(number(term)?).stamp(), [entry]));
    }
    let end = LogIndex(cells.len() as u64).next();
    runs.extend(last_term.map(|term| Entries::empty(end, term.stamp())));

    let from = stage.cluster.ids().into_iter().find(|other| *other != id);
    let from = from.ok_or("a log must come from another node")?;
    let mut before = Term::START;
    for entries in runs {
        let term = Term(entries.stamp().number);
        let append = Append {
            before: std::mem::replace(&mut before, term),
            entries,
            commit: LogIndex::START,
            round: Round(0),
        };
        say(stage, from, id, term, Content::AppendEntries(append));
    }
    stage.crash(name, 0)?;
    stage.restart(name)?;
    stage.cluster.network.clear();
    stage.told.clear();
    let row = words::row(&stage.cluster.node(id).disk);
    if row != cells.join(" ") {
        return Err(format!("{name} holds {row}"));
    }
    Ok(())
}

/// Advances a node's time until it starts an election.
fn time_out(stage: &mut Stage, name: &str) -> Done {
    let id = stage.running(name)?;
    if !stage.cluster.node(id).status().voters.contains(&id) {
        return Err(format!("{name} is not a voter"));
    }
    let elections = |stage: &Stage| {
        let details = stage.cluster.node(id).details();
        details
            .filter(|it| matches!(it, RaftEvent::Election { .. }))
            .count()
    };
    let before = elections(stage);
    for _ in 0..100 {
        if leads(stage, id) {
            return Err(format!("{name} leads"));
        }
        stage.tick(id, stage.deadline(id)?)?;
        if elections(stage) > before {
            return Ok(());
        }
    }
    Err(format!("{name} does not stand for election"))
}

/// Lets a node time out and win an election with these voters only. No other node receives its
/// requests.
fn elect(stage: &mut Stage, name: &str, voters: &[&str]) -> Done {
    let id = stage.running(name)?;
    let voters = stage.names.nodes(voters)?;
    let is_vote = |it: &Envelope<Message>| {
        let body = &it.message.body;
        matches!(
            body,
            Content::RequestVote { .. } | Content::RequestVoteReply { .. }
        ) && *body != Content::TIMEOUT_NOW
    };
    let takes_part = |one: NodeId, other: NodeId| one == id && voters.contains(&other);
    time_out(stage, name)?;
    stage.settle(|it| is_vote(it) && (takes_part(it.from, it.to) || takes_part(it.to, it.from)))?;
    stage.cluster.take(|it| is_vote(it) && it.from == id);
    if !leads(stage, id) {
        return Err(format!("{name} is not elected"));
    }
    Ok(())
}

fn leads(stage: &Stage, id: NodeId) -> bool {
    stage.cluster.node(id).status().role == Role::Leader
}
