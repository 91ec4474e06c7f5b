//! ZAB as a model for the search.

use synod_core::{NodeId, Role};
use synod_zab::{Message, PeerState};

use crate::home::{Home, generation_of};
use crate::judge::Past;
use crate::member::{Deed, Do, Member, Sight};
use crate::model::{Breach, Change, Given, Model, Outcome, Scene, Word};
use crate::setups::Setup;

pub(crate) struct Ensemble {
    setup: Setup,
    homes: Vec<Home>,
}

impl Ensemble {
    pub(crate) fn new(setup: Setup) -> Self {
        let configs: Vec<_> = setup.ids().map(|id| setup.config(id)).collect();
        let lives: Vec<_> = configs.iter().map(|c| (c.id(), generation_of(c))).collect();
        let home = |config: &synod_zab::Config| Home {
            config: config.clone(),
            peers: lives
                .iter()
                .copied()
                .filter(|(id, _)| *id != config.id())
                .collect(),
            next: setup.next.iter().map(|next| next.to_vec()).collect(),
            planted: setup.bug.is_some(),
        };
        Self {
            homes: configs.iter().map(home).collect(),
            setup,
        }
    }

    /// Returns whether a bug is planted, so that invariants may be violated.
    pub(crate) const fn is_planted(&self) -> bool {
        self.setup.bug.is_some()
    }
}

impl Model for Ensemble {
    type Member = Member;
    type Message = Message;
    type Deed = Deed;
    type Sight = Sight;
    type Past = Past;

    fn ids(&self) -> Vec<NodeId> {
        self.setup.ids().collect()
    }

    fn found(&self, place: usize) -> Member {
        self.homes[place].found()
    }

    fn past(&self, script: Option<&Past>) -> Past {
        let nodes = self.homes.len();
        let mut past = script.cloned().unwrap_or_else(|| Past::new(nodes));
        past.left = self.setup.budget;
        past
    }

    fn script(&self) -> String {
        self.setup.script.to_owned()
    }

    fn deed(&self, word: &str, past: &Past) -> Deed {
        let (word, peer) = word.split_once(':').unwrap_or((word, "0"));
        let peer = NodeId(peer.parse().unwrap());
        match word {
            "stands" => Deed::Stand,
            "follows" => Deed::Follow(peer),
            "transfers" => Deed::Transfer(peer),
            "quits" => Deed::Quit,
            "beats" => Deed::Beat,
            "changes" => Deed::Change(past.changed),
            "compacts" => Deed::Compact,
            "proposes" => Deed::Propose(past.asked + 1),
            other => panic!("{other} is not known"),
        }
    }

    fn deeds(&self, scene: &Scene<'_, Self>, place: usize, out: &mut Vec<Deed>) {
        let (member, left) = (scene.member(place), scene.past.left);
        let others = || (0..self.homes.len()).filter(|other| *other != place);
        let id = |place: usize| self.homes[place].config.id();
        let established = member.view.role == Role::Leader;
        match member.view.standing {
            PeerState::Looking => {
                if left.stands > 0 && member.view.role != Role::Learner {
                    out.push(Deed::Stand);
                }
                let may = |other: &usize| {
                    self.setup.early || scene.member(*other).view.standing == PeerState::Leading
                };
                out.extend(others().filter(may).map(|other| Deed::Follow(id(other))));
            }
            PeerState::Following if left.quits > 0 => out.push(Deed::Quit),
            PeerState::Following => {}
            PeerState::Leading => {
                if left.quits > 0 && established {
                    out.push(Deed::Quit);
                }
                if left.beats > 0 {
                    out.push(Deed::Beat);
                }
            }
        }
        let asked = established || self.setup.forward && member.view.role == Role::Follower;
        if asked && left.commands > 0 {
            out.push(Deed::Propose(scene.past.asked + 1));
        }
        if established && left.changes > 0 {
            out.push(Deed::Change(scene.past.changed));
        }
        if asked && left.reads > 0 && !member.is_reading() {
            out.push(Deed::Read);
        }
        if member.is_writing() {
            out.push(Deed::Finish);
        } else if left.slows > 0 && !member.slow {
            out.push(Deed::Slow);
        }
        if left.snapshots > 0 && member.applied > 0 && !member.slow {
            out.push(Deed::Compact);
        }
        if left.breaks > 0 {
            let later = others().filter(|other| *other > place);
            out.extend(later.map(|other| Deed::Break(id(other))));
        }
    }

    fn breaks(&self, deed: Deed) -> Option<NodeId> {
        match deed {
            Deed::Break(peer) => Some(peer),
            _ => None,
        }
    }

    fn tears(&self, past: &Past) -> u8 {
        if past.left.crashes > 0 { 4 } else { 0 }
    }

    fn give(
        &self,
        place: usize,
        member: &Member,
        given: Given<'_, Self>,
        kept: Option<usize>,
    ) -> Option<Outcome<Self>> {
        let given = match given {
            Given::Message(envelope) => Do::Word(envelope),
            Given::Deed(deed) => Do::Deed(deed),
            Given::Nothing => Do::Nothing,
        };
        let told = self.homes[place].run(member, &given, kept)?;
        Some(Outcome {
            member: told.member,
            before: told.before,
            sent: told.sent,
            sights: told.sights,
        })
    }

    fn update(&self, past: &mut Past, change: &Change<'_, Self>) -> Result<(), Breach> {
        past.update(change)
    }

    fn has_learned(&self, member: &Member) -> bool {
        member.applied > 0
    }

    fn tell_message(&self, message: &Word<Message>) -> String {
        match message {
            Word::Up => "nothing any more: the link is another one".into(),
            Word::Says(message) => format!("{:?}", message.body),
        }
    }

    fn tell_deed(&self, deed: Deed) -> String {
        match deed {
            Deed::Stand => "is elected".into(),
            Deed::Follow(leader) => format!("hears that {leader} was elected"),
            Deed::Quit => "looks for another leader".into(),
            Deed::Beat => "shows that it is alive".into(),
            Deed::Propose(command) => format!("is asked to propose {command}"),
            Deed::Change(_) => "is asked for other voters".into(),
            Deed::Transfer(to) => format!("is asked to transfer the leadership to {to}"),
            Deed::Read => "is asked to read".into(),
            Deed::Compact => "takes a snapshot and drops what it covers".into(),
            Deed::Slow => "has a disk that is slow".into(),
            Deed::Finish => "has written what it was writing".into(),
            Deed::Break(peer) => format!("has its link to {peer} break"),
        }
    }
}
