//! ZooKeeper's snapshots and logs.

use adler2::adler32_slice;
use bytes::Bytes;
use synod_core::Chunks;
use synod_zookeeper::State;
use synod_zookeeper::files::{FileError, Import, export};
use synod_zookeeper::wire::Zxid;

const LOG_HEADER: &[u8] = b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0";

/// The length of the first seal of an export, and of the digest with its seal.
const TRAILER_BYTES: usize = 46;

const SESSION: i64 = 7;

/// Imports `data` as it is, and with correct checksums, which the fuzzer could not find. For that,
/// `data` is a length in two bytes, a snapshot without its seal, and transactions. Each transaction
/// is a length in one byte, a type in one byte, and its fields.
pub fn import(data: &[u8]) {
    let empty = export(&State::default())
        .collect_bytes()
        .expect("in memory");
    check(data.to_vec(), Vec::new());
    check(empty.into(), [LOG_HEADER, data].concat());

    let Some((len, rest)) = data.split_first_chunk() else {
        return;
    };
    let (snapshot, mut script) = rest.split_at(rest.len().min(u16::from_le_bytes(*len).into()));
    let mut log = LOG_HEADER.to_vec();
    let mut zxid = 0_i64;
    while let [len, kind, rest @ ..] = script {
        let fields;
        (fields, script) = rest.split_at(rest.len().min(usize::from(*len)));
        zxid += 1;
        let kind = int(kind.cast_signed().into());
        let body = [
            &long(SESSION),
            &int(0),
            &long(zxid),
            &long(zxid),
            &kind,
            fields,
        ]
        .concat();
        log.extend([checksum(&body), buffer(&body), b"B".to_vec()].concat());
    }
    check([snapshot, &checksum(snapshot), &buffer(b"/")].concat(), log);
}

fn check(snapshot: Vec<u8>, log: Vec<u8>) {
    let chunks = |bytes: Vec<u8>| Chunks::from(Bytes::from(bytes));
    let read = || -> Result<_, FileError> {
        let mut import = Import::from_snapshot("snapshot", Zxid(0), chunks(snapshot))?;
        import.replay("log", chunks(log))?;
        import.finish(0)
    };
    let Ok((state, report)) = read() else {
        return;
    };
    let restored = State::from_snapshot(state.snapshot()).expect("its own snapshot");
    let again = Import::from_snapshot("export", report.zxid, export(&restored));
    let (_, again) = again.and_then(|it| it.finish(0)).expect("its own export");
    assert_eq!(again.digest, report.digest);
    assert_eq!(
        (again.nodes, again.sessions),
        (report.nodes, report.sessions)
    );
}

/// Returns the snapshot of a new tree, with each prefix of a story of all kinds of transactions.
pub fn seeds() -> Vec<Vec<u8>> {
    let acl = [int(1), int(31), buffer(b"world"), buffer(b"anyone")].concat();
    let create = |path: &[u8], rest: &[&[u8]]| {
        [buffer(path), buffer(b"v"), acl.clone(), rest.concat()].concat()
    };
    let story: [(i8, Vec<u8>); 10] = [
        (-10, int(6000)),
        (19, create(b"/a", &[&int(1)])),
        (1, create(b"/a/b", &[&[1], &int(1)])),
        (21, create(b"/a/c", &[&int(2), &long(500)])),
        (15, create(b"/zookeeper/quota/a", &[&[0], &int(1)])),
        (
            1,
            create(b"/zookeeper/quota/a/zookeeper_stats", &[&[0], &int(1)]),
        ),
        (5, [buffer(b"/a"), int(-1), int(1)].concat()),
        (7, [buffer(b"/a"), acl.clone(), int(1)].concat()),
        (14, [int(1), int(2), buffer(&buffer(b"/a/c"))].concat()),
        (-11, [int(1), buffer(b"/a/b")].concat()),
    ];
    let empty = export(&State::default())
        .collect_bytes()
        .expect("in memory");
    let snapshot = &empty[..empty.len() - TRAILER_BYTES];
    let mut seed = [&(snapshot.len() as u16).to_le_bytes(), snapshot].concat();
    let mut seeds = vec![empty.to_vec()];
    for (kind, fields) in story {
        seed.extend([fields.len() as u8, kind.cast_unsigned()]);
        seed.extend(fields);
        seeds.push(seed.clone());
    }
    seeds
}

fn int(number: i32) -> Vec<u8> {
    number.to_be_bytes().into()
}

fn long(number: i64) -> Vec<u8> {
    number.to_be_bytes().into()
}

fn buffer(bytes: &[u8]) -> Vec<u8> {
    [&int(bytes.len() as i32), bytes].concat()
}

fn checksum(bytes: &[u8]) -> Vec<u8> {
    long(adler32_slice(bytes).into())
}
