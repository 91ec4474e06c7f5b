//! The numbered list of members, and the state of the agreement on its successor.

use alloc::boxed::Box;
use alloc::vec::Vec;

use synod_core::NodeId;
use synod_core::machine::mix;

use crate::codec::boxed;
use crate::copies::Counts;
use crate::layout::{Format, Layout};

/// The number of former members and of earlier layouts that a list remembers.
const REMEMBERED: usize = 1024;

/// The members of a cluster. All nodes that have a list with the same key and number have the same.
///
/// Until a node has founded or joined a cluster, it has the list of its settings, whose key and
/// number are 0.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct List {
    /// The random number that tells this cluster from others of its name.
    pub(super) key: u64,
    pub(super) number: u64,
    /// The replicas that have all acknowledged writes. Their members vote on the next list.
    pub(super) current: Placement,
    /// The replicas to which the data is moving.
    pub(super) next: Option<Placement>,
    /// The nodes of earlier lists.
    pub(super) former: Vec<NodeId>,
    /// The digests of the layouts of this list and earlier ones.
    pub(super) history: Vec<u64>,
}

/// A layout, and the number of its members that store a key.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Placement {
    pub(super) layout: Layout,
    pub(super) counts: Counts,
}

/// What a node knows of the agreement on the next list: the highest ballot, and the proposal with
/// the highest ballot. Nodes merge these as they do their data.
#[derive(Clone, Default, PartialEq, Eq, Hash, Debug)]
pub(super) struct Vote {
    pub(super) promised: Ballot,
    pub(super) proposal: Option<Proposal>,
    /// Whether the disk has gone back in time, and may have forgotten a vote.
    pub(super) is_unsure: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Ballot {
    pub(super) round: u64,
    /// A number that is new for each process.
    pub(super) process: u64,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Proposal {
    pub(super) ballot: Ballot,
    pub(super) list: Box<List>,
}

/// The durable state of a node that concerns the members. It goes to all peers when it changes.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Report {
    /// The number of the node's list, and the digest of its target.
    pub(super) number: u64,
    pub(super) target: u64,
    pub(super) vote: Vote,
    /// Whether the node has fetched all its partitions of the next layout.
    pub(super) has_moved: bool,
    /// The partitions of which the node is a current replica that may lack acknowledged writes.
    pub(super) unfilled: Vec<u8>,
    /// Those of them that the disk has not had yet.
    pub(super) blank: Vec<u8>,
}

impl List {
    pub(super) fn unfounded(current: Placement) -> Self {
        Self {
            key: 0,
            number: 0,
            current,
            next: None,
            former: Vec::new(),
            history: Vec::new(),
        }
    }

    pub(super) const fn is_founded(&self) -> bool {
        self.key != 0
    }

    fn is_valid(&self) -> bool {
        self.key != 0 && self.number != 0 && self.former.len().max(self.history.len()) <= REMEMBERED
    }

    /// Returns the placement that holds once the data has moved.
    pub(super) fn target(&self) -> &Placement {
        self.next.as_ref().unwrap_or(&self.current)
    }

    pub(super) fn placements(&self) -> impl Iterator<Item = &Placement> {
        [&self.current].into_iter().chain(&self.next)
    }

    pub(super) fn lists(&self, node: NodeId) -> bool {
        self.placements().any(|it| it.layout.lists(node))
    }

    /// Returns whether a node is or was listed.
    pub(super) fn admits(&self, node: NodeId) -> bool {
        self.lists(node) || self.former.contains(&node)
    }

    /// Returns the successor that moves the data to `target`, in place of any change under way.
    pub(super) fn towards(&self, target: &Placement) -> Self {
        let next = (!self.current.is(target)).then(|| target.clone());
        self.successor(self.current.clone(), next)
    }

    /// Returns the successor that ends the change.
    pub(super) fn ended(&self) -> Self {
        self.successor(self.target().clone(), None)
    }

    fn successor(&self, current: Placement, next: Option<Placement>) -> Self {
        let mut list = Self {
            number: self.number.saturating_add(1),
            current,
            next,
            ..self.clone()
        };
        for node in self.placements().flat_map(|it| it.layout.listed.iter()) {
            if !list.lists(*node) {
                remember(&mut list.former, *node);
            }
        }
        let digest = list.target().layout.digest();
        remember(&mut list.history, digest);
        list
    }
}

impl Placement {
    /// Returns whether both have the same members and N. Addresses, W and R may differ.
    pub(super) fn is(&self, other: &Self) -> bool {
        self.digest() == other.digest()
    }

    /// Returns whether this has the members of `layout`, with any N.
    pub(super) fn has(&self, layout: &Layout) -> bool {
        self.layout.digest() == layout.digest()
    }

    pub(super) fn digest(&self) -> u64 {
        mix(self.layout.digest(), self.counts.copies.into())
    }

    /// Returns whether the layout has a member for each copy.
    pub(super) fn has_all_copies(&self) -> bool {
        self.layout.members().len() >= self.counts.copies.into()
    }
}

impl Vote {
    pub(super) fn merge(&mut self, other: &Self) {
        self.promised = self.promised.max(other.promised);
        if other.proposed() > self.proposed() {
            self.proposal.clone_from(&other.proposal);
        }
    }

    pub(super) fn proposed(&self) -> Option<Ballot> {
        self.proposal.as_ref().map(|it| it.ballot)
    }

    /// Returns whether the node had the proposal of this ballot before it knew a higher ballot.
    pub(super) fn accepts(&self, ballot: Ballot) -> bool {
        self.promised == ballot && self.proposed() == Some(ballot)
    }
}

fn remember<T: PartialEq>(items: &mut Vec<T>, item: T) {
    items.retain(|other| *other != item);
    items.push(item);
    items.drain(..items.len().saturating_sub(REMEMBERED));
}

synod_core::codec! {
    struct List: "a list of members" { key, number, current, next, former, history },
        require List::is_valid
            => "its key and number must not be 0, and it remembers at most 1024 nodes and layouts";
    struct Placement: "a placement" { layout as Format, counts },
        require Placement::has_all_copies => "it must have a member for each copy";
    struct Vote { promised, proposal, is_unsure };
    struct Ballot { round, process };
    struct Proposal { ballot, list via boxed };
    struct Report: "a report" { number, target, vote, has_moved, unfilled, blank },
        require |report| report.unfilled.len().max(report.blank.len()) <= 256
            => "it must name at most 256 partitions";
}
