//! ZAB in a transcript: its clients, the claims about it, and its properties (Zab §IV).

#[allow(unused, reason = "shared with the tests of the crate")]
#[path = "../../../zab/tests/it/cluster.rs"]
mod cluster;
#[cfg(test)]
mod costs;
#[allow(unused, reason = "shared with the tests of the crate")]
#[path = "../../../zab/tests/it/sim/stored.rs"]
mod stored;
#[cfg(test)]
mod tests;
mod words;

use std::collections::BTreeMap;

use synod_core::machine::Ticket;
use synod_core::replicated_log::{LogCommand, LogEvent, LogRecord, Stamp};
use synod_core::{Change, Machine, NodeId, ReadLevel, Role};
use synod_testkit::cluster::Logs;
use synod_testkit::transcript::{
    self, Done, Leaders, Names, Play, Row, no_claim, number, or_nothing,
};
use synod_zab::planted::Bug;
use synod_zab::{ConfigBuilder, Content, Event, Message};

use self::cluster::{Cluster, ZabLog};
use self::stored::State;
use self::words::{entries, entry};

type Stage = transcript::Stage<ZabPlay>;

#[derive(Clone, Default)]
pub(crate) struct ZabPlay {
    leaders: Leaders,
    /// The pending requests of clients.
    waiting: BTreeMap<(NodeId, Ticket), String>,
    /// The last answer at each node.
    told: BTreeMap<NodeId, String>,
}

impl ZabPlay {
    /// Reports the result of a request to the client of a node.
    fn answer(&mut self, id: NodeId, ticket: Ticket, fate: &str) -> String {
        let asked = self.waiting.remove(&(id, ticket));
        let told = format!("{} {fate}", asked.as_deref().unwrap_or("nobody"));
        self.told.insert(id, told.clone());
        told
    }
}

impl Play for ZabPlay {
    type Protocol = Logs<ZabLog>;
    type Bug = Bug;

    const BUGS: &[Bug] = &Bug::ALL;
    const KEEPS_ORDER: bool = true;

    /// Reads the words `A B C`, after which `observers D` and `epochs of 3` may follow.
    fn prepare(words: &[&str], bug: Option<Bug>) -> Result<Stage, String> {
        let (words, epoch) = match words {
            [words @ .., "epochs", "of", most] => (words, Some(number(most)?)),
            words => (words, None),
        };
        let lists = Vec::from_iter(words.split(|word| *word == "observers"));
        let names = lists.concat();
        let voters = lists[0].len() as u64;
        let observers = voters + 1..=names.len() as u64;
        let mut cluster = Cluster::off(1..=voters, observers, move |builder| {
            let builder = bug
                .into_iter()
                .fold(builder.seed(0), ConfigBuilder::danger_plant);
            epoch
                .into_iter()
                .fold(builder, ConfigBuilder::epoch_entries)
        });
        cluster.protocol.may_stop = true;
        Ok(Stage::new(
            Self::default(),
            Names::of_nodes(&names)?,
            cluster.0,
        ))
    }

    /// Lets all nodes meet each other, then stops them. The scenario starts them.
    fn meet(stage: &mut Stage) -> Done {
        let cluster = &mut stage.cluster;
        for from in cluster.ids() {
            for to in cluster.ids().into_iter().filter(|to| *to != from) {
                let [storage, known] = [from, to].map(|id| cluster.node(id).status().generation);
                let body = Content::WrongStorage { known };
                cluster.forge(from, to, Message { storage, body });
            }
        }
        cluster.network.clear();
        cluster.nodes.values_mut().for_each(|node| node.up = false);
        stage.report()
    }

    fn command(stage: &mut Stage, words: &[&str]) -> Result<bool, String> {
        let (what, command, node) = match *words {
            ["propose", what, "at", node] => {
                (what, LogCommand::Propose(what.to_owned().into()), node)
            }
            ["read", what, "at", node] => (what, LogCommand::Read(ReadLevel::Linearizable), node),
            ["voters", ref voters @ .., "at", node] => {
                let change = Change::Voters(stage.names.nodes(voters)?);
                ("the change", LogCommand::Reconfigure(change), node)
            }
            _ => return Ok(false),
        };
        let id = stage.running(node)?;
        match stage.cluster.input(id, |zab, now| zab.call(now, command)) {
            Ok(ticket) => drop(
                stage
                    .play
                    .waiting
                    .insert((id, ticket.unwrap()), what.into()),
            ),
            Err(rejected) => {
                let why = rejected.refusal;
                stage.play.told.insert(id, format!("{what} refused"));
                stage.tell(id, &format!(" tells a client: {what} refused ({why})"));
            }
        }
        Ok(true)
    }

