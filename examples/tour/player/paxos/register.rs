//! CASPaxos with one register in a transcript.

#[allow(unused, reason = "shared with the tests of the crate")]
#[path = "../../../../paxos/tests/register/hand.rs"]
mod hand;

use std::collections::BTreeMap;

use synod_core::machine::mix;
use synod_core::{Machine, NodeId};
use synod_paxos::Ballot;
use synod_paxos::register::planted::Bug;
use synod_paxos::register::{
    Before, Body, Change, Command, Condition, ConfigBuilder, Event, Held, Key, Message, Nack,
    Record, Refusal, State, Versioned, Vote,
};
use synod_testkit::cluster::Polling;
use synod_testkit::transcript::{self, Done, Names, Play, Row, no_claim, or_nothing};

use self::hand::{Hand, Registers};
use super::votes::{self, Votes};

type Stage = transcript::Stage<RegisterPlay>;

const KEY: &str = "k";

#[derive(Clone, Default)]
pub(crate) struct RegisterPlay {
    votes: Votes<State>,
    /// The latest result of a client on each node.
    told: BTreeMap<NodeId, String>,
}

impl Play for RegisterPlay {
    type Protocol = Registers;
    type Bug = Bug;

    const BUGS: &[Bug] = &Bug::ALL;

    fn prepare(words: &[&str], bug: Option<Bug>) -> Result<Stage, String> {
        let names = Names::of_nodes(words)?;
        let config = |id: NodeId| {
            let builder = hand::builder(id).seed(mix(0, id.0)).acceptors(names.ids());
            let builder = bug.into_iter().fold(builder, ConfigBuilder::danger_plant);
            (id, builder.build().unwrap())
        };
        let registers = Registers(names.ids().into_iter().map(config).collect());
        let cluster = Hand::empty(registers, Polling::EachInput);
        Ok(Stage::new(Self::default(), names, cluster))
    }

    fn command(stage: &mut Stage, words: &[&str]) -> Result<bool, String> {
        let write = |value: &str, when| Change::Write {
            value: value.to_owned().into(),
            when,
        };
        let (change, node) = match words {
            ["write", value, "at", node] => (write(value, Condition::Always), node),
            ["create", value, "at", node] => (write(value, Condition::Absent), node),
            ["delete", "at", node] => {
                let when = Condition::Always;
                (Change::Delete { when }, node)
            }
            ["read", "at", node] => (Change::Read, node),
            _ => return Ok(false),
        };
        let id = stage.running(node)?;
        let key = KEY.into();
        let command = Command::Change { key, change };
        let reply = stage.cluster.input(id, |node, now| node.call(now, command));
        reply.map_err(|error| error.to_string())?;
        Ok(true)
    }

    fn found(stage: &Stage, id: NodeId, claim: &[&str]) -> Result<String, String> {
        let disk = hand::restored(&stage.cluster.node(id).disk);
        let register = disk.registers.get(&Key::Data(KEY.into()));
        Ok(match claim[0] {
            "voted" => {
                let held = register.and_then(|register| register.vote.as_ref());
                held.map_or_else(|| "no vote".into(), |held| vote(&stage.names, held))
            }
            "promised" => {
                let promised = register.map_or(disk.floor, |register| register.promised);
                votes::ballot(&stage.names, promised)
            }
            "told" => stage.play.told.get(&id).map_or("nobody", |it| it).into(),
            other => return Err(no_claim(other)),
        })
    }

    fn is_background(message: &Message) -> bool {
        matches!(message.body, Body::Behind)
    }

    fn view(stage: &Stage, id: NodeId) -> Row {
        let fact = |claim| format!("{claim}: {}", Self::found(stage, id, &[claim]).unwrap());
        let cells = vec![fact("promised"), fact("voted")];
        Row::new(stage.names.of(id), "acceptor", cells, 0)
    }

