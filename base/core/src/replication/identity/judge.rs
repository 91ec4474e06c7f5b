//! The judgement of a peer's introduction. The first row that applies decides.
//!
//! | key   | storage          | starts   | rule for the peer | result                            |
//! |-------|------------------|----------|-------------------|-----------------------------------|
//! | other | any              | any      | any               | refused: `OtherCluster`           |
//! | none  | not that sighted | any      | `Keep`            | refused: `Unconfirmed`            |
//! | none  | that sighted     | older    | `Keep`            | refused: `OlderCopy`              |
//! | any   | unrecorded       | any      | any               | accepted, at most as a sighting   |
//! | any   | other            | any      | not `Replace`     | refused: `OtherStorage`           |
//! | any   | other            | any      | `Replace`         | accepted, recorded and replaced   |
//! | any   | first            | any      | not `Ignore`      | accepted and recorded             |
//! | any   | same             | older    | `Keep`            | refused: `OlderCopy`              |
//! | any   | same             | older    | `Replace`         | accepted, recorded and replaced   |
//! | any   | same             | complete | not `Ignore`      | accepted, with its latest start   |
//!
//! The key is *other* if both nodes have final keys that differ, and *none* if this node has no
//! final key. [`Storage`] defines the values of the second column.

use super::{Identity, IdentityEvent, IdentityRules, Introduced, Introduction, StorageRule};
use crate::machine::{NodeId, StorageId};
use crate::replication::StorageCheck;

/// The parts that the configuration gives to this node and to a peer.
#[derive(Clone, Copy)]
pub(super) struct Parts {
    /// The rule for the storage of the peer.
    pub(super) peer_rule: StorageRule,
    /// Whether this node votes.
    pub(super) votes: bool,
}

impl Parts {
    pub(super) fn of(rules: &(impl IdentityRules + ?Sized), peer: NodeId) -> Self {
        Self {
            peer_rule: rules.storage_rule(peer),
            votes: rules.votes(),
        }
    }
}

/// The result of an introduction.
pub(super) enum Met {
    /// The messages of the peer count, or will count once this node belongs to its cluster.
    Accepted {
        /// Whether there is new data to make durable.
        changed: bool,
        /// Whether the peer has another storage or an older copy, which is allowed.
        replaced: bool,
    },
    /// The peer has another identity than before.
    Refused(IdentityEvent),
}

/// The storage of a peer, compared with the record of this node.
enum Storage {
    /// This node records nothing: the peer is not a member, is ignored, or may belong to another
    /// cluster.
    Unrecorded,
    /// The first storage of this peer.
    First,
    /// The recorded storage.
    Same,
    /// Another storage, which has replaced the recorded one.
    Replaced,
    /// Another storage, which the peer must not have.
    Other { known: StorageId },
}

/// Judges an introduction, and records the storage and the start of an accepted peer.
pub(super) fn judge(own: &mut Identity, peer: NodeId, said: &Introduction, parts: Parts) -> Met {
    let theirs = own.introduced(peer).and_then(Introduced::final_key);
    if let (Some(ours), Some(theirs)) = (own.cluster(), theirs)
        && ours != theirs
    {
        return Met::Refused(IdentityEvent::OtherCluster { peer, ours, theirs });
    }
    let is_newly_sighted = match sight(own, peer, said, parts.peer_rule) {
        Ok(changed) => changed,
        Err(event) => return Met::Refused(event),
    };
    let known = own.stored.start_of(peer);
    let latest = said.starts.latest();
    let is_older = !said.starts.contain(known);
    let accept = |own: &mut Identity, changed, replaced| {
        own.stored.note_start(peer, latest);
        Met::Accepted { changed, replaced }
    };
    match compare(own, peer, said.storage, parts) {
        Storage::Unrecorded => Met::Accepted {
            changed: is_newly_sighted,
            replaced: false,
        },
        Storage::Other { known } => {
            let seen = said.storage;
            Met::Refused(IdentityEvent::OtherStorage { peer, known, seen })
        }
        Storage::Replaced => accept(own, true, true),
        Storage::First => accept(own, true, false),
        Storage::Same if is_older && parts.peer_rule == StorageRule::Keep => {
            Met::Refused(IdentityEvent::OlderCopy {
                peer,
                known: known.number,
                seen: latest.number,
            })
        }
        Storage::Same if is_older => {
            // The copy may lack entries that the learner has acknowledged.
            own.replaced = Some(peer);
            accept(own, true, true)
        }
        Storage::Same => accept(own, known != latest, false),
    }
}

/// Compares a voter with its sightings, while this node has neither a key nor a storage for that
/// voter. Returns whether there is new data to make durable.
fn sight(
    own: &mut Identity,
    peer: NodeId,
    said: &Introduction,
    rule: StorageRule,
) -> Result<bool, IdentityEvent> {
    if own.cluster().is_some() || knows(own, peer) || rule != StorageRule::Keep {
        return Ok(false);
    }
    own.stored.sight(peer, said)
}

/// Compares the storage of a peer with the record, and records it if the rule allows that.
fn compare(own: &mut Identity, peer: NodeId, storage: StorageId, parts: Parts) -> Storage {
    let had_record = knows(own, peer);
    let is_member = parts.peer_rule != StorageRule::Ignore;
    match own.recognise(peer, storage, parts) {
        Some(StorageCheck::Stranger { known, .. }) => Storage::Other { known },
        Some(StorageCheck::First) if had_record => Storage::Replaced,
        Some(StorageCheck::First) => Storage::First,
        Some(StorageCheck::Known) if had_record && is_member => Storage::Same,
        Some(StorageCheck::Known) | None => Storage::Unrecorded,
    }
}

fn knows(own: &Identity, peer: NodeId) -> bool {
    own.known().iter().any(|(node, _)| *node == peer)
}
