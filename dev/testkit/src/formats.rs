//! Golden bytes and properties that the formats of several crates have in common.

use std::fmt::Debug;

use bytes::Bytes;
use synod_core::machine::{ClusterKey, Output, StorageId};
use synod_core::replicated_log::{LogRecord, MemoryLog, Restored, Stamp};
use synod_core::replication::{
    ClusterRecord, ForwardOutcome, ForwardRefusal, Introduction, KnownStorage, StorageStart,
    StorageStarts,
};
use synod_core::{Decode, Encode, LogIndex, ReplicatedLog};

/// Returns bytes in hex.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns the bytes of a text in hex.
pub fn unhex(text: &str) -> Bytes {
    let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
    (0..text.len()).step_by(2).map(byte).collect()
}

/// Returns a number of eight bytes in hex, in little-endian order.
pub fn u(value: u8) -> String {
    format!("{value:02x}00000000000000")
}

/// Returns the introduction of a node, and the bytes that follow the tag of its message in any log.
pub fn introduction() -> (Introduction, String) {
    let mut starts = StorageStarts::default();
    starts.begin(5);
    starts.begin(6);
    let said = Introduction {
        storage: StorageId(7),
        starts,
        cluster: Some(ClusterRecord {
            key: ClusterKey(9),
            proposed: Stamp { number: 3, node: 1 },
            is_final: true,
        }),
        follows: None,
        known: Some(KnownStorage {
            storage: StorageId(8),
            start: StorageStart {
                number: 1,
                token: 4,
            },
        }),
    };
    let starts = format!("{}02000000{}{}", u(2), u(5), u(6));
    let cluster = format!("01{}{}{}0100", u(9), u(3), u(1));
    let known = format!("01{}{}{}", u(8), u(1), u(4));
    let command = format!("{}{starts}{cluster}{known}", u(7));
    let bytes = format!("{}ffffffffffffffff0100000058000000{command}", u(0));
    (said, bytes)
}

/// Returns the message that `answer` makes of each outcome of a forwarded proposal, with its bytes.
/// They begin with `head`.
pub fn outcomes<B>(head: &str, answer: impl Fn(ForwardOutcome) -> B) -> Vec<(B, String)> {
    use ForwardOutcome::{Accepted, Refused, Unknown};
    use ForwardRefusal::{Busy, ChangeUnderWay, NotLeader, TooLarge};
    let too_large = TooLarge { len: 10, limit: 9 };
    let outcomes = [
        (Accepted(LogIndex(4)), "010400000000000000"),
        (Refused(NotLeader), "0201"),
        (Refused(Busy { limit: 9 }), "020209000000"),
        (Refused(too_large), "02030a00000009000000"),
        (Refused(ChangeUnderWay(LogIndex(9))), "02040900000000000000"),
        (Unknown, "03"),
    ];
    let golden = |(outcome, bytes)| (answer(outcome), format!("{head}{bytes}"));
    outcomes.map(golden).into()
}

/// Returns the state that a log writes first on an empty disk.
pub fn first_state(mut log: impl ReplicatedLog) -> Bytes {
    while let Some(output) = log.poll() {
        if let Output::Persist(_, records) = output
            && let Some(LogRecord::State(state)) = records.into_iter().next()
        {
            return state;
        }
    }
    panic!("a fresh node writes its state");
}

/// Returns the contents of a disk that has only this state.
pub fn only_state(state: impl Into<Bytes>) -> Restored {
    let mut restored = MemoryLog::new().restored(0);
    restored.state = Some(state.into());
    restored
}

/// Checks that `input` is refused, or is the only encoding of its value.
pub fn assert_refused_or_canonical<T: Encode + Decode>(input: &[u8]) {
    if let Ok(value) = T::decode_all(input.to_vec().into()) {
        assert_eq!(value.to_bytes(), input, "a value has one encoding");
    }
}

/// Checks that the encoding of `value` is refused if it is cut off at some position, and is refused
/// or canonical with `byte` at that position. `position` selects it from the length.
pub fn assert_damage_is_noticed<T: Encode + Decode + Debug>(
    value: &T,
    position: impl FnOnce(usize) -> usize,
    byte: u8,
) {
    let mut input = value.to_bytes().to_vec();
    let position = position(input.len());
    let cut_off = T::decode_all(input[..position].to_vec().into());
    assert!(cut_off.is_err(), "{position} bytes are {cut_off:?}");
    input[position] = byte;
    assert_refused_or_canonical::<T>(&input);
}
