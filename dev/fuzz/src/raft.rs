//! A Raft node whose peers say anything: well-formed messages that no correct peer would send, in
//! any order, between inputs that are in order. It may drop them, and it may stop with the
//! evidence; it never panics, keeps its own invariants, and what it writes keeps the contract of
//! the disk.

use std::time::Duration;

use arbitrary::{Result, Unstructured};
use bytes::Bytes;
use synod_core::machine::{Envelope, LinkId, StorageId, Ticket};
use synod_core::replicated_log::{Entries, Restored, Stamp};
use synod_core::{Change, Encode, Instant, NodeId, ReadLevel, ReplicatedLog};
use synod_quorum::RaftQuorums;
use synod_raft::{
    Append, Body, Config, Extension, Membership, Message, Position, Profile, Raft, SnapshotChunk,
    Term,
};

use crate::draw::{
    decodable, entry, few, index, meta, number, outcome, payload, read_index, round, snapshot_id,
    staged,
};
use crate::stepper::{self, ME, Node, Protocol, limits};

/// The bytes are a script.
///
/// # Panics
///
/// If the machine breaks a promise.
pub fn step_anything(data: &[u8]) {
    stepper::run::<Config>(data);
}

impl Protocol for Config {
    type Log = Raft;

    const READ_LEVELS: &[ReadLevel] =
        &[ReadLevel::Linearizable, ReadLevel::Stale, ReadLevel::Lease];

    fn draw(script: &mut Unstructured<'_>) -> Result<Self> {
        let voters = script.int_in_range(1..=4)?;
        let seed: u8 = script.arbitrary()?;
        let mut builder = Self::builder(ME).witness(seed % 4 == 3);
        if seed >= 128 {
            builder = builder
                .leader_lease(Duration::from_millis(200), Duration::from_millis(10))
                .serve_snapshots(true)
                .snapshot_bandwidth(100);
        }
        let builder = builder
            .identities(synod_core::replication::IdentitySource::Seed)
            .voters((1..=voters).map(NodeId))
            .seed(u64::from(seed))
            .limits(limits());
        Ok(builder.build().expect("the settings are valid"))
    }

    fn start(&self, restored: Restored, now: Instant) -> Option<Raft> {
        Raft::new(self.clone(), restored, now).ok()
    }

    fn check(log: &Raft) {
        log.check();
    }

    /// The sender may be the node itself, and the link may be any earlier one or a future one.
    fn envelope(node: &mut Node<Self>, script: &mut Unstructured<'_>) -> Result<Envelope<Message>> {
        let newest = node.links.into_iter().fold(0, u64::max);
        Ok(Envelope {
            from: NodeId(script.int_in_range(1..=5)?),
            to: ME,
            link: LinkId(script.int_in_range(1..=newest + 1)?),
            message: message(script)?,
        })
    }

    fn change(node: &mut Node<Self>, script: &mut Unstructured<'_>, peer: NodeId) -> Result<()> {
        let change = match script.arbitrary()? {
            true => Change::AddLearner(peer),
            false => Change::RemoveLearner(peer),
        };
        _ = node.log.reconfigure(node.now, change);
        Ok(())
    }
}

/// Anything that a peer might say, mostly about small terms and places.
fn message(script: &mut Unstructured<'_>) -> Result<Message> {
    Ok(Message {
        generation: StorageId(script.int_in_range(1..=2)?),
        term: term(script)?,
        body: body(script)?,
    })
}

