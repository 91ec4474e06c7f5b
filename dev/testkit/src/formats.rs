//! Golden bytes and properties that the formats of several crates have in common.

use std::collections::BTreeSet;
use std::fmt::Debug;

use bytes::Bytes;
use synod_core::machine::{ClusterKey, Output, Rng, StorageId};
use synod_core::replicated_log::{LogRecord, MemoryLog, Restored, Stamp};
use synod_core::replication::{
    ClusterRecord, Introduction, KnownStorage, StorageStart, StorageStarts,
};
use synod_core::{Decode, Encode, NodeId, ReplicatedLog};

use crate::draw::{Draw, Unstructured};
use crate::seeds;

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

/// A value with an encoding.
pub trait Value: Encode + Decode + PartialEq + Debug {}

impl<T: Encode + Decode + PartialEq + Debug> Value for T {}

/// Returns the bytes of words in hex. A word such as `#10` is a decimal number of eight bytes.
pub fn bytes_of(words: &str) -> Bytes {
    let bytes = |word: &str| match word.strip_prefix('#') {
        Some(number) => number.parse::<u64>().unwrap().to_le_bytes().to_vec(),
        None => unhex(word).into(),
    };
    words.split_whitespace().flat_map(bytes).collect()
}

/// Checks that `value` has [these bytes](bytes_of) and reads back, and that no prefix of them does.
#[track_caller]
pub fn assert_golden<T: Value>(value: &T, words: &str) {
    let bytes = bytes_of(words);
    assert_eq!(hex(&value.to_bytes()), hex(&bytes), "{value:?}");
    assert_reads_back(value);
}

/// Checks that the encoding of `value` reads back, and that no prefix of it does.
pub fn assert_reads_back<T: Value>(value: &T) {
    let bytes = value.to_bytes();
    for len in 0..bytes.len() {
        let cut_off = T::decode_all(bytes.slice(..len));
        assert!(cut_off.is_err(), "{len} bytes of {value:?}");
    }
    assert_eq!(T::decode_all(bytes).as_ref(), Ok(value));
}

/// Checks a table of golden bytes, which must have each tag from 1 to `last_tag`. Returns each value
/// with its bytes in hex.
///
/// A row has [bytes](bytes_of), `=>`, and the `Debug` text of their value. An indented line
/// continues a row.
pub fn assert_table<T: Value>(table: &str, last_tag: u8) -> Vec<(T, String)> {
    let mut rows = Vec::new();
    let mut tags = BTreeSet::new();
    for row in table.trim().replace("\n   ", "").lines() {
        let (words, text) = row.split_once(" => ").expect(row);
        let bytes = bytes_of(words);
        let value = T::decode_all(bytes.clone()).expect(row);
        assert_eq!(format!("{value:?}"), text, "{words}");
        assert_golden(&value, words);

        tags.insert(bytes[0]);
        rows.push((value, hex(&bytes)));
    }

    assert_eq!(tags, (1..=last_tag).collect(), "each kind is listed");
    rows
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
        asks_for_record: false,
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

/// One start and its token, no key of a cluster, and no starts of peers.
const IDENTITY: &str = "0100000000000000010000007a1074ae06d0672f0000000000";

/// Checks the first state of a log with the voters 1 to 3: version 2, the number of its `protocol`,
/// `fields`, and its identity. Checks that `restart` reads version 1, which has only the fields.
pub fn assert_state<L: ReplicatedLog, E: Debug>(
    founder: L,
    protocol: u8,
    fields: &str,
    restart: fn(Restored) -> Result<L, E>,
) {
    let golden = state(2, protocol, fields).state.unwrap();
    assert_eq!(hex(&first_state(founder)), hex(&golden));

    let log = restart(only_state(bytes_of(&format!("01 {fields}")))).unwrap();
    assert_eq!(log.status().voters, [1, 2, 3].map(NodeId));
}

/// Returns a disk with the state that [`assert_state`] describes, but any version and protocol.
pub fn state(version: u8, protocol: u8, fields: &str) -> Restored {
    let words = format!("{version:02x} {protocol:02x} {fields} {IDENTITY}");
    only_state(bytes_of(&words))
}

/// Returns the state that a log writes first on an empty disk.
fn first_state(mut log: impl ReplicatedLog) -> Bytes {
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
fn only_state(state: impl Into<Bytes>) -> Restored {
    let mut restored = MemoryLog::new().restored(0);
    restored.state = Some(state.into());
    restored
}

/// Draws a value from a random script.
pub fn drawn<T>(seed: u64, draw: Draw<T>) -> T {
    let mut rng = Rng::new(seed);
    let mut script = noise(&mut rng, 1_024);
    // This byte makes `draw::number` draw from its whole range.
    for byte in script.iter_mut().filter(|_| rng.below(10) == 0) {
        *byte = 253;
    }

    draw(&mut Unstructured::new(&script)).expect("the script is long enough")
}

/// Checks that drawn values read back and that their damage is noticed, and that random bytes are
/// refused or canonical.
pub fn assert_codec<T: Value>(draw: Draw<T>) {
    for seed in seeds::fresh(256) {
        let value = drawn(seed, draw);
        assert_eq!(T::decode_all(value.to_bytes()).as_ref(), Ok(&value));

        let mut rng = Rng::new(!seed);
        let byte = rng.next_u64() as u8;
        assert_damage_is_noticed(&value, |len| rng.below(len as u64) as usize, byte);
        assert_refused_or_canonical::<T>(&noise(&mut rng, seed % 200));
    }
}

fn noise(rng: &mut Rng, len: u64) -> Vec<u8> {
    (0..len).map(|_| rng.next_u64() as u8).collect()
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
