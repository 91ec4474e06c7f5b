//! Writes the seeds: real values as bytes, and scripts drawn from a fixed generator.

use std::error::Error;
use std::path::Path;

use bytes::{Bytes, BytesMut};
use synod_core::frame::write_frame;
use synod_core::machine::Rng;
use synod_core::replicated_log::{
    Entries, Entry, LogDisposition, LogRecord, SnapshotMeta, SnapshotSource, Stamp,
};
use synod_core::session::{SessionCommand, SessionResponse};
use synod_core::{ClusterId, Encode, GroupId, LogIndex, NodeId, StateMachine};
use synod_fuzz::records::{snapshot_id, stage};
use synod_hashring::metadata::{Change, Command, Member, Response, ShardMap};
use synod_hashring::migration::{CatchUp, End, Note, Record, Step};
use synod_hashring::{HashRange, KeyHash, Nodes, Plan, Replicas, Ring};
use synod_node::stream::{Greeting, Groups, Hello, Refusal};
use synod_quorum::{Expr, PaxosQuorums, Quorum};

fn main() -> Result<(), Box<dyn Error>> {
    write("decode_lock", synod_fuzz::lock::seeds())?;
    write("decode_adapters", synod_fuzz::adapters::seeds())?;
    write("step_commit", synod_fuzz::commit::seeds())?;
    let records = synod_fuzz::xa_log::seeds().into_iter();
    write("step_xa_log", records.chain(scripts(18, 6, 400)))?;
    write("decode_multiplex", synod_fuzz::multiplex::seeds())?;
    write("step_datagrams", scripts(19, 12, 400))?;
    write("step_lock", scripts(17, 12, 400))?;
    let core = log_records().into_iter().map(|bytes| tagged(0, &bytes));
    let core = core.chain([
        tagged(1, &bytes_of(&entries())),
        tagged(2, &bytes_of(&meta())),
    ]);
    write("decode_core", core)?;
    write("decode_client", client())?;
    write("decode_frame", log_records().iter().map(|body| frame(body)))?;
    write("decode_raft", raft())?;
    write("decode_paxos", paxos()?)?;
    write("decode_zab", zab())?;
    write("decode_quorum", quorums()?)?;
    write("decode_hashring", hashring()?)?;
    write("decode_greeting", greetings())?;
    write("decode_service", synod_fuzz::service::wire_seeds())?;
    write("decode_typed", synod_fuzz::service::typed_seeds())?;
    write("open_key_value", scripts(19, 12, 60))?;
    write("open_wal", scripts(1, 12, 200))?;
    write("migrate_tables", released_tables())?;
    write("read_backup", [backup()?])?;
    write("step_raft", scripts(2, 24, 400))?;
    write("step_paxos", scripts(7, 24, 400))?;
    write("step_zab", scripts(9, 24, 400))?;
    let packet = synod_fuzz::gossip::packet_seed();
    write("step_gossip", scripts(3, 12, 400).chain([packet]))?;
    let values = synod_fuzz::replicate::seeds(scripts(4, 40, 400));
    write("decode_replicate", values)?;
    write("step_replicate", scripts(5, 12, 400))?;
    write("decode_zookeeper", synod_fuzz::zookeeper::decode_seeds())?;
    write("import_zookeeper", synod_fuzz::zookeeper_files::seeds())?;
    write("step_zookeeper", synod_fuzz::zookeeper::step_seeds())?;
    Ok(())
}

/// Returns a list of one file, a block of two entries, and an item of a journal.
fn released_tables() -> [Vec<u8>; 3] {
    let list = [&b"\x033.1\0\x07\0\x07\x01\x01"[..], &[0; 42]];
    let block = [&b"\0\x02\x01k\x01v\x01\x01\x01\x01l\xff\x10"[..], &[0; 30]];
    let item = [&[2][..], &[0; 10], b"\x01\0\x01\0\0\0\x01\0\0\0kv"];
    [list.concat(), block.concat(), item.concat()]
}

