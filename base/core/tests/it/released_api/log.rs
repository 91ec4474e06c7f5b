//! Entries, records, identities and the log as a value, under their released names.

use bytes::{Bytes, BytesMut};
use synod_core::{
    Batch, ClusterId, Decode, DecodeError, Encode, Entries, Entry, EntryKind, Generation, GroupId,
    ImageError, Lane, LimitError, LinkId, LoadId, LogImage, LogIndex, LogLimits, LogLoad,
    LogLoaded, LogRecord, NodeId, OldLog, Place, Restored, Rng, Run, SnapshotId, SnapshotMeta,
    Stamp, Ticket, TicketRange, Wake, WriteId, frame, mix,
};

const ID: SnapshotId = SnapshotId {
    origin: Generation(7),
    index: LogIndex(2),
};

fn stage(lane: Lane, offset: u64, bytes: &'static str) -> LogRecord {
    LogRecord::Stage {
        lane,
        id: ID,
        offset,
        chunk: bytes.into(),
    }
}

#[test]
fn an_image_keeps_entries_and_a_snapshot() {
    let mut image = LogImage::new();
    let run = Entries::new(
        LogIndex(1),
        Stamp::of(1),
        ["a", "b", "c"].map(|c| Entry::command(c.into())),
    );
    let meta = SnapshotMeta {
        id: ID,
        stamp: Stamp::of(1),
        config: Bytes::new(),
        size: 4,
    };
    let records: Batch<LogRecord> = [
        LogRecord::State("state".into()),
        LogRecord::Put(run.clone()),
        LogRecord::Truncate { from: LogIndex(3) },
        stage(Lane::Taken, 0, "snap"),
        LogRecord::Activate {
            meta: meta.clone(),
            log: OldLog::Keep,
        },
        LogRecord::Compact {
            through: LogIndex(1),
            stamp: Stamp::of(1),
        },
    ]
    .into_iter()
    .collect();
    assert_eq!(records.len(), 6);
    for record in records {
        image.apply(record).unwrap();
    }

    assert_eq!((image.last(), image.len()), (LogIndex(2), 1));
    assert_eq!(image.compacted(), (LogIndex(1), Stamp::of(1)));
    assert_eq!(image.snapshot_contents(), Some("snap".into()));
    let load = LogLoad::Entries {
        after: LogIndex(1),
        through: LogIndex(2),
        max_bytes: 1 << 10,
    };
    let Some(LogLoaded::Entries { before, runs }) = image.load(&load) else {
        panic!("entry 2 is there");
    };
    assert_eq!(
        (before, &runs[..]),
        (
            Stamp::of(1),
            &[run.after(LogIndex(1)).through(LogIndex(2))][..]
        )
    );

    let Restored { snapshot, runs, .. } = image.restored(1 << 10);
    assert_eq!(snapshot, Some(meta));
    let kept = Run {
        first: LogIndex(2),
        last: LogIndex(2),
        stamp: Stamp::of(1),
    };
    assert_eq!(runs, [kept]);
}

#[test]
fn an_image_refuses_what_no_log_writes() {
    let mut image = LogImage::new();
    let gap = image.apply(stage(Lane::Received, 9, "x"));
    assert!(matches!(gap, Err(ImageError::StageGap { .. })), "{gap:?}");
    image.apply(stage(Lane::Received, 0, "x")).unwrap();
    assert_eq!(image.staged_in(Lane::Received), Some((ID, 1)));
    assert_eq!(image.staged_in(Lane::Taken), None);
    let replace = LogRecord::Activate {
        meta: SnapshotMeta {
            id: ID,
            stamp: Stamp::START,
            config: Bytes::new(),
            size: 0,
        },
        log: OldLog::Replace,
    };
    let refused = image.apply(replace);
    assert!(matches!(refused, Err(ImageError::NotStaged { .. })));
}

#[test]
fn ids_and_positions_are_numbers_with_a_prefix() {
    let ids = [
        NodeId(1).to_string(),
        GroupId(1).to_string(),
        ClusterId(1).to_string(),
        Generation(1).to_string(),
        LogIndex(1).to_string(),
        Ticket(1).to_string(),
        WriteId(1).to_string(),
        LoadId(1).to_string(),
        LinkId(1).to_string(),
    ];
    let prefixes = ["n1", "g1", "c1", "gen1", "i1", "t1", "w1", "l1", "link1"];
    assert_eq!(ids, prefixes);
    let place = Place {
        stamp: Stamp::of(2),
        index: LogIndex(1),
    };
    assert!(place > Place::START);
    let tickets = TicketRange::one(Ticket(3));
    assert!(tickets.iter().eq([Ticket(3)]));
}

#[test]
fn limits_name_what_is_wrong() {
    let limits = LogLimits::default();
    assert!(!limits.is_clogged(limits.log_bytes));
    assert!(limits.is_clogged(usize::MAX));
    let command_bytes = 0;
    let zero = LogLimits {
        command_bytes,
        ..limits
    };
    let name = "command_bytes";
    assert_eq!(zero.check(), Err(LimitError::Zero { name }));
}

#[test]
fn bytes_are_framed_and_read_back() {
    let mut out = BytesMut::new();
    let entry = Entry::command("a".into());
    frame::write_frame(GroupId(3), &mut out, |body| LogIndex(9).encode(body));
    let total = frame::frame_len(&out, 1 << 10);
    assert_eq!(total, Ok(Some(out.len())));
    let (group, body) = frame::read_frame(&mut out.freeze(), 1 << 10).unwrap();
    assert_eq!(
        (group, LogIndex::decode_all(body)),
        (GroupId(3), Ok(LogIndex(9)))
    );
    let short: Result<u64, DecodeError> = Decode::decode_all(Bytes::new());
    assert!(matches!(short, Err(DecodeError::Short { .. })));
    assert_eq!(
        (entry.kind, Entry::blank().kind),
        (EntryKind::Command, EntryKind::Blank)
    );
}

#[test]
fn a_seed_gives_the_same_numbers() {
    let (mut one, mut other) = (Rng::new(5), Rng::new(5));
    assert_eq!(one.next_u64(), other.next_u64());
    assert!(one.below(10) < 10);
    assert_eq!(mix(1, 2), mix(1, 2));
    let at = synod_core::Instant::from_millis(1);
    let wake = Some(Wake { at, why: "a test" });
    assert_eq!(Wake::earlier(None, wake), wake);
}
