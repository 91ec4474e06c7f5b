//! Multi-Paxos in a transcript.

#[allow(unused, reason = "shared with the tests of the crate")]
#[path = "../../../../paxos/tests/it/log/cluster.rs"]
pub(super) mod cluster;

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use synod_core::machine::StorageId;
use synod_core::replicated_log::{Entries, Entry, EntryKind, LogEvent, LogRecord};
use synod_core::replication::Round;
use synod_core::{Decode, LogIndex, NodeId, ReadLevel, ReplicatedLog, Role};
use synod_paxos::Ballot;
use synod_paxos::log::planted::Bug;
use synod_paxos::log::{ConfigBuilder, Content, Epoch, Event, Message, PaxosEvent};
use synod_testkit::cluster::Logs;
use synod_testkit::transcript::{self, Done, Names, Play, Row, no_claim, number, or_nothing};

use self::cluster::{Cluster, PaxosLog, b};
use super::votes::{self, Votes};

type Stage = transcript::Stage<LogPlay>;

#[derive(Clone, Default)]
pub(crate) struct LogPlay {
    slots: BTreeMap<LogIndex, Votes<Entry>>,
}

impl Play for LogPlay {
    type Protocol = Logs<PaxosLog>;
    type Bug = Bug;

    const BUGS: &[Bug] = &Bug::ALL;

    fn prepare(names: &[&str], bug: Option<Bug>) -> Result<Stage, String> {
        let mut cluster = Cluster::off(1..=names.len() as u64, [], move |builder| {
            bug.into_iter().fold(builder, ConfigBuilder::danger_plant)
        });
        cluster.protocol.seed = Rc::new(|id, _| id.0);
        cluster.protocol.may_stop = true;
        Ok(Stage::new(
            Self::default(),
            Names::of_nodes(names)?,
            cluster.0,
        ))
    }