fn write(target: &str, seeds: impl IntoIterator<Item = Vec<u8>>) -> Result<(), Box<dyn Error>> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("seeds")
        .join(target);
    std::fs::create_dir_all(&dir)?;
    for (number, seed) in seeds.into_iter().enumerate() {
        std::fs::write(dir.join(format!("seed-{number:02}")), seed)?;
    }
    Ok(())
}

/// Returns the bodies of the frames of a valid backup, each after its length.
fn backup() -> Result<Vec<u8>, Box<dyn Error>> {
    let header = [&[0; 8][..], &[1], &[0; 32]].concat();
    let end = tagged(2, &bytes_of(&(5_u64, 0xeb46_d0ef_u32)));
    let seed = [header, tagged(1, b"state"), end]
        .map(|body| tagged(body.len() as u8, &body))
        .concat();
    synod_node::backup::verify(&synod_fuzz::backup::framed(&seed)[..])?;
    Ok(seed)
}

fn bytes_of(value: &impl Encode) -> Vec<u8> {
    value.to_bytes().into()
}

fn tagged(kind: u8, bytes: &[u8]) -> Vec<u8> {
    [&[kind], bytes].concat()
}

fn frame(body: &[u8]) -> Vec<u8> {
    let mut out = BytesMut::new();
    write_frame(GroupId(7), &mut out, |out| out.extend_from_slice(body));
    out.to_vec()
}

fn entries() -> Entries {
    let entries = [Entry::blank(), Entry::command(Bytes::from_static(b"put"))];
    Entries::new(LogIndex(3), Stamp::of(2), entries)
}

fn meta() -> SnapshotMeta {
    SnapshotMeta {
        id: snapshot_id(9, 4),
        stamp: Stamp::of(2),
        config: Bytes::from_static(b"config"),
        size: 3,
    }
}

fn log_records() -> Vec<Vec<u8>> {
    let records = [
        LogRecord::State(Bytes::from_static(b"state")),
        LogRecord::Put(entries()),
        LogRecord::Truncate { from: LogIndex(4) },
        stage(SnapshotSource::Received, meta().id, 0, "abc"),
        LogRecord::Activate {
            meta: meta(),
            log: LogDisposition::Replace,
        },
        LogRecord::Compact {
            through: LogIndex(4),
            stamp: Stamp::of(2),
        },
    ];
    records.iter().map(bytes_of).collect()
}

fn client() -> Vec<Vec<u8>> {
    let plain = SessionCommand::Plain(Bytes::from_static(b"put"));
    let open = SessionCommand::Open { nonce: 5, time: 6 };
    let done = SessionResponse::Done(Bytes::from_static(b"ok"));
    let mut seeds = vec![
        tagged(0, &bytes_of(&plain)),
        tagged(0, &bytes_of(&open)),
        tagged(1, &bytes_of(&done)),
    ];
    // Requests and responses begin with a version and a tag.
    for kind in [2, 3] {
        seeds.extend((0..6).map(|tag| [&[kind, 1, tag][..], &[0; 24]].concat()));
    }
    seeds
}

fn raft() -> Vec<Vec<u8>> {
    let messages = scripts(3, 40, 80).filter_map(|script| synod_fuzz::raft::any_message(&script));
    let messages = messages.map(|bytes| tagged(0, &bytes));
    let memberships = scripts(4, 4, 8).filter_map(|s| synod_fuzz::raft::any_membership(&s));
    messages
        .chain(memberships.map(|bytes| tagged(1, &bytes)))
        .collect()
}

