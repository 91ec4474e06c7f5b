//! The key-value party and the storage of a node, on a write-ahead log.

use futures::FutureExt as _;
use synod_commit::protocol::{Record, Saved};
use synod_commit::xa::{
    Branch as _, Completion, Decision, OnePhase, ResourceManager as _, Vote, Xid,
};
use synod_commit::{KeyValue, KeyValueBranch, NodeStorage};
use synod_core::io::StorageError;
use synod_core::machine::Batch;
use synod_core::mem::MemStorage;
use synod_core::{NodeId, Storage as _};
use synod_node::wal::{Wal, WalConfig};
use synod_store::Store as _;
use synod_testkit::recording::unpack;
use synod_testkit::texts::{assert_debug, assert_fails};
use tempfile::TempDir;

/// The directories that releases have written. Each recording says what they contain.
const RELEASED: [&str; 7] = [
    include_str!("../released/4cfb0ae/storages.txt"),
    include_str!("../released/bb99846e/storages.txt"),
    include_str!("../released/845aac3e/storages.txt"),
    include_str!("../released/33df8490/storages.txt"),
    include_str!("../released/9d79b000/storages.txt"),
    include_str!("../released/92fbec9e/storages.txt"),
    include_str!("../released/0d6dc23b/storages.txt"),
];

fn wal(directory: &TempDir) -> Wal {
    Wal::open(directory.path(), WalConfig::default()).unwrap().0
}

fn xid(sequence: u64) -> Xid {
    format!("synod-0000000000000007-0-1-{sequence:x}:orders/stock")
        .parse()
        .unwrap()
}

async fn written(
    party: &KeyValue,
    sequence: u64,
    key: &'static str,
    value: impl Into<bytes::Bytes>,
) -> Box<KeyValueBranch> {
    let mut branch = Box::new(party.start(&xid(sequence)).await.unwrap());
    branch.put(key, value).unwrap();
    branch
}

async fn prepare(party: &KeyValue, sequence: u64, key: &'static str) -> Vote {
    let mut branch = written(party, sequence, key, sequence.to_string()).await;
    branch.prepare().await
}

#[tokio::test]
async fn values_prepared_branches_and_their_locks_survive_restarts_and_snapshots() {
    let directory = tempfile::tempdir().unwrap();
    let open = async || KeyValue::open(wal(&directory)).await.unwrap();
    let party = open().await;
    assert_eq!(prepare(&party, 1, "early").await, Vote::Yes);
    party.write("log", 0, "seat".into()).await.unwrap();
    for (sequence, key) in (2..9).zip(["a", "b", "c"].into_iter().cycle()) {
        let branch = written(&party, sequence, key, vec![sequence as u8; 900_000]).await;
        assert_eq!(branch.commit_one_phase().await, OnePhase::Committed);
    }
    assert_eq!(prepare(&party, 9, "late").await, Vote::Yes);
    drop((written(&party, 10, "lost", "10").await, party));
    assert!(wal(&directory).restore().await.unwrap().snapshot.is_some());

    let party = open().await;
    let prepared = party.recover().await.unwrap().into_iter();
    assert_eq!(Vec::from_iter(prepared.map(|it| it.xid)), [xid(1), xid(9)]);
    let mut other = party.start(&xid(11)).await.unwrap();
    assert_eq!(
        ["a", "b"].map(|key| other.get(key).unwrap().unwrap()[0]),
        [8, 6]
    );
    assert_eq!(other.get("lost").unwrap(), None);
    assert!(other.get("early").is_err());
    assert!(other.end().await.is_err());
    assert_eq!(
        party.finish(&xid(1), Decision::Commit).await,
        Completion::Done
    );
    assert_eq!(party.get("early").await.unwrap().unwrap(), "1");
    assert_eq!(party.read("log").await.unwrap().version, 1);
}

#[tokio::test]
async fn nothing_is_reported_before_it_is_durable_and_a_dropped_write_is_continued() {
    let storage = MemStorage::new();
    let party = KeyValue::open(storage.clone()).await.unwrap();
    storage.hold();
    let branch = written(&party, 1, "a", "1").await;
    assert!(branch.commit_one_phase().now_or_never().is_none());
    let mut reader = party.start(&xid(2)).await.unwrap();
    reader.get("a").unwrap();
    assert!(party.get("a").now_or_never().is_none() && reader.prepare().now_or_never().is_none());
    storage.release();
    assert_eq!(
        written(&party, 3, "b", "3").await.commit_one_phase().await,
        OnePhase::Committed
    );
    let party = KeyValue::open(storage.restart()).await.unwrap();
    assert!(party.get("a").await.unwrap().is_some() && party.get("b").await.unwrap().is_some());
}

