//! The data that is the same for all starts of a node, and how a node starts and crashes.

use core::panic::AssertUnwindSafe;
use std::panic::catch_unwind;

use synod_core::machine::{Batch, Envelope, Link, Output, StorageId};
use synod_core::replicated_log::MemoryLog;
use synod_core::{LogIndex, Machine, NodeId, ReplicatedLog, Role};
use synod_zab::{Body, Config, Message, Notification, PeerState, Zab};

use crate::member::{Do, LINK, Member, NOW, Told};
use crate::model::Word;
use crate::view::{Disk, View};

/// The data that is the same for all starts of a node.
#[derive(Clone, Debug)]
pub(crate) struct Home {
    pub(crate) config: Config,
    pub(crate) peers: Vec<(NodeId, StorageId)>,
    /// The sets of voters that the node may be asked to change to, one after the other.
    pub(crate) next: Vec<Vec<NodeId>>,
    /// Whether a bug is planted, which may violate the machine's own assertions.
    pub(crate) planted: bool,
}

/// Returns the storage id of a storage that is founded with these settings.
pub(crate) fn generation_of(config: &Config) -> StorageId {
    let zab = Zab::new(config.clone(), MemoryLog::new().restored(0), NOW).unwrap();
    zab.status().generation
}

impl Home {
    /// Creates a node that knows its peers' storages. Other tests cover first contacts.
    pub(crate) fn found(&self) -> Member {
        let mut told = self.start(MemoryLog::new());
        for (peer, _) in &self.peers {
            told.step(&self.envelope(*peer, Body::Ask { round: 0 }));
        }
        told.member.view = self.look(&told.member);
        told.member
    }

    fn start(&self, mut disk: MemoryLog) -> Told {
        disk.restart();
        let zab = Zab::new(self.config.clone(), disk.restored(usize::MAX), NOW).unwrap();
        let nothing = Disk::of(&MemoryLog::new());
        let mut told = Told::of(Member {
            zab,
            disk,
            writing: None,
            slow: false,
            applied: 0,
            open: Vec::new(),
            reading: None,
            round: 0,
            is_nominated: false,
            view: View {
                role: Role::Candidate,
                standing: PeerState::Looking,
                era: 0,
                leader: None,
                followers: Vec::new(),
                committed: Vec::new(),
                durable: nothing.clone(),
                shadow: nothing,
            },
        });
        for (peer, _) in &self.peers {
            told.member.zab.link(NOW, *peer, Link::Up(LINK));
        }
        told.drain();
        told
    }

    /// Creates an envelope. Election messages contain no promises, so any node may send any of them
    /// at any time.
    pub(crate) fn envelope(&self, from: NodeId, body: Body) -> Envelope<Message> {
        let known = self.peers.iter().find(|(peer, _)| *peer == from).unwrap();
        Envelope {
            from,
            to: self.config.id(),
            link: LINK,
            message: Message {
                generation: known.1,
                body,
            },
        }
    }

    /// Returns the node's answer to a peer that asks for its vote.
    pub(crate) fn ask(&self, zab: &Zab) -> Option<Notification> {
        let mut zab = zab.clone();
        zab.step(NOW, self.envelope(self.peers[0].0, Body::Ask { round: 0 }));
        while let Some(output) = zab.poll() {
            if let Output::Send(envelope) = output
                && let Body::Vote(said) = envelope.message.body
            {
                return Some(said);
            }
        }
        None
    }

    fn look(&self, member: &Member) -> View {
        let status = member.zab.status();
        let mut shadow = member.disk.clone();
        for record in member
            .writing
            .iter()
            .flat_map(|(_, records)| records.iter())
        {
            // An invalid record is reported when it is stored.
            let _ = shadow.apply(record.clone());
        }
        let committed = (1..=status.committed.0)
            .map(|index| member.zab.describe(LogIndex(index)))
            .map(|meta| meta.map(|meta| (meta.stamp.number, meta.stamp.node)));
        View {
            role: status.role,
            standing: self
                .ask(&member.zab)
                .map_or(PeerState::Looking, |said| said.standing),
            era: status.era,
            leader: status.leader,
            followers: status.peers.iter().map(|peer| peer.node).collect(),
            committed: committed.collect(),
            durable: Disk::of(&member.disk),
            shadow: Disk::of(&shadow),
        }
    }

    /// Executes a step of a node. A panic is a violation. With `kept`, the node crashes after this
    /// number of records is written, and restarts.
    pub(crate) fn run(&self, member: &Member, given: &Do<'_>, kept: Option<usize>) -> Option<Told> {
        let ran = catch_unwind(AssertUnwindSafe(|| self.step(member, given, kept)));
        ran.unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|s| (*s).to_owned()));
            let mut told = Told::of(member.clone());
            told.trouble(format!("the machine panics: {}", text.unwrap_or_default()));
            Some(told)
        })
    }

    fn step(&self, member: &Member, given: &Do<'_>, kept: Option<usize>) -> Option<Told> {
        let mut told = Told::of(member.clone());
        match (given, kept) {
            (Do::Nothing, _) => {
                let under_way = told.member.writing.take().map(|(_, records)| records);
                let kept = kept.unwrap_or(0);
                if kept > under_way.as_ref().map_or(0, Batch::len) {
                    return None;
                }
                told.store(under_way.into_iter().flatten().take(kept));
                told.torn = true;
            }
            // The write stays pending, and a later crash can tear it.
            (Do::Word(_) | Do::Deed(_), Some(_)) if member.slow => return None,
            (Do::Word(_) | Do::Deed(_), _) => {
                told.kept = kept;
                told.give(self, given);
                if !self.planted {
                    told.member.zab.check();
                }
                if kept.is_some() && !told.torn {
                    return None;
                }
            }
        }
        if told.torn {
            let mut next = self.start(told.member.disk);
            told.sights.append(&mut next.sights);
            next.before = told.sent;
            next.sights = told.sights;
            told = next;
        }
        told.member.view = self.look(&told.member);
        if let Do::Word(envelope) = given
            && let Word::Says(message) = &envelope.message
            && let Body::Propose(proposal) = &message.body
        {
            told.learns(envelope.from, proposal.commit);
        }
        Some(told)
    }
}
