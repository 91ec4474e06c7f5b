//! What a correct peer would answer, and what none would say.

use arbitrary::{Result, Unstructured};
use bytes::Bytes;
use synod_core::machine::{StorageId, Ticket};
use synod_core::replicated_log::{
    Entries, Entry, EntryKind, LogPosition, SnapshotId, SnapshotMeta, Stamp,
};
use synod_core::{LogIndex, NodeId};
use synod_quorum::{Membership, RaftQuorums};
use synod_zab::{
    Body, Epoch, ForwardOutcome, ForwardRefusal, History, Notification, PeerState, Proposal, Round,
    Session, SnapshotChunk, Vote,
};

/// Where the node is: things meet only around there.
#[derive(Clone, Copy, Default)]
pub(super) struct Context {
    /// The last epoch that it has accepted.
    pub(super) era: u64,
    /// The end of its log.
    pub(super) last: LogIndex,
    /// What it calls its time with the leader that it follows.
    session: Session,
    /// The mark of that leader's entries.
    stamp: Stamp,
}

/// What a peer says to this, if it means well.
pub(super) fn answer(said: &Body, context: &mut Context) -> Option<Body> {
    Some(match said {
        Body::Vote(heard) if heard.standing == PeerState::Looking => Body::Vote(*heard),
        Body::Join { session, accepted } => {
            context.session = *session;
            Body::NewEpoch {
                session: *session,
                epoch: accepted.next(),
                before: None,
                committed: LogPosition::START,
            }
        }
        Body::NewEpoch { session, epoch, .. } => Body::AckEpoch(Box::new(History {
            session: *session,
            epoch: *epoch,
            current: Some(Epoch::START),
            last: LogPosition::START,
            commit: LogIndex::START,
            ends: vec![LogPosition::START],
            more: false,
            staged: None,
        })),
        Body::AckEpoch(told) => {
            context.stamp = told.epoch.stamp(told.last.index);
            Body::Diff {
                session: told.session,
                to: told.last,
            }
        }
        Body::NewLeader { session, .. } => Body::AckLeader { session: *session },
        Body::AckLeader { session } => Body::UpToDate { session: *session },
        Body::Propose(proposal) => Body::Ack {
            session: proposal.session,
            last: proposal.entries.last(),
            round: proposal.round,
        },
        Body::Snapshot(piece) => Body::SnapshotGot {
            session: piece.session,
            id: piece.meta.id,
            offset: piece.offset + piece.chunk.len() as u64,
        },
        Body::Vote(_)
        | Body::Ask { .. }
        | Body::Diff { .. }
        | Body::SnapshotGot { .. }
        | Body::UpToDate { .. }
        | Body::Ack { .. }
        | Body::Leave { .. }
        | Body::Request { .. }
        | Body::Requested { .. }
        | Body::Read { .. }
        | Body::ReadAt { .. }
        | Body::Stranger { .. } => return None,
    })
}

pub(super) fn body(script: &mut Unstructured<'_>, from: NodeId, context: &Context) -> Result<Body> {
    let session = match script.int_in_range(0..=7)? {
        0 => Session(number(script)?),
        _ => context.session,
    };
    Ok(match script.int_in_range(0..=21)? {
        0 | 1 => Body::Vote(notification(script, from)?),
        2 => Body::Ask {
            round: number(script)?,
        },
        3 => Body::Join {
            session,
            accepted: epoch(script, context)?,
        },
        4 => Body::NewEpoch {
            session,
            epoch: epoch(script, context)?,
            before: maybe(script, index)?,
            committed: place(script)?,
        },
        5 => Body::AckEpoch(Box::new(history(script, session, context)?)),
        6 => Body::Diff {
            session,
            to: place(script)?,
        },
        7 | 8 => Body::Snapshot(Box::new(SnapshotChunk {
            session,
            meta: meta(script)?,
            offset: number(script)?,
            chunk: payload(script)?,
        })),
        9 => Body::SnapshotGot {
            session,
            id: snapshot_id(script)?,
            offset: number(script)?,
        },
        10 => Body::NewLeader {
            session,
            base: match script.arbitrary()? {
                true => context.last,
                false => index(script)?,
            },
        },
        11 => Body::AckLeader { session },
        12 => Body::UpToDate { session },
        13..=15 => Body::Propose(Proposal {
            session,
            entries: entries(script, context)?,
            commit: match script.arbitrary()? {
                true => context.last,
                false => index(script)?,
            },
            round: Round(number(script)?),
        }),
        16 => Body::Ack {
            session,
            last: index(script)?,
            round: Round(number(script)?),
        },
        17 => Body::Leave { session },
        18 => Body::Stranger {
            known: StorageId(number(script)?),
        },
        _ => forwarded(script, session)?,
    })
}

fn notification(script: &mut Unstructured<'_>, from: NodeId) -> Result<Notification> {
    let vote = |script: &mut Unstructured<'_>| {
        Ok(Vote {
            epoch: Epoch(number(script)?),
            last: place(script)?,
            leader: match script.arbitrary()? {
                true => from,
                false => NodeId(script.int_in_range(1..=5)?),
            },
        })
    };
    Ok(Notification {
        round: number(script)?,
        vote: maybe(script, vote)?,
        standing: match script.int_in_range(0..=2)? {
            0 => PeerState::Looking,
            1 => PeerState::Following,
            _ => PeerState::Leading,
        },
    })
}

