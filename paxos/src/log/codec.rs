//! The encoding of messages. The frame around each message has the format version, which is 1.
//! `tests/it/log/golden.rs` has each message in hexadecimal.

use synod_core::LogIndex;
use synod_core::codec::formats::boxed;
use synod_core::replication::ForwardRefusal;

use super::Epoch;
use super::message::{Accept, Content, SlotRange, SnapshotChunk};
use super::wire::Message;

synod_core::codec! {
    struct Message { storage, ballot, epoch: Epoch(epoch), body };

    enum Content: "multi-paxos message" {
        1 => HeartbeatRequest { round },
        2 => HeartbeatReply { round, stands, follows, content, priority },
        3 => TakeOver,
        4 => Prepare { after },
        5 => Promise(range),
        6 => Nack,
        7 => Accept(accept),
        8 => Accepted { held, round },
        9 => Fetch { after, through, votes, staged },
        10 => Fetched(range),
        11 => Snapshot(chunk via boxed),
        12 => Propose { life, first, commands },
        13 => ProposeReply { life, first, count, outcome },
        14 => ReadIndex { life, ticket },
        15 => ReadIndexReply { life, ticket, index as AnswerFormat },
        16 => WrongStorage { known },
        17 => QuorumRead { life, round },
        18 => QuorumReadReply { life, round, last, chosen },
        19 => Fill { through },
        20 => LeaseRequest { round, nanos },
        21 => LeaseGranted { round, nanos },
        22 => Offer(entries),
        23 => FastVotes(votes),
    };

    struct Accept { entries, chosen, pushed, round, fast };
    struct SlotRange { after, through, runs, chosen, last };
    struct SnapshotChunk { meta, offset, chunk };

    enum ReadAnswer as AnswerFormat: "bool" { 0 => Err(refusal), 1 => Ok(index) };
}

type ReadAnswer = Result<LogIndex, ForwardRefusal>;