fn body(script: &mut Unstructured<'_>) -> Result<Body> {
    Ok(match script.int_in_range(0..=11)? {
        0 => Body::Vote {
            pre: script.arbitrary()?,
            last: position(script)?,
        },
        1 => Body::Voted {
            pre: script.arbitrary()?,
            candidacy: term(script)?,
            granted: script.arbitrary()?,
        },
        2 => Body::Append(append(script)?),
        3 => Body::Appended {
            matched: index(script)?,
            round: round(script)?,
        },
        4 => Body::Conflict {
            asked: index(script)?,
            hint: position(script)?,
            round: round(script)?,
        },
        5 => Body::Snapshot(Box::new(SnapshotChunk {
            meta: meta(script, stamp, config_bytes)?,
            offset: number(script)?,
            chunk: payload(script)?,
            round: round(script)?,
        })),
        6 => Body::SnapshotGot {
            id: snapshot_id(script)?,
            offset: number(script)?,
            round: round(script)?,
        },
        7 => {
            let commands = few(script, payload)?;
            Body::Propose {
                life: number(script)?,
                first: Ticket(number(script)?),
                commands,
            }
        }
        8 => Body::Proposed {
            life: number(script)?,
            first: Ticket(number(script)?),
            count: u32::from(script.arbitrary::<u8>()?),
            outcome: outcome(script)?,
        },
        9 => Body::Read {
            life: number(script)?,
            ticket: Ticket(number(script)?),
        },
        10 => Body::ReadAt {
            life: number(script)?,
            ticket: Ticket(number(script)?),
            index: read_index(script)?,
        },
        _ if script.arbitrary()? => extension(script)?.into(),
        _ => Body::Stranger {
            known: StorageId(number(script)?),
        },
    })
}

fn append(script: &mut Unstructured<'_>) -> Result<Append> {
    let entries = few(script, |script| entry(script, config_bytes))?;
    let first = decodable(index(script)?, &entries);
    Ok(Append {
        before: term(script)?,
        entries: Entries::new(first, stamp(script)?, entries),
        commit: index(script)?,
        round: round(script)?,
    })
}

fn config_bytes(script: &mut Unstructured<'_>) -> Result<Bytes> {
    let voters = (1..=script.int_in_range(1..=4)?).map(NodeId);
    let quorums = RaftQuorums::majority(voters).expect("the voters are distinct");
    let membership = Membership::new(quorums, Vec::new()).expect("there are no learners");
    match script.int_in_range(0..=3)? {
        0 => payload(script),
        _ => Ok(membership.to_bytes()),
    }
}

fn extension(script: &mut Unstructured<'_>) -> Result<Extension> {
    let requested = Instant::from_nanos(number(script)?);
    let duration = Duration::from_millis(number(script)?);
    Ok(match script.int_in_range(0..=5)? {
        0 => Extension::Lease {
            requested,
            duration,
        },
        1 => Extension::Granted {
            requested,
            duration,
        },
        2 => Extension::Release {
            term: term(script)?,
            through: requested,
        },
        3 => {
            let mut profile = Profile::default();
            (
                profile.priority,
                profile.is_witness,
                profile.serves_snapshots,
            ) = script.arbitrary()?;
            profile.snapshot = Some(snapshot_id(script)?);
            profile.staged = Some(staged(script)?);
            Extension::Profile(profile)
        }
        4 => Extension::SendChunk {
            to: NodeId(number(script)?),
            id: snapshot_id(script)?,
            offset: number(script)?,
            max_bytes: script.arbitrary()?,
        },
        _ => Extension::Chunk {
            meta: meta(script, stamp, config_bytes)?,
            offset: number(script)?,
            chunk: payload(script)?,
        },
    })
}

fn position(script: &mut Unstructured<'_>) -> Result<Position> {
    Ok(Position {
        term: term(script)?,
        index: index(script)?,
    })
}

fn stamp(script: &mut Unstructured<'_>) -> Result<Stamp> {
    Ok(term(script)?.stamp())
}

fn term(script: &mut Unstructured<'_>) -> Result<Term> {
    number(script).map(Term)
}

/// A message as bytes, for seeds of the decoder.
#[must_use]
pub fn any_message(data: &[u8]) -> Option<Vec<u8>> {
    let message = message(&mut Unstructured::new(data)).ok()?;
    Some(message.to_bytes().to_vec())
}

/// A configuration as bytes, for seeds of the decoder.
#[must_use]
pub fn any_membership(data: &[u8]) -> Option<Vec<u8>> {
    let bytes = config_bytes(&mut Unstructured::new(data)).ok()?;
    <Membership as synod_core::Decode>::decode_all(bytes.clone()).ok()?;
    Some(bytes.to_vec())
}