    fn found(stage: &Stage, id: NodeId, claim: &[&str]) -> Result<String, String> {
        let node = stage.cluster.node(id);
        let status = node.status();
        let state = node.disk.state().and_then(State::read);
        Ok(match claim[0] {
            "holds" | "hold" => or_nothing(
                node.disk
                    .iter()
                    .map(|(at, stamp, one)| entry(at, stamp, one)),
            ),
            "applied" => or_nothing(node.state().into_iter().map(|(_, command)| command)),
            "committed" => status.committed.0.to_string(),
            "accepted" => state.map_or(0, |state| state.accepted.0).to_string(),
            "entered" => state.map_or(0, |state| state.current.0).to_string(),
            "told" => or_nothing(stage.play.told.get(&id).cloned()),
            "voters" => stage.names.list(&status.voters),
            "leads" | "is" if !node.up => "down".into(),
            "leads" | "is" => match (status.role, status.leader) {
                (Role::Leader, _) => format!("epoch {}", status.term),
                (role, Some(leader)) => format!("{role} of {}", stage.names.of(leader)),
                (Role::Stopped, None) => "stopped".into(),
                (_, None) => "without a leader".into(),
            },
            other => return Err(no_claim(other)),
        })
    }

    fn view(stage: &Stage, id: NodeId) -> Row {
        let node = stage.cluster.node(id);
        Row::of_log(stage.names.of(id), node, "epoch", |at, stamp, one| {
            entry(at, stamp, one).replacen(':', " ", 1)
        })
    }

    fn message(stage: &Stage, message: &Message) -> String {
        words::message(&stage.names, message)
    }

    fn record(_: &mut Stage, _: NodeId, record: &LogRecord) -> Result<Option<String>, String> {
        Ok(words::record(record))
    }

    fn event(stage: &mut Stage, id: NodeId, event: Event) -> Done {
        let play = &mut stage.play;
        let mut tell =
            |ticket, fate: &str| format!("tells a client: {}", play.answer(id, ticket, fate));
        let text = match event {
            LogEvent::Committed(committed) => {
                let done = committed.iter().filter_map(|(.., ticket)| ticket);
                let told = done.map(|it| play.answer(id, it, "done"));
                let told = String::from_iter(told.map(|it| format!("; its client is told: {it}")));
                format!("applies {}{told}", entries(&committed.entries))
            }
            LogEvent::Read { ticket, index } => tell(ticket, &format!("sees {}", index.0)),
            LogEvent::Displaced(ticket) => tell(ticket, "displaced"),
            LogEvent::Unknown(ticket) => tell(ticket, "unknown"),
            LogEvent::Refused(ticket, why) => format!("{} ({why})", tell(ticket, "refused")),
            LogEvent::Role(change) => match (change.role, change.leader) {
                (Role::Leader, _) => {
                    play.leaders
                        .begin(id, change.term, &stage.names, &stage.cluster)?;
                    format!("leads epoch {}: {}", change.term, change.why)
                }
                (role, Some(leader)) => {
                    let leader = stage.names.of(leader);
                    format!(
                        "is {role} of {leader} in epoch {}: {}",
                        change.term, change.why
                    )
                }
                (_, None) => format!("has no leader: {}", change.why),
            },
            LogEvent::Restore(_) => "starts from a snapshot".into(),
            LogEvent::Stopped(stop) => format!("stops: {stop}"),
            LogEvent::Detail(detail) => match words::detail(&stage.names, detail) {
                Some(text) => text,
                None => return Ok(()),
            },
        };
        stage.tell(id, &format!(" {text}"));
        Ok(())
    }

    fn crashed(stage: &mut Stage, id: NodeId) -> Done {
        stage.play.waiting.retain(|(at, _), _| *at != id);
        Ok(())
    }

    /// Checks primary order on every disk: the entries of an epoch follow those of earlier ones
    /// (Zab §IV).
    fn law(stage: &Stage) -> Done {
        let mut bases = BTreeMap::new();
        for (id, node) in &stage.cluster.nodes {
            let mut before = Stamp::START;
            for (index, stamp, one) in node.disk.iter() {
                let base = *bases.entry(stamp.number).or_insert(stamp.node);
                if stamp < before || base != stamp.node {
                    let (name, text) = (stage.names.of(*id), entry(index, stamp, one));
                    return Err(format!("primary order: {name} has {text} out of its place"));
                }
                before = stamp;
            }
        }
        Ok(())
    }
}
