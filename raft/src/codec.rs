//! The encoding of messages. The format has version 1, which the frame around each message names; `tests/it/golden.rs`
//! has each message in hex.

use synod_core::codec::formats::read_answer;

use crate::message::{Append, SnapshotChunk};
use crate::wire::{Body, Message};

synod_core::codec! {
    struct Message { generation, term, body },
        since_protocol = |message| message.body.since_protocol();

    enum Body: "raft message" {
        1 => Vote { pre, last },
        2 => Voted { pre, candidacy, granted },
        3 => Append(append),
        4 => Appended { matched, round },
        5 => Conflict { asked, hint, round },
        6 => Snapshot(chunk as ChunkFormat boxed),
        7 => SnapshotGot { id, offset, round },
        8 => Propose { life, first, commands },
        9 => Proposed { life, first, count, outcome },
        10 => Read { life, ticket },
        11 => ReadAt { life, ticket, index as read_answer },
        12 => Stranger { known },
    }, since_protocol = Body::since_protocol;

    struct Append { before, entries, commit, round };
    struct SnapshotChunk as ChunkFormat { meta, offset, chunk, round };
}
