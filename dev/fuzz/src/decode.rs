//! Decoders: any bytes are a value or a typed error, and a value has one encoding.

use core::fmt::Debug;

use bytes::{Bytes, BytesMut};
use synod_core::client::{ClientRequest, ClientResponse};
use synod_core::frame::{HEADER, frame_len, read_frame, write_frame};
use synod_core::replicated_log::{Entries, LogRecord, SnapshotMeta};
use synod_core::session::{SessionCommand, SessionResponse};
use synod_core::{Chunks, Decode, Encode, LogIndex, StateMachine};
use synod_hashring::metadata::{self, ShardMap};
use synod_hashring::partition::KeyRange;
use synod_hashring::{HashRange, Span};
use synod_node::stream::Greeting;
use synod_quorum::Quorum;
use synod_raft::{Membership, Message};

/// The first byte chooses the type.
pub fn core(data: &[u8]) {
    let Some((kind, data)) = data.split_first() else {
        return;
    };
    match kind % 3 {
        0 => canonical::<LogRecord>(data),
        1 => canonical::<Entries>(data),
        _ => canonical::<SnapshotMeta>(data),
    }
}

/// The first byte chooses the type.
pub fn client(data: &[u8]) {
    let Some((kind, data)) = data.split_first() else {
        return;
    };
    match kind % 4 {
        0 => canonical::<SessionCommand>(data),
        1 => canonical::<SessionResponse>(data),
        2 => canonical::<ClientRequest>(data),
        _ => canonical::<ClientResponse>(data),
    }
}

/// The first byte chooses the type.
pub fn raft(data: &[u8]) {
    let Some((kind, data)) = data.split_first() else {
        return;
    };
    match kind % 2 {
        0 => canonical::<Message>(data),
        _ => canonical::<Membership>(data),
    }
}

/// The first byte chooses the type.
pub fn hashring(data: &[u8]) {
    let Some((kind, data)) = data.split_first() else {
        return;
    };
    match kind % 8 {
        0 => canonical::<synod_hashring::migration::Record>(data),
        1 => canonical::<metadata::Command>(data),
        2 => canonical::<metadata::Command<KeyRange>>(data),
        3 => canonical::<metadata::Response>(data),
        4 => canonical::<metadata::MapUpdate>(data),
        5 => canonical::<metadata::MapUpdate<KeyRange>>(data),
        6 => shard_map::<HashRange>(data),
        _ => shard_map::<KeyRange>(data),
    }
}

/// A snapshot that is taken is what it says, and the map goes on from it. Its length comes first; behind it are
/// commands, each with its length.
fn shard_map<S: Span + Encode + Decode>(data: &[u8]) {
    let mut input = Bytes::copy_from_slice(data);
    let Ok(snapshot) = Bytes::decode(&mut input) else {
        return;
    };
    let mut map = ShardMap::<S>::default();
    if map.restore(snapshot.clone().into()).is_ok() {
        let again = map.snapshot().and_then(Chunks::collect_bytes);
        assert_eq!(again.expect("it is in memory"), snapshot);
    }
    while let Ok(command) = Bytes::decode(&mut input) {
        let before = map.clone();
        let response = map.apply(LogIndex(1), &command);
        let response = metadata::Response::decode_all(response).expect("an answer");
        assert!(response.0.is_ok() || map == before, "{response:?}");
        let snapshot = map.snapshot().expect("it is in memory");
        let mut restored = ShardMap::<S>::default();
        restored.restore(snapshot).expect("it is one of ours");
        assert_eq!(restored, map);
    }
}

/// The first byte chooses the type.
pub fn paxos(data: &[u8]) {
    let Some((kind, data)) = data.split_first() else {
        return;
    };
    match kind % 3 {
        0 => canonical::<synod_paxos::log::Message>(data),
        1 => canonical::<synod_paxos::log::Membership>(data),
        _ => canonical::<synod_paxos::single::Record>(data),
    }
}

/// Messages alone: memberships are those of Raft.
pub fn zab(data: &[u8]) {
    canonical::<synod_zab::Message>(data);
}

/// A frame that is read is the one that is written around its body; what its length says is what
/// it takes.
pub fn frame(data: &[u8]) {
    const LIMIT: usize = 1 << 16;
    let said = frame_len(data, LIMIT);
    let mut input = Bytes::copy_from_slice(data);
    let Ok((group, body)) = read_frame(&mut input, LIMIT) else {
        return;
    };
    let mut out = BytesMut::new();
    write_frame(group, &mut out, |out| out.extend_from_slice(&body));
    assert_eq!(out.len(), HEADER + body.len());
    assert_eq!(said, Ok(Some(out.len())));
    assert_eq!(out[..], data[..out.len()], "a frame has one encoding");
    assert_eq!(input[..], data[out.len()..], "no byte more is taken");
}

/// What is read is written again as the same bytes.
pub fn quorum(data: &[u8]) {
    if let Ok(quorum) = Quorum::decode(data) {
        assert_eq!(quorum.encode(), data, "a quorum system has one encoding");
    }
}

/// A later version may add to a greeting, so only the value comes back, not the bytes.
pub fn greeting(data: &[u8]) {
    if let Ok(greeting) = Greeting::decode(&mut Bytes::copy_from_slice(data)) {
        assert_eq!(Greeting::decode_all(greeting.to_bytes()), Ok(greeting));
    }
}

/// Bytes that decode are the encoding of what they decode to.
pub(crate) fn canonical<T: Encode + Decode + PartialEq + Debug>(data: &[u8]) {
    if let Ok(value) = T::decode_all(Bytes::copy_from_slice(data)) {
        assert_eq!(value.to_bytes(), data, "{value:?} has one encoding");
    }
}
