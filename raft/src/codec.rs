//! The encoding of messages. The format has version 1, which the frame around each message names; `tests/it/golden.rs`
//! has each message in hex.

use synod_core::codec::formats::read_answer;
use synod_core::replication::{AppliedReports, Standing};

use crate::message::{Append, Body, Message, SnapshotChunk};

synod_core::codec! {
    struct Message { generation, term, body },
        since_protocol = |message| since_protocol(&message.body);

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
    }, since_protocol = since_protocol;

    struct Append { before, entries, commit, round };
    struct SnapshotChunk as ChunkFormat { meta, offset, chunk, round };
}

fn since_protocol(body: &Body) -> u16 {
    if body.to_reserved(Standing::TICKET).is_some() {
        Standing::PROTOCOL
    } else if body.to_applied_report().is_some() {
        AppliedReports::PROTOCOL
    } else if body.to_introduction().is_some() || body.to_extension().is_some() {
        2
    } else {
        1
    }
}