    fn command(stage: &mut Stage, words: &[&str]) -> Result<bool, String> {
        match *words {
            ["propose", what, "at", node] => propose(stage, what, stage.running(node)?)?,
            ["read", "at", node] => {
                let id = stage.running(node)?;
                let level = ReadLevel::Linearizable;
                let reply = stage.cluster.input(id, |log, now| log.read(now, level));
                reply.map_err(|error| error.to_string())?;
            }
            ["stand", node] => stand(stage, stage.running(node)?)?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn found(stage: &Stage, id: NodeId, claim: &[&str]) -> Result<String, String> {
        let node = stage.cluster.node(id);
        let status = node.status();
        let name = |ballot| votes::ballot(&stage.names, ballot);
        Ok(match claim {
            ["chosen", ..] => status.committed.0.to_string(),
            ["applied", ..] => node.application.last.0.to_string(),
            ["voted", slot, ..] => {
                let vote = node.disk.get(LogIndex(number(slot)?));
                let vote =
                    vote.map(|(stamp, it)| format!("{} in {}", text(it), name(stamp.into())));
                format!("{slot} {}", or_nothing(vote))
            }
            ["promised", ..] => {
                let promised = node.disk.state().and_then(promised_in);
                name(promised.map_or(Ballot::START, |(ballot, _)| ballot))
            }
            ["is", ..] => match (status.role, status.leader) {
                (Role::Leader, _) => "leading".into(),
                (Role::Candidate, _) => "standing".into(),
                (Role::Follower, None) => "following".into(),
                (Role::Follower, Some(leader)) => format!("following {}", stage.names.of(leader)),
                (other, _) => return Err(format!("it is {other:?}")),
            },
            _ => return Err(no_claim(claim[0])),
        })
    }

    fn is_background(message: &Message) -> bool {
        matches!(
            message.body,
            Content::HeartbeatRequest { .. } | Content::HeartbeatReply { .. }
        )
    }

    fn view(stage: &Stage, id: NodeId) -> Row {
        let node = stage.cluster.node(id);
        Row::of_log(stage.names.of(id), node, "round", |_, stamp, entry| {
            votes::ballot(&stage.names, stamp.into()) + " " + &text(entry)
        })
    }

    fn message(stage: &Stage, message: &Message) -> String {
        let names = &stage.names;
        let ballot = votes::ballot(names, message.ballot);
        match &message.body {
            body if body.to_introduction().is_some() => "introduction".into(),
            Content::Prepare { after } => format!("prepare {ballot} behind {}", after.0),
            Content::Promise(page) => format!("promise {ballot}, {}", runs(names, &page.runs)),
            Content::Nack => format!("refused in favour of {ballot}"),
            Content::Accept(accept) if accept.entries.is_empty() => {
                format!("heartbeat {ballot}, chosen {}", accept.chosen.0)
            }
            Content::Accept(accept) => {
                let (run, chosen) = (entries(&accept.entries), accept.chosen.0);
                format!("accept {run} in {ballot}, chosen {chosen}")
            }
            Content::Accepted { held, .. } => {
                let beyond = held.beyond().iter();
                let beyond = beyond.map(|(first, last)| format!(" and {}..{}", first.0, last.0));
                let beyond = beyond.collect::<String>();
                format!("accepted in {ballot} through {}{beyond}", held.through().0)
            }
            Content::Fetch { after, votes, .. } => {
                let what = if *votes { "votes" } else { "chosen" };
                format!("fetch {what} behind {}", after.0)
            }
            Content::Fetched(page) => {
                format!("page of {}, {}", page.after.0, runs(names, &page.runs))
            }
            Content::Propose { commands, .. } => {
                let texts = commands
                    .iter()
                    .map(|it| String::from_utf8_lossy(it).into_owned());
                format!("propose {}", texts.collect::<Vec<_>>().join(" "))
            }
            Content::ProposeReply { outcome, .. } => format!("proposed {outcome:?}"),
            Content::ReadIndex { .. } => "read".into(),
            Content::ReadIndexReply { index, .. } => format!("read-at {index:?}"),
            Content::TakeOver => "take-over".into(),
            Content::HeartbeatRequest { .. } => "ask".into(),
            Content::HeartbeatReply { .. } => "beat".into(),
            Content::Snapshot(_) => "piece".into(),
            Content::WrongStorage { .. } => "stranger".into(),
            // No scenario of the log has these: fast rounds, reads without a leader, leases.
            Content::Offer(_)
            | Content::FastVotes(_)
            | Content::QuorumRead { .. }
            | Content::QuorumReadReply { .. }
            | Content::Fill { .. }
            | Content::LeaseRequest { .. }
            | Content::LeaseGranted { .. } => format!("{:?}", message.body),
        }
    }

    fn record(stage: &mut Stage, id: NodeId, record: &LogRecord) -> Result<Option<String>, String> {
        Ok(match record {
            LogRecord::State(state) => promised_in(state).map(|(promised, chosen)| {
                let promised = votes::ballot(&stage.names, promised);
                format!("promise {promised}, chosen {}", chosen.0)
            }),
            LogRecord::Put(run) => {
                for (slot, entry) in run.iter() {
                    let votes = stage.play.slots.entry(slot).or_default();
                    votes.add(id, run.stamp().into(), entry)?;
                }
                Some(format!("vote {}", runs(&stage.names, [run])))
            }
            other => Some(format!("{other:?}")),
        })
    }

    fn event(stage: &mut Stage, id: NodeId, event: Event) -> Done {
        let text = match event {
            LogEvent::Committed(committed) => {
                for (slot, entry) in committed.entries.iter() {
                    let votes = stage.play.slots.entry(slot).or_default();
                    if !votes.chosen(stage.cluster.nodes.len()).contains(&entry) {
                        return Err(format!("{slot} is delivered and not chosen: {entry:?}"));
                    }
                }
                let client = committed.ticket.map_or("", |_| ", its clients learn it");
                format!("applies {}{client}", entries(&committed.entries))
            }
            LogEvent::Read { index, .. } => format!("answers a read at {}", index.0),
            LogEvent::Displaced(_) => "tells a client that it was displaced".into(),
            LogEvent::Unknown(_) => "tells a client that nobody knows".into(),
            LogEvent::Refused(_, why) => format!("refuses a client: {why:?}"),
            LogEvent::Role(change) => match (change.role, change.leader) {
                (Role::Leader, _) => format!("leads: {}", change.why),
                (Role::Candidate, _) => format!("stands: {}", change.why),
                (_, Some(leader)) => format!("follows {}: {}", stage.names.of(leader), change.why),
                (_, None) => format!("follows nobody: {}", change.why),
            },
            LogEvent::Detail(PaxosEvent::Recovered {
                ballot,
                through,
                blanks,
            }) => format!(
                "begins {} with slots through {}, {blanks} of them blanks",
                votes::ballot(&stage.names, ballot),
                through.0
            ),
            LogEvent::Detail(PaxosEvent::Fetching { after, from }) => {
                format!(
                    "lacks what is behind {}, which {} has",
                    after.0,
                    stage.names.of(from)
                )
            }
            LogEvent::Detail(_) => return Ok(()),
            LogEvent::Restore(_) => "starts from a snapshot".into(),
            LogEvent::Stopped(stop) => format!("stops: {stop}"),
        };
        stage.tell(id, &format!(" {text}"));
        Ok(())
    }

    fn law(stage: &Stage) -> Done {
        for (slot, votes) in &stage.play.slots {
            let chosen = votes.chosen(stage.cluster.nodes.len());
            if chosen.iter().any(|entry| *entry != chosen[0]) {
                return Err(format!("two values are chosen at {slot}: {chosen:?}"));
            }
        }
        Ok(())
    }
}

fn text(entry: &Entry) -> String {
    match entry.kind {
        EntryKind::Blank => "blank".into(),
        EntryKind::Command | EntryKind::Named => {
            String::from_utf8_lossy(&entry.payload).into_owned()
        }
        EntryKind::Config => "a configuration".into(),
    }
}

/// Returns entries as `135=x 136=blank`. Of more than six entries, it shows only the first and the
/// last one.
fn entries(run: &Entries) -> String {
    if run.len() > 6 {
        return format!("{}..{}", run.first().0, run.last().0);
    }
    let each = run
        .iter()
        .map(|(slot, entry)| format!("{}={}", slot.0, text(entry)));
    each.collect::<Vec<_>>().join(" ")
}

fn runs<'a>(names: &Names, runs: impl IntoIterator<Item = &'a Entries>) -> String {
    let run = |run: &Entries| {
        format!(
            "{} in {}",
            entries(run),
            votes::ballot(names, run.stamp().into())
        )
    };
    let runs: Vec<_> = runs.into_iter().map(run).collect();
    if runs.is_empty() {
        "no votes".into()
    } else {
        runs.join(", ")
    }
}

fn promised_in(state: &Bytes) -> Option<(Ballot, LogIndex)> {
    let mut rest = state.slice(2..);
    NodeId::decode(&mut rest).ok()?;
    StorageId::decode(&mut rest).ok()?;
    Some((
        Ballot::decode(&mut rest).ok()?,
        LogIndex::decode(&mut rest).ok()?,
    ))
}

/// Proposes a command, or several numbered ones at once: `1..134`.
fn propose(stage: &mut Stage, what: &str, id: NodeId) -> Done {
    let commands = match what.split_once("..") {
        Some((first, last)) => (number(first)?..=number(last)?)
            .map(|n| format!("c{n}"))
            .collect(),
        None => vec![what.to_owned()],
    };
    stage.cluster.input(id, |log, now| {
        for command in commands {
            log.propose(now, command.into())
                .map_err(|error| error.to_string())?;
        }
        Ok(())
    })
}

/// All other running nodes answer that there is no leader, for as many election rounds as
/// necessary.
fn stand(stage: &mut Stage, id: NodeId) -> Done {
    let before = stage.cluster.node(id).status().term;
    for _ in 0..12 {
        stage.cluster.now = stage.cluster.now.max(stage.deadline(id)?);
        // The present round is not known here, so the node gets answers for several rounds. A
        // leader gets no answers until it has stepped down.
        let leads = stage.cluster.node(id).status().role == Role::Leader;
        let rounds = if leads { 0 } else { 64 };
        for peer in stage.cluster.running().into_iter().filter(|it| *it != id) {
            let storage = stage.cluster.node(peer).status().generation;
            for round in (0..rounds).map(Round) {
                stage
                    .cluster
                    .forge(peer, id, nobody_leads(peer, storage, round));
            }
        }
        stage.tick(id, stage.cluster.now)?;
        if stage.cluster.node(id).status().term > before {
            return Ok(());
        }
    }
    Err(format!("{} does not stand", stage.names.of(id)))
}

const fn nobody_leads(from: NodeId, storage: StorageId, round: Round) -> Message {
    Message {
        storage,
        ballot: Ballot::START,
        epoch: Epoch(0),
        body: Content::HeartbeatReply {
            round,
            stands: b(0, from.0),
            // A ballot of another node, whose messages do not arrive.
            follows: b(1 << 40, from.0),
            content: false,
            priority: 0,
        },
    }
}
