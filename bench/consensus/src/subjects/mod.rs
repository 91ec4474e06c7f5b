//! The machines under test.
//!
//! # How to add one
//!
//! Write `subjects/NAME.rs` with a type that implements [`Subject`](crate::subject::Subject), and add one line per
//! setting of it to [`ROSTER`]. Nothing else changes: options, passes, allocation counts, verification and reports
//! read the roster. Our own machine has its place at the top of it, in the family `synod`.

mod noraft;
mod omnipaxos;
mod raft;
mod raft_storage;
mod synod;

use ::bytes::Bytes;

use self::noraft::NoRaft;
use self::omnipaxos::Omni;
use self::raft::{BATCH, LARGE, SKIP, Tikv};
use crate::Entrant;

/// All subjects, in the order in which passes interleave them and tables list them.
pub const ROSTER: &[Entrant] = &[
    ("synod", synod::raft),
    ("synod-paxos", synod::multi_paxos),
    ("synod-zab", synod::zab),
    ("raft", |work| Tikv::run(work, &[])),
    ("raft, skip_bcast_commit", |work| Tikv::run(work, &[SKIP])),
    ("raft, batch_append", |work| Tikv::run(work, &[BATCH])),
    ("raft, both", |work| Tikv::run(work, &[BATCH, SKIP])),
    ("raft, both, 1 MiB", |work| {
        Tikv::run(work, &[BATCH, SKIP, LARGE])
    }),
    ("omnipaxos", Omni::<Box<[u8]>>::unbatched),
    ("omnipaxos, Bytes", Omni::<Bytes>::unbatched),
    ("omnipaxos-reading", Omni::<Box<[u8]>>::reading),
    ("omnipaxos-reading, Bytes", Omni::<Bytes>::reading),
    ("omnipaxos-tuned", Omni::<Box<[u8]>>::batched),
    ("omnipaxos-tuned, Bytes", Omni::<Bytes>::batched),
    ("noraft", NoRaft::run),
];