fn history(script: &mut Unstructured<'_>, session: Session, context: &Context) -> Result<History> {
    let mut ends = Vec::new();
    for _ in 0..script.int_in_range(0..=3)? {
        ends.push(place(script)?);
    }
    // In order, or it would be dropped at once.
    ends.sort_by_key(|end: &LogPosition| core::cmp::Reverse(end.index));
    ends.dedup_by_key(|end| end.index);
    Ok(History {
        session,
        epoch: epoch(script, context)?,
        current: maybe(script, |script| epoch(script, context))?,
        last: match ends.first() {
            Some(last) => *last,
            None => place(script)?,
        },
        commit: index(script)?,
        ends,
        more: script.arbitrary()?,
        staged: maybe(script, |script| Ok((snapshot_id(script)?, number(script)?)))?,
    })
}

/// What followers and leaders tell each other about proposals and reads.
fn forwarded(script: &mut Unstructured<'_>, session: Session) -> Result<Body> {
    let ticket = Ticket(number(script)?);
    Ok(match script.int_in_range(0..=3)? {
        0 => {
            let count = script.int_in_range(0..=3)?;
            let commands = (0..count).map(|_| payload(script)).collect::<Result<_>>()?;
            Body::Request {
                session,
                first: ticket,
                commands,
            }
        }
        1 => Body::Requested {
            session,
            first: ticket,
            count: u32::from(script.arbitrary::<u8>()?),
            outcome: match script.int_in_range(0..=2)? {
                0 => ForwardOutcome::Accepted(index(script)?),
                1 => ForwardOutcome::Refused(denial(script)?),
                _ => ForwardOutcome::Unknown,
            },
        },
        2 => Body::Read { session, ticket },
        _ => Body::ReadAt {
            session,
            ticket,
            index: match script.arbitrary()? {
                true => Ok(index(script)?),
                false => Err(denial(script)?),
            },
        },
    })
}

fn entries(script: &mut Unstructured<'_>, context: &Context) -> Result<Entries> {
    let count: u64 = script.int_in_range(0..=3)?;
    let mut entries = Vec::new();
    for _ in 0..count {
        entries.push(match script.int_in_range(0..=4)? {
            0 => Entry::blank(),
            1 => Entry {
                kind: EntryKind::Config,
                payload: config_bytes(script)?,
            },
            _ => Entry::command(payload(script)?),
        });
    }
    let first = match script.int_in_range(0..=3)? {
        0 => index(script)?,
        _ => context.last.next(),
    };
    let stamp = match script.int_in_range(0..=3)? {
        0 => place(script)?.stamp,
        _ => context.stamp,
    };
    // As the decoder lets them through.
    let first = LogIndex(first.0.clamp(1, u64::MAX - count));
    Ok(Entries::new(first, stamp, entries))
}

fn config_bytes(script: &mut Unstructured<'_>) -> Result<Bytes> {
    let voters: u64 = script.int_in_range(1..=4)?;
    let learners = (voters + 1..=script.int_in_range(4..=5)?).map(NodeId);
    let phases = RaftQuorums::majority((1..=voters).map(NodeId)).expect("a majority of some");
    let membership = Membership::new(phases, learners).expect("nobody twice");
    match script.int_in_range(0..=3)? {
        0 => payload(script),
        _ => Ok(membership.to_bytes()),
    }
}

fn meta(script: &mut Unstructured<'_>) -> Result<SnapshotMeta> {
    Ok(SnapshotMeta {
        id: snapshot_id(script)?,
        stamp: place(script)?.stamp,
        config: config_bytes(script)?,
        size: u64::from(script.int_in_range(0..=8_u8)?),
    })
}

fn snapshot_id(script: &mut Unstructured<'_>) -> Result<SnapshotId> {
    Ok(SnapshotId {
        origin: StorageId(script.int_in_range(1..=2)?),
        index: index(script)?,
    })
}

fn denial(script: &mut Unstructured<'_>) -> Result<ForwardRefusal> {
    Ok(match script.int_in_range(0..=3)? {
        0 => ForwardRefusal::NotLeader,
        1 => ForwardRefusal::Busy { limit: 1 },
        2 => ForwardRefusal::ChangeUnderWay(index(script)?),
        _ => ForwardRefusal::TooLarge { len: 2, limit: 1 },
    })
}

/// Mostly one that can be: an epoch begins before its first entry.
fn place(script: &mut Unstructured<'_>) -> Result<LogPosition> {
    let index = index(script)?;
    let base = match script.int_in_range(0..=7)? {
        0 => number(script)?,
        _ => number(script)?.min(index.0.saturating_sub(1)),
    };
    Ok(LogPosition {
        stamp: Epoch(number(script)?).stamp(LogIndex(base)),
        index,
    })
}

fn epoch(script: &mut Unstructured<'_>, context: &Context) -> Result<Epoch> {
    Ok(Epoch(match script.int_in_range(0..=3)? {
        0 => number(script)?,
        _ => context.era + script.int_in_range(0..=1)?,
    }))
}

fn index(script: &mut Unstructured<'_>) -> Result<LogIndex> {
    number(script).map(LogIndex)
}

fn maybe<T>(
    script: &mut Unstructured<'_>,
    some: impl FnOnce(&mut Unstructured<'_>) -> Result<T>,
) -> Result<Option<T>> {
    match script.arbitrary()? {
        true => some(script).map(Some),
        false => Ok(None),
    }
}

/// Small mostly, since only then do things meet; sometimes as great as may be.
fn number(script: &mut Unstructured<'_>) -> Result<u64> {
    Ok(match script.arbitrary::<u8>()? {
        255 => u64::MAX,
        254 => u64::MAX - 1,
        253 => script.arbitrary()?,
        small => u64::from(small % 12),
    })
}

pub(super) fn payload(script: &mut Unstructured<'_>) -> Result<Bytes> {
    let len = script.int_in_range(0..=6)?;
    Ok(Bytes::copy_from_slice(script.bytes(len)?))
}
