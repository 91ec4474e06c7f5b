//! The encoding of messages and records, format version 1. The frame around each one carries the
//! version. `tests/single/golden.rs` has an example of each in hex.

use super::{Body, Message, Record, Vote};
use crate::quorums;

synod_core::codec! {
    struct Message { storage, body };
    struct Vote { ballot, value };

    enum Body: "paxos message" {
        1 => Prepare { ballot },
        2 => Promise { ballot, vote },
        3 => Accept { ballot, value },
        4 => Any { ballot },
        5 => Accepted { vote, promised },
        6 => Refused { ballot, promised },
        7 => Propose { value },
        8 => Chosen { value },
        9 => Ask,
        10 => Complete,
        11 => Stranger { known },
    };

    enum Record: "paxos record" {
        1 => Storage { node, generation },
        2 => Ballot(ballot),
        3 => Promised(ballot),
        4 => Voted { vote, promised },
        5 => Chosen(value),
        6 => Known { node, generation },
        7 => Fenced { known },
        8 => Markers(markers),
        9 => Quorums(phases as quorums boxed),
    };
}