    fn message(stage: &Stage, message: &Message) -> String {
        let name = |ballot: &Ballot| votes::ballot(&stage.names, *ballot);
        match &message.body {
            _ if message.to_introduction().is_some() => "introduction".into(),
            Body::Prepare { ballot, asked, .. } => {
                let again = if *asked > 0 { " once more" } else { "" };
                format!("prepare {}{again}", name(ballot))
            }
            Body::Promised { ballot, held, .. } => {
                let held = match held {
                    Held::Vote(held) => format!("voted {}", vote(&stage.names, held)),
                    Held::Nothing(Ballot::START) => "no vote".into(),
                    Held::Nothing(floor) => format!("nothing above {}", name(floor)),
                };
                format!("promise {}, {held}", name(ballot))
            }
            Body::Accept(accept) => format!(
                "accept {} in {}, next is {}",
                text(&accept.state),
                name(&accept.ballot),
                name(&accept.next)
            ),
            Body::Accepted { ballot, .. } => format!("accepted {}", name(ballot)),
            Body::Refused { ballot, why, .. } => match why {
                Nack::Promised(promised) => {
                    format!("refused {}, promised {}", name(ballot), name(promised))
                }
                Nack::Full => format!("refused {}, full", name(ballot)),
            },
            Body::Purge { ballot, .. } => format!("purge {}", name(ballot)),
            Body::Purged { ballot, .. } => format!("purged {}", name(ballot)),
            other => format!("{other:?}").to_lowercase(),
        }
    }

    fn record(stage: &mut Stage, id: NodeId, record: &Record) -> Result<Option<String>, String> {
        if let Record::Vote { vote, .. } = record {
            stage.play.votes.add(id, vote.ballot, &vote.state)?;
        }
        let name = |ballot: &Ballot| votes::ballot(&stage.names, *ballot);
        Ok(Some(match record {
            Record::Promise { ballot, .. } => format!("promise {}", name(ballot)),
            Record::Vote {
                vote: cast,
                promised,
                ..
            } => format!(
                "vote {}, promise {}",
                vote(&stage.names, cast),
                name(promised)
            ),
            Record::Purge { floor, .. } => {
                format!("that it is gone below {}", name(floor))
            }
            Record::Floor { floor } => format!("a floor of {}", name(floor)),
            Record::Rounds { through } => format!("rounds through {through}"),
            Record::Identity { .. }
            | Record::Known { .. }
            | Record::Configuration(_)
            | Record::Markers(_) => {
                return Ok(None);
            }
        }))
    }

    fn event(stage: &mut Stage, id: NodeId, event: Event) -> Done {
        let there = |current: Option<Versioned>| or_nothing(current.as_ref().map(hand::text));
        let mut answer = |told: String| {
            stage.play.told.insert(id, told.clone());
            format!("tells its client: {told}")
        };
        let text = match event {
            Event::Done { current, .. } => answer(format!("done, {}", there(current))),
            Event::Refused {
                why: Refusal::Condition { current },
                ..
            } => answer(format!("refused, {}", there(current))),
            Event::Refused { why, .. } => answer(format!("refused, {why:?}")),
            Event::Unknown { .. } => answer("unknown".into()),
            Event::Purged { .. } => "has purged it".into(),
            other => format!("{other:?}"),
        };
        stage.tell(id, &format!(" {text}"));
        Ok(())
    }

    /// Checks that each chosen content descends from the earlier ones (CASPaxos §2.2). Contents
    /// that were purged are below the floor.
    fn law(stage: &Stage) -> Done {
        let votes = &stage.play.votes;
        let chosen = votes.chosen(stage.cluster.nodes.len());
        for pair in chosen.windows(2) {
            let (earlier, mut at) = (pair[0], pair[1]);
            while at.version != earlier.version {
                at = match at.before {
                    Before::Nothing(floor) if floor >= earlier.version => break,
                    Before::Version(before) if votes.0.contains_key(&before) => &votes.0[&before].0,
                    Before::Nothing(_) | Before::Version(_) => {
                        return Err(format!("{:?} is chosen, and {earlier:?} was", pair[1]));
                    }
                };
            }
        }
        Ok(())
    }
}

fn text(state: &State) -> String {
    let value = state.value.as_ref();
    value.map_or_else(
        || "nothing".into(),
        |value| String::from_utf8_lossy(value).into_owned(),
    )
}

fn vote(names: &Names, vote: &Vote) -> String {
    format!(
        "{} in {}",
        text(&vote.state),
        votes::ballot(names, vote.ballot)
    )
}