fn paxos() -> Result<Vec<Vec<u8>>, Box<dyn Error>> {
    let messages = scripts(5, 60, 120).filter_map(|s| synod_fuzz::paxos::any_message(&s));
    let messages = messages.map(|bytes| tagged(0, &bytes));
    let memberships = scripts(6, 4, 8).filter_map(|s| synod_fuzz::paxos::any_membership(&s));
    let quorums = PaxosQuorums::majority((1..=3).map(NodeId))?;
    let record = synod_paxos::single::Record::Quorums(quorums.into());
    Ok(messages
        .chain(memberships.map(|bytes| tagged(1, &bytes)))
        .chain([tagged(2, &bytes_of(&record))])
        .collect())
}

fn zab() -> impl Iterator<Item = Vec<u8>> {
    scripts(8, 60, 120).filter_map(|script| synod_fuzz::zab::any_message(&script))
}

fn quorums() -> Result<Vec<Vec<u8>>, Box<dyn Error>> {
    let majority = Quorum::majority((1..=5).map(NodeId))?;
    let two = Quorum::count(2, (1..=4).map(NodeId))?;
    let nested = Quorum::new(Expr::any([
        Expr::all([NodeId(1), NodeId(2)]),
        Expr::choose(2, [NodeId(3), NodeId(4), NodeId(5)]),
    ]))?;
    Ok([majority, two, nested].iter().map(Quorum::encode).collect())
}

fn hashring() -> Result<Vec<Vec<u8>>, Box<dyn Error>> {
    let [one, two] = [1, 2].map(NodeId);
    let mut map = ShardMap::<HashRange>::default();
    let join = |node| Change::Member(Member::new(node));
    let ring = Ring::with_points(Nodes::new([one])?, 1)?;
    let half = HashRange::new(KeyHash(0), KeyHash(u64::MAX / 2))?;
    let moves = vec![(half, Replicas::new([two, one])?)];
    let changes = [
        join(one),
        join(two),
        Change::assign((&ring, 1)),
        Change::Begin,
        Change::Assign(moves),
        Change::Merge(HashRange::ALL),
        Change::Split(half),
        Change::Remove(one),
    ];
    let commands = changes.map(|change| bytes_of(&Command { since: 4, change }));
    for command in &commands {
        map.apply(LogIndex(1), &Bytes::copy_from_slice(command));
    }
    let plan = Plan::between(map.routes(), (&ring, 1));
    let notes = [
        Note::Plan(plan, CatchUp::Log),
        Note::Step(0, Step::Copy, Some(Bytes::from_static(b"k"))),
        Note::Ended(0, End::Moved),
    ];
    let records = notes.map(|note| bytes_of(&Record { version: 5, note }));
    let mut seeds: Vec<_> = records.map(|record| tagged(0, &record)).into();
    seeds.extend(commands.iter().map(|command| tagged(1, command)));
    seeds.push(tagged(3, &bytes_of(&Response(Ok(5)))));
    seeds.push(tagged(4, &bytes_of(&map.updates(0))));
    // A map, and what it is told.
    let mut story = bytes_of(&map.snapshot()?.collect_bytes()?);
    let told = commands.into_iter().map(Bytes::from);
    story.extend(told.flat_map(|command| bytes_of(&command)));
    seeds.push(tagged(6, &story));
    Ok(seeds)
}

fn greetings() -> Vec<Vec<u8>> {
    let hello = Hello {
        oldest: 1,
        newest: 1,
        cluster: ClusterId(7),
        groups: Groups::One(GroupId(0)),
        from: NodeId(1),
        to: NodeId(2),
        boot: 3,
        max_frame: 1 << 20,
    };
    let refusal = Refusal::OwnId(NodeId(1));
    let greetings = [
        Greeting::Hello(hello),
        Greeting::Refuse(refusal),
        Greeting::Confirm(4),
    ];
    greetings.iter().map(bytes_of).collect()
}

/// Bytes drawn from a seed.
fn scripts(seed: u64, count: usize, len: usize) -> impl Iterator<Item = Vec<u8>> {
    let mut rng = Rng::new(seed);
    (0..count).map(move |_| (0..len).map(|_| rng.below(256) as u8).collect())
}
