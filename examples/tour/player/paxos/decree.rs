//! A single decree in a transcript.

#[allow(unused, reason = "shared with the tests of the crate")]
#[path = "../../../../paxos/tests/single/cluster.rs"]
mod cluster;

use std::collections::BTreeMap;

use synod_core::NodeId;
use synod_paxos::Ballot;
use synod_paxos::single::planted::Bug;
use synod_paxos::single::{
    Body, ConfigBuilder, Decree, Event, Learning, Message, Record, Recovery, Value, ValueId, Vote,
};
use synod_testkit::cluster::{Polling, text};
use synod_testkit::transcript::{self, Done, Names, Play, Row, no_claim, or_nothing};

use self::cluster::{Actions, Cluster, Decrees};
use super::votes;

type Stage = transcript::Stage<DecreePlay>;

#[derive(Clone, Default)]
pub(crate) struct DecreePlay {
    /// The name of a value is its text, and its number is its client.
    values: Names,
}

impl DecreePlay {
    fn value(&self, id: ValueId) -> &str {
        self.values.of(id.client)
    }
}

impl Play for DecreePlay {
    type Protocol = Decrees;
    type Bug = Bug;

    const BUGS: &[Bug] = &Bug::ALL;

    /// Reads `acceptors X Y Z proposers A B` and the options of a decree.
    fn prepare(words: &[&str], bug: Option<Bug>) -> Result<Stage, String> {
        let mut names = Names::default();
        let mut roles: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
        let mut role = None;
        let mut recovery = Recovery::Coordinated;
        let mut learning = Learning::Everyone;
        for &word in words {
            match word {
                "acceptors" | "proposers" | "learners" | "coordinator" | "distinguished" => {
                    role = Some(word);
                }
                "uncoordinated" => recovery = Recovery::Uncoordinated,
                "told-by-one" => learning = Learning::Distinguished,
                name => {
                    let role = role.ok_or_else(|| format!("{name} has no role"))?;
                    roles.entry(role).or_default().push(NodeId(names.add(name)));
                }
            }
        }
        let acceptors = roles.get("acceptors").ok_or("there are no acceptors")?;
        let proposers = roles.get("proposers").ok_or("there are no proposers")?;
        let learners = roles.get("learners").unwrap_or(proposers);
        let coordinator = roles.get("coordinator");
        let distinguished = coordinator
            .or_else(|| roles.get("distinguished"))
            .map(|ids| ids[0]);
        if let Some(id) = distinguished
            && !proposers.contains(&id)
        {
            return Err(format!("{} is not a proposer", names.of(id)));
        }
        let ids = Vec::from_iter(names.ids().iter().map(|id| id.0));
        let decrees = Decrees::of(&ids, |builder| {
            let builder = match coordinator {
                Some(_) => builder.fast_acceptors(acceptors.clone()),
                None => builder.acceptors(acceptors.clone()),
            };
            let builder = builder
                .proposers(proposers.clone())
                .learners(learners.clone())
                .recovery(recovery)
                .learning(learning);
            let builder = bug.into_iter().fold(builder, ConfigBuilder::danger_plant);
            distinguished
                .into_iter()
                .fold(builder, ConfigBuilder::distinguished)
        });
        let cluster = Cluster::empty(decrees, Polling::EachInput);
        Ok(Stage::new(Self::default(), names, cluster))
    }

    /// The first messages of a coordinator stay in flight.
    fn meet(_: &mut Stage) -> Done {
        Ok(())
    }

