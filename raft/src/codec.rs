//! The encoding of messages. The format has version 1, which the frame around each message names; `tests/it/golden.rs`
//! has each message in hex.

use synod_core::codec::formats::read_answer;

use crate::message::{Append, Content, SnapshotChunk};
use crate::wire::Message;

synod_core::codec! {
    struct Message { storage, term, body };

    enum Content: "raft message" {
        1 => RequestVote { pre, last },
        2 => RequestVoteReply { pre, candidacy, granted },
        3 => AppendEntries(append),
        4 => AppendAccepted { matched, round },
        5 => AppendRejected { asked, hint, round },
        6 => InstallSnapshot(chunk as ChunkFormat boxed),
        7 => SnapshotReceived { id, offset, round },
        8 => Propose { life, first, commands },
        9 => ProposeReply { life, first, count, outcome },
        10 => ReadIndex { life, ticket },
        11 => ReadIndexReply { life, ticket, index as read_answer },
        12 => WrongStorage { known },
    };

    struct Append { before, entries, commit, round };
    struct SnapshotChunk as ChunkFormat { meta, offset, chunk, round };
}