#[tokio::test]
async fn a_full_disk_and_an_oversized_branch_vote_no() {
    let storage = MemStorage::new();
    let party = KeyValue::open(storage.clone()).await.unwrap();
    let put = party
        .start(&xid(1))
        .await
        .unwrap()
        .put("a", vec![0; 1 << 20]);
    assert_fails(put, "(1048577 bytes) must have at most 1048576");
    storage.fail_next_write(
        0,
        StorageError::Full {
            place: "the log".into(),
        },
    );
    assert_debug(prepare(&party, 2, "a").await, "No", "no space left");
    assert!(party.recover().await.is_err() && party.start(&xid(3)).await.is_err());
}

#[tokio::test]
async fn a_released_key_value_is_continued_and_refused_as_another_kind() {
    for recording in RELEASED {
        continue_key_value(recording).await;
    }
}

async fn continue_key_value(recording: &str) {
    let directory = tempfile::tempdir().unwrap();
    unpack(recording, "key-value", directory.path());
    let refusal = NodeStorage::open(wal(&directory)).await.unwrap_err();
    assert!(refusal.to_string().contains("choose another directory"));
    assert!(!refusal.to_string().contains("a replicated log"));

    let party = KeyValue::open(wal(&directory)).await.unwrap();
    assert_eq!(party.get("doomed").await.unwrap().unwrap(), "1");
    assert_eq!(party.get("prepared").await.unwrap(), None);
    for prepared in [2, 5] {
        let completion = party.finish(&xid(prepared), Decision::Commit).await;
        assert_eq!(completion, Completion::Done);
    }
    assert_eq!(party.write("late", 2, "3".into()).await, Ok(true));
    drop(party);

    let party = KeyValue::open(wal(&directory)).await.unwrap();
    for (key, value) in [("early", "1"), ("late", "2"), ("prepared", "2")] {
        assert_eq!(party.get(key).await.unwrap().unwrap(), value);
    }
    for key in ["deleted", "doomed"] {
        assert_eq!(party.get(key).await.unwrap(), None);
    }
    assert!(party.get("zeros").await.unwrap().unwrap() == vec![0; 900_000]);
    assert_eq!(party.read("early").await.unwrap().value, "1");
    assert_eq!(party.read("late").await.unwrap().version, 3);
}

#[tokio::test]
async fn a_released_node_storage_is_continued() {
    for recording in RELEASED {
        continue_node_storage(recording).await;
    }
}

async fn continue_node_storage(recording: &str) {
    let directory = tempfile::tempdir().unwrap();
    unpack(recording, "node", directory.path());
    let id = |sequence| xid(sequence).transaction();
    let storage = NodeStorage::open(wal(&directory)).await.unwrap();
    let new = Record::Resolved(id(4), Decision::Abort);
    storage
        .write(Batch::from_iter([new.clone()]))
        .await
        .unwrap();
    drop(storage);

    let storage = NodeStorage::open(wal(&directory)).await.unwrap();
    let expected = Saved::from_iter([
        Record::Started(id(1)),
        Record::Committed(id(2), [NodeId(1), NodeId(2)].into()),
        Record::Finished(id(3), Some(Decision::Commit)),
        new,
    ]);
    assert_eq!(storage.restore().await.unwrap(), expected);
}

#[tokio::test]
async fn a_node_gets_its_records_back() {
    let (storage, id) = (MemStorage::new(), xid(1).transaction());
    let records = [
        Record::Started(id),
        Record::Finished(id, Some(Decision::Commit)),
    ];
    let node = NodeStorage::open(storage.clone()).await.unwrap();
    node.write(Batch::from_iter(records.clone())).await.unwrap();
    drop(node);

    let node = NodeStorage::open(storage.restart()).await.unwrap();
    assert_eq!(node.restore().await.unwrap(), Saved::from_iter(records));
}
