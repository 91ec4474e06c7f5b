//! The bytes of extensions, and extensions that no correct peer sends.

use std::time::Duration;

use bytes::Bytes;
use synod_core::machine::Ticket;
use synod_core::replicated_log::{SnapshotId, SnapshotMeta};
use synod_core::{Instant, ReplicatedLog};
use synod_raft::{Content, Extension, Profile, Round, Term};
use synod_testkit::formats::bytes_of;
use synod_testkit::records::{snapshot_id, snapshot_meta};

use crate::cluster::{i, n};
use crate::solo::{Peers, Solo, acks, append, at, holding};

const ID: SnapshotId = snapshot_id(10, 11);

fn chunk(change: fn(&mut SnapshotMeta)) -> Extension {
    let mut meta = snapshot_meta(ID, Bytes::new(), 9);
    change(&mut meta);
    Extension::Chunk {
        meta,
        offset: 0,
        chunk: "ab".into(),
    }
}

fn send_chunk(to: u64, id: SnapshotId, offset: u64) -> Extension {
    Extension::SendChunk {
        to: n(to),
        id,
        offset,
        max_bytes: 6,
    }
}

/// Returns the forwarded proposal that carries an extension.
fn carrier(commands: Vec<Bytes>) -> Content {
    Content::Propose {
        life: 0,
        first: Ticket(u64::MAX - 1),
        commands,
    }
}

#[test]
fn the_bytes_are_pinned() {
    let requested = Instant::from_nanos(7);
    let duration = Duration::from_nanos(8);
    let lease = Extension::Lease {
        requested,
        duration,
    };
    let granted = Extension::Granted {
        requested,
        duration,
    };
    let release = Extension::Release {
        term: Term(2),
        through: requested,
    };
    let mut profile = Profile::default();
    (profile.priority, profile.is_witness, profile.snapshot) = (3, true, Some(ID));
    let profile = Extension::Profile(profile);
    let round = Round(2);

    for (extension, golden) in [
        (lease, "01 #7 #8"),
        (granted, "02 #7 #8"),
        (release, "03 #2 #7"),
        (profile, "04 03000000 01 00 01 #10 #11 00"),
        (send_chunk(4, ID, 5), "05 #4 #10 #11 #5 06000000"),
        (chunk(|_| {}), "06 #10 #11 #1 #0 00000000 #9 #0 6162"),
        (Extension::Quiesce { round, last: i(3) }, "07 #2 #3"),
        (Extension::Quiesced(round), "08 #2"),
        (Extension::Wake, "09"),
    ] {
        let body = Content::from(extension.clone());
        assert_eq!(body.to_extension(), Some(extension));

        let Content::Propose { commands, .. } = &body else {
            panic!("{body:?}");
        };
        assert_eq!(commands.concat(), bytes_of(golden));
        assert_eq!(body, carrier(commands.clone()));
    }
}

#[test]
fn an_unknown_extension_is_not_a_proposal() {
    let mut solo = Solo::leading(|builder| builder);
    for commands in [vec![], vec!["\x01".into()], vec!["later".into()]] {
        solo.say(2, 1, carrier(commands));
    }
    assert_eq!((solo.status().last, solo.take()), (i(1), vec![]));
}

#[test]
fn an_impossible_chunk_is_not_stored() {
    let is_stored = |extension: Extension| {
        let mut solo = holding(1, 0);
        solo.say(3, 1, extension.into());
        !solo.writing.is_empty()
    };
    assert!(is_stored(chunk(|_| {})));
    assert!(!is_stored(chunk(|meta| meta.stamp.number = 2)));
    assert!(!is_stored(chunk(|meta| meta.stamp.node = 1)));
    assert!(!is_stored(chunk(|meta| meta.id.index = i(u64::MAX))));
    assert!(!is_stored(chunk(|meta| meta.size = 1)));
}

#[test]
fn a_follower_loads_only_chunks_that_it_has_and_one_at_a_time() {
    let mut solo = Solo::with(1, 3, |builder| builder.serve_snapshots(true));
    solo.tell(2, 1, append(at(0, 0), 1, 1, 1));
    let meta = SnapshotMeta {
        size: 9,
        ..solo.machine.describe(i(1)).unwrap()
    };
    let own = meta.id;
    solo.machine.compact(solo.now, meta);
    // The sender of the request, the receiver, the snapshot, the offset, and the number of loads afterwards.
    for (from, to, id, offset, loads) in [
        (3, 4, own, 0, 0),
        (2, 3, ID, 0, 0),
        (2, 3, own, 10, 0),
        (2, 77, own, 0, 0),
        (2, 3, own, 9, 1),
        (2, 3, own, 0, 1),
        (2, 4, own, 0, 2),
    ] {
        solo.say(from, 1, send_chunk(to, id, offset).into());
        assert_eq!(solo.loads.len(), loads, "{from} {to} {id} {offset}");
    }
}

#[test]
fn a_witness_acknowledges_no_snapshot_that_it_has_only_begun() {
    let mut solo = Solo::with(1, 3, |builder| builder.witness(true));
    solo.say(2, 1, append(at(0, 0), 1, 1, 0));
    solo.tell(3, 1, chunk(|_| {}).into());
    assert_eq!(acks(&solo.take()), [1]);
}
