//! The text of messages, records, events and entries in the transcripts.

use synod_core::LogIndex;
use synod_core::replicated_log::{Entries, Entry, EntryKind, LogPosition, LogRecord, Stamp};
use synod_testkit::transcript::Names;
use synod_zab::{Content, ForwardOutcome, Message, PeerState, ZabEvent, Zxid};

use super::stored::State;

/// Describes a message. The first word is its kind, which is the paper's name if it has one.
pub(super) fn message(names: &Names, message: &Message) -> String {
    match &message.body {
        body if body.to_introduction().is_some() => "introduction".into(),
        Content::Vote(heard) => {
            let Some(vote) = heard.vote else {
                return format!("vote for nobody, round {}", heard.round);
            };
            let leader = names.of(vote.leader);
            let (epoch, last, round) = (vote.epoch.0, zxid(vote.last), heard.round);
            match heard.standing {
                PeerState::Looking => {
                    format!("vote for {leader} (epoch {epoch}, {last}), round {round}")
                }
                PeerState::Following => format!("vote decided: follows {leader}"),
                PeerState::Leading => "vote decided: leads".into(),
            }
        }
        Content::RequestVote { round } => format!("ask in round {round}"),
        Content::Join { accepted, .. } => format!("cepoch {}", accepted.0),
        Content::NewEpoch { epoch, .. } => format!("newepoch {}", epoch.0),
        Content::AckEpoch(told) => {
            let last = zxid(told.last);
            let current = match told.current {
                Some(epoch) => format!("has the history of epoch {}", epoch.0),
                None => "which it had accepted before, has a log".into(),
            };
            format!("ack-e {}, {current} up to {last}", told.epoch.0)
        }
        Content::Diff { to, .. } => format!("diff after {}", zxid(*to)),
        Content::Snapshot(piece) => format!("snapshot through {}", piece.meta.index().0),
        Content::SnapshotReceived { offset, .. } => format!("got {offset} bytes of the snapshot"),
        Content::NewLeader { base, .. } => format!("newleader after {}", base.0),
        Content::AckLeader { .. } => "ack-ld".into(),
        Content::UpToDate { .. } => "commit-ld".into(),
        Content::Propose(proposal) if proposal.entries.is_empty() => {
            format!(
                "commit through {}, round {}",
                proposal.commit.0, proposal.round.0
            )
        }
        Content::Propose(proposal) => {
            let (run, commit) = (entries(&proposal.entries), proposal.commit.0);
            format!("propose {run}, commit {commit}")
        }
        Content::Ack { last, round, .. } => format!("ack through {}, round {}", last.0, round.0),
        Content::Leave { .. } => "leave".into(),
        Content::Request { commands, .. } => {
            let texts = commands.iter().map(|it| String::from_utf8_lossy(it));
            format!("request {}", texts.collect::<Vec<_>>().join(" "))
        }
        Content::RequestReply { outcome, .. } => match outcome {
            ForwardOutcome::Accepted(index) => format!("requested and is at {}", index.0),
            ForwardOutcome::Refused(denial) => format!("requested and refused: {denial:?}"),
            ForwardOutcome::Unknown => "requested and unknown".into(),
        },
        Content::ReadIndex { .. } => "read".into(),
        Content::ReadIndexReply { index, .. } => match index {
            Ok(index) => format!("read-at {}", index.0),
            Err(denial) => format!("read-at nothing: {denial:?}"),
        },
        Content::WrongStorage { .. } => "stranger".into(),
    }
}

pub(super) fn record(record: &LogRecord) -> Option<String> {
    Some(match record {
        LogRecord::State(bytes) => {
            let state = State::read(bytes)?;
            let settled = match state.settled {
                LogIndex::START => String::new(),
                at => format!(", voters of {} in force", at.0),
            };
            let (accepted, current) = (state.accepted.0, state.current.0);
            format!("accepted epoch {accepted}, history of epoch {current}{settled}")
        }
        LogRecord::Put(run) => entries(run),
        LogRecord::Truncate { from } => format!("nothing from {} on", from.0),
        LogRecord::Stage { .. } | LogRecord::Activate { .. } | LogRecord::Compact { .. } => {
            format!("{record:?}")
        }
    })
}

pub(super) fn detail(names: &Names, detail: ZabEvent) -> Option<String> {
    Some(match detail {
        ZabEvent::Discovery { epoch } => format!("proposes epoch {}", epoch.0),
        ZabEvent::Truncated { from, through } => {
            format!(
                "drops {}..{}: its leader does not have them",
                from.0, through.0
            )
        }
        ZabEvent::Membership { index, voters, .. } => {
            format!("knows the voters of {}: {}", index.0, names.list(&voters))
        }
        // The messages show these events.
        ZabEvent::Election { .. } | ZabEvent::Synchronising { .. } => return None,
        other => format!("{other:?}"),
    })
}

/// Describes an epoch and a counter: `2.1` is the first proposal of epoch 2.
fn zxid(place: LogPosition) -> String {
    if place.index == LogIndex::START {
        return "nothing".into();
    }
    let zxid = Zxid::of(place);
    format!("{}.{}", zxid.epoch.0, zxid.counter)
}

/// `2.1:x`
pub(super) fn entry(index: LogIndex, stamp: Stamp, entry: &Entry) -> String {
    let text = match entry.kind {
        EntryKind::Command | EntryKind::Named => String::from_utf8_lossy(&entry.payload),
        EntryKind::Config => "voters".into(),
        EntryKind::Blank => "blank".into(),
    };
    format!("{}:{text}", zxid(LogPosition { stamp, index }))
}

pub(super) fn entries(run: &Entries) -> String {
    let each = run
        .iter()
        .map(|(index, one)| entry(index, run.stamp(), one));
    each.collect::<Vec<_>>().join(" ")
}