    fn command(stage: &mut Stage, words: &[&str]) -> Result<bool, String> {
        match *words {
            ["propose", value, "at", node] => {
                let value = Value::new(stage.play.values.add(value), 1, value.to_owned().into());
                let reply = stage.cluster.propose(stage.running(node)?.0, value);
                reply.map_err(|error| format!("{node}: {error}"))?;
            }
            ["learn", node] => {
                let reply = stage.cluster.input(stage.running(node)?, Decree::learn);
                reply.map_err(|error| format!("{node}: {error}"))?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn found(stage: &Stage, id: NodeId, claim: &[&str]) -> Result<String, String> {
        let decree = stage.cluster.decree(id.0);
        let name = |ballot| votes::ballot(&stage.names, ballot);
        Ok(match claim[0] {
            "promised" => name(decree.promised().unwrap_or(Ballot::START)),
            "voted" => or_nothing(decree.vote().map(|vote| voted(stage, vote))),
            "learned" => or_nothing(decree.chosen().map(|value| text(&value.payload))),
            "is" => {
                let phase = decree.phase().unwrap_or("no proposer");
                match decree.ballot() {
                    Some(ballot) => format!("{phase} {}", name(ballot)),
                    None => phase.to_owned(),
                }
            }
            other => return Err(no_claim(other)),
        })
    }

    fn view(stage: &Stage, id: NodeId) -> Row {
        let decree = stage.cluster.decree(id.0);
        let fact = |claim| Self::found(stage, id, &[claim]).unwrap();
        let known = ["learned", "promised", "voted"].into_iter();
        let known = known.filter(|claim| fact(claim) != "nothing");
        let cells = known.map(|it| format!("{it} {}", fact(it))).collect();
        let state = match (decree.phase(), decree.promised()) {
            (Some(_), _) => fact("is"),
            (None, Some(_)) => "acceptor".into(),
            (None, None) => "learner".into(),
        };
        let learned = decree.chosen().iter().len();
        Row::new(stage.names.of(id), state, cells, learned)
    }

    fn message(stage: &Stage, message: &Message) -> String {
        let name = |ballot: &Ballot| votes::ballot(&stage.names, *ballot);
        match &message.body {
            _ if message.to_introduction().is_some() => "introduction".into(),
            Body::Prepare { ballot } => format!("prepare {}", name(ballot)),
            Body::Promise { ballot, vote: None } => format!("promise {}", name(ballot)),
            Body::Promise {
                ballot,
                vote: Some(vote),
            } => format!("promise {}, voted {}", name(ballot), voted(stage, vote)),
            Body::Accept { ballot, value } => {
                format!("accept {} in {}", stage.play.value(value.id), name(ballot))
            }
            Body::Any { ballot } => format!("any in {}", name(ballot)),
            Body::Accepted { vote, promised } => {
                let voted = format!("voted {}", voted(stage, vote));
                if *promised == vote.ballot {
                    voted
                } else {
                    format!("{voted}, promises {}", name(promised))
                }
            }
            Body::Refused { ballot, promised } => {
                format!("refused {}, promised {}", name(ballot), name(promised))
            }
            Body::Propose { value } => format!("propose {}", stage.play.value(value.id)),
            Body::Chosen { value } => format!("chosen {}", stage.play.value(value.id)),
            Body::Ask => "ask".into(),
            Body::Complete => "complete".into(),
            Body::Stranger { .. } => "stranger".into(),
        }
    }

    /// Storage ids and quorums are omitted, because they do not change in a scenario.
    fn record(stage: &mut Stage, _: NodeId, record: &Record) -> Result<Option<String>, String> {
        let name = |ballot: &Ballot| votes::ballot(&stage.names, *ballot);
        Ok(Some(match record {
            Record::Storage { .. }
            | Record::Known { .. }
            | Record::Markers(_)
            | Record::Quorums(_) => return Ok(None),
            Record::Ballot(ballot) => format!("ballot {}", name(ballot)),
            Record::Promised(ballot) => format!("promise {}", name(ballot)),
            Record::Voted { vote, .. } => {
                format!("vote {}", voted(stage, vote))
            }
            Record::Chosen(value) => format!("chosen {}", stage.play.value(value.id)),
            Record::Fenced { .. } => "fence".into(),
        }))
    }

    fn event(stage: &mut Stage, id: NodeId, event: Event) -> Done {
        let name = |ballot: &Ballot| votes::ballot(&stage.names, *ballot);
        let text = match &event {
            Event::Chosen(value) => format!("learns {}", stage.play.value(value.id)),
            Event::Won(_) => "tells its client that it has won".into(),
            Event::Lost { to, .. } => format!(
                "tells its client that it has lost to {}",
                stage.play.value(*to)
            ),
            Event::Opened(ballot) => format!("opens {}", name(ballot)),
            Event::Refused { ballot, promised } => {
                format!("gives up {}: {} was promised", name(ballot), name(promised))
            }
            Event::Collided { ballot, values } => {
                let values: Vec<_> = values.iter().map(|id| stage.play.value(*id)).collect();
                format!(
                    "gives up {}: voted for are {}",
                    name(ballot),
                    values.join(" ")
                )
            }
            Event::Amnesia { peer, .. } => {
                format!("meets a stranger in place of {}", stage.names.of(*peer))
            }
            Event::Fenced { .. } => "is fenced".into(),
            other => format!("{other:?}"),
        };
        stage.tell(id, &format!(" {text}"));
        Ok(())
    }

    fn law(stage: &Stage) -> Done {
        let chosen = stage.cluster.truth();
        if chosen.len() > 1 {
            return Err(format!("two values are chosen: {chosen:?}"));
        }
        Ok(())
    }
}

fn voted(stage: &Stage, vote: &Vote) -> String {
    let ballot = votes::ballot(&stage.names, vote.ballot);
    format!("{} in {ballot}", stage.play.value(vote.value.id))
}
