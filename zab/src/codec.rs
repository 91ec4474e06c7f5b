//! The encoding of messages, in format version 1. The frame around each message carries the version.
//! `tests/it/golden.rs` has each message in hex.

use synod_core::codec::formats::{boxed, read_answer};

use crate::message::{Content, History, Notification, PeerState, Proposal, SnapshotChunk, Vote};
use crate::wire::Message;

synod_core::codec! {
    struct Message { storage, body };

    enum Content: "zab message" {
        1 => Vote(notification),
        2 => RequestVote { round },
        3 => Join { session, accepted },
        4 => NewEpoch { session, epoch, before, committed },
        5 => AckEpoch(history via boxed),
        6 => Diff { session, to },
        7 => Snapshot(chunk via boxed),
        8 => SnapshotReceived { session, id, offset },
        9 => NewLeader { session, base },
        10 => AckLeader { session },
        11 => UpToDate { session },
        12 => Propose(proposal),
        13 => Ack { session, last, round },
        14 => Leave { session },
        15 => Request { session, first, commands },
        16 => RequestReply { session, first, count, outcome },
        17 => ReadIndex { session, ticket },
        18 => ReadIndexReply { session, ticket, index as read_answer },
        19 => WrongStorage { known },
    };

    struct Vote { epoch, last, leader };
    struct Notification { round, vote, standing };
    struct History { session, epoch, current, last, commit, ends, more, staged };
    struct SnapshotChunk { session, meta, offset, chunk };
    struct Proposal { session, entries, commit, round };

    enum PeerState: "standing" { 1 => Looking, 2 => Following, 3 => Leading };
}
