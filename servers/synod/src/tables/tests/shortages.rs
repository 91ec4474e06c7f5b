//! Compactions and flushes that lack room or file descriptors.

use synod_node::Shortage;

use super::*;

#[test]
fn removed_rows_free_their_disk_once_it_has_room_for_the_others() {
    let mut node = Node::new(UNIT);
    node.fill(0..2000);
    let room = node.tables.store.upkeep.room.clone();
    rewrite(&node, 1);
    room.pretended.store(1_000_000, Relaxed);
    node.commit([Step::RemoveRange(500..2000, 1500)]);
    // Ordinary compactions may drop some of the rows. Only a rewrite resets this count.
    let is_rewritten = || node.tables.store.freeze().removed_bytes == 0;
    // This is the length of the shortage. No result depends on it.
    thread::sleep(Duration::from_millis(500));
    assert!(!is_rewritten());
    room.pretended.store(0, Relaxed);
    wait_until(is_rewritten);
    node.shrinks_to(500 * 430 + UNIT);
}

#[test]
fn a_compaction_and_a_flush_wait_for_room() {
    let mut node = Node::new(UNIT);
    let store = node.tables.store.clone();
    let (upkeep, tree) = (&store.upkeep, store.freeze().files.tree);
    node.fill((0..1000).map(scatter));
    // This is enough for flushes, and too little for a long compaction.
    upkeep.room.pretended.store(1_000_000, Relaxed);
    node.fill((0..1000).chain(0..1000).map(scatter));
    store.sync().unwrap();
    wait_until(|| is_tidy(&tree));

    upkeep.room.pretended.store(1, Relaxed);
    thread::scope(|scope| {
        scope.spawn(|| {
            // A flush that has found room before may take the first commit with it.
            for _ in 0..2 {
                node.commit([Step::Insert(1, 8)]);
                store.sync().unwrap();
            }
        });
        wait_until(|| upkeep.lock().flush_waits);
        upkeep.room.pretended.store(0, Relaxed);
    });
    wait_until(|| tree.runs() <= upkeep::USUAL_RUNS);
    assert_eq!(node.commit([ALL]).len(), 1001);
}

/// Returns a node with 2000 rows in its last level, and buffers that no test fills.
fn settled() -> Node {
    let mut node = Node::new(UNIT_BYTES);
    node.fill(0..2000);
    rewrite(&node, 1);
    node
}

/// Rewrites all files, and waits until no reader keeps the old ones. Each call needs a greater `number`.
fn rewrite(node: &Node, number: u64) {
    let files = node.tables.store.for_node();
    wait_until(|| files.purge(LogIndex(number)));
}

/// Waits until `holds` has held for the time of several attempts at a compaction.
fn wait_until_steady(holds: impl Fn() -> bool) {
    let holds_later = |_| {
        thread::sleep(Duration::from_millis(50));
        holds()
    };
    wait_until(|| (0..10).all(holds_later));
}

#[test]
fn the_node_waits_for_a_compaction_whose_room_has_returned() {
    let node = settled();
    let (upkeep, files) = (&node.tables.store.upkeep, node.tables.store.for_node());
    upkeep.room.pretended.store(1_000_000, Relaxed);
    wait_until_steady(|| !files.purge(LogIndex(2)) && !files.is_shrinking());

    // This keeps the next rewrite from ending.
    let flushing = crate::runtime::lock(&upkeep.flushing);
    upkeep.room.pretended.store(0, Relaxed);
    wait_until(|| files.is_shrinking());
    drop(flushing);
    rewrite(&node, 2);
}

#[test]
fn the_node_does_not_wait_for_compactions_that_keep_meeting_a_quota() {
    let node = settled();
    let (store, files) = (&node.tables.store, node.tables.store.for_node());
    let tree = store.freeze().files.tree;
    tree.progress.has_quota.store(true, Relaxed);
    wait_until_steady(|| !files.purge(LogIndex(2)) && !files.is_shrinking());
    tree.progress.has_quota.store(false, Relaxed);
    rewrite(&node, 2);
}

#[test]
fn a_compaction_waits_for_the_snapshot_under_way_and_ends_no_export_for_it() {
    let node = settled();
    let store = node.tables.store.clone();
    let (files, export) = (store.for_node(), node.tables.snapshot().unwrap());
    // After this rewrite, the export keeps replaced files.
    let number = || store.freeze().files.number();
    let before = number();
    files.purge(LogIndex(2));
    wait_until(|| number() > before);

    // This is enough for one copy of the rows.
    store.upkeep.room.pretended.store(2_500_000, Relaxed);
    files.note_room(Shortage::None, None, 800_000);
    let before = number();
    files.purge(LogIndex(3));
    wait_until_steady(|| files.is_shrinking());
    assert_eq!(number(), before);
    files.note_room(Shortage::None, None, 0);
    wait_until(|| number() > before);
    export(&mut Vec::new()).unwrap();
    rewrite(&node, 3);
}

#[test]
fn flushes_do_not_pile_up_behind_a_compaction_that_does_not_fit() {
    let mut node = settled();
    let store = node.tables.store.clone();
    store.upkeep.room.pretended.store(1_000_000, Relaxed);
    for bytes in 1..=30 {
        node.commit([Step::Insert(0, bytes), Step::Remove(bytes as u64)]);
        store.sync().unwrap();
    }
    wait_until(|| store.upkeep.lock().runs < upkeep::MOST_RUNS / 4);
    drop(store);
    let mut node = node.reopen();
    assert_eq!(node.commit([ALL])[..2], [(0, 30), (31, 400)]);
    assert_eq!(ROWS.get(&node.view(), &0).unwrap().unwrap().len(), 30);
}

#[test]
fn a_slow_backup_ends_only_when_the_tables_need_its_room() {
    let mut node = settled();
    let store = node.tables.store.clone();
    let (files, tree) = (store.for_node(), store.freeze().files.tree);
    let export = node.tables.snapshot().unwrap();
    node.commit([Step::Insert(0, 1)]);
    store.sync().unwrap();
    let view = View::new(store.lend(), Load::TABLES);
    files.note_room(Shortage::Severe, None, 0);
    files.purge(LogIndex(2));
    wait_until(|| ROWS.get(&view, &1).is_err());
    assert!(!tree.end_oldest_views(false).unwrap());
    assert!(size(node.directory.path()) > 1_600_000);

    store.upkeep.room.pretended.store(1_000_000, Relaxed);
    files.purge(LogIndex(3));
    node.shrinks_to(1_000_000);
    let why = export(&mut Vec::new()).unwrap_err().to_string();
    assert!(why.contains("needs the room"), "{why}");
}

#[test]
fn an_ended_view_keeps_no_file_that_is_replaced_later() {
    let mut node = settled();
    let store = node.tables.store.clone();
    let tree = store.freeze().files.tree;
    let mut flush = || {
        node.commit([Step::Insert(0, 1)]);
        store.sync().unwrap();
    };
    flush();
    let view = View::new(store.lend(), Load::TABLES);
    flush();
    // This replaces only the small file of the view.
    tree.merge_runs().unwrap();
    tree.secure_list().unwrap();
    flush();
    assert!(tree.end_oldest_views(false).unwrap());
    // The compactor may have taken a listing of the same files.
    while tree.end_oldest_views(false).unwrap() {}
    rewrite(&node, 2);
    node.shrinks_to(1_000_000);
    assert!(ROWS.get(&view, &1).is_err());
}

#[test]
fn a_restore_keeps_the_limit_of_the_node() {
    const LIMIT: u64 = 1_400_000;
    let (mut node, mut snapshot) = (settled(), Vec::new());
    node.tables.snapshot().unwrap()(&mut snapshot).unwrap();
    (node.tables.store.for_node()).note_room(Shortage::None, Some(LIMIT), 0);
    node.tables.restore(&mut &snapshot[..]).unwrap();
    assert!(size(node.directory.path()) < LIMIT);
    node.tables.commit(&[]).unwrap();
    assert_eq!(node.commit([ALL]).len(), 2000);
}

#[test]
fn a_restore_that_meets_a_quota_leaves_its_room_to_the_next_start() {
    use std::io::ErrorKind::{QuotaExceeded, StorageFull};

    let mut node = settled();
    // The next restore would see a full disk in time, and that may have room again.
    for (kind, is_deleted) in [(StorageFull, false), (QuotaExceeded, true)] {
        let fault = fault::Fault::from(std::io::Error::from(kind));
        let rows = std::iter::once(Err(fault.into()));
        assert!(node.tables.store.fill(rows).is_err());
        node = node.reopen();
        assert_eq!(size(node.directory.path()) < 10_000, is_deleted, "{kind}");
    }
}

/// Returns whether the tree has no other sorted files than those of its list.
fn is_tidy(tree: &tree::Tree) -> bool {
    let list = list::read(&tree.generation.engine_path(), "current");
    let listed = list.map(|it| list::runs(&it).unwrap().iter().flatten().count());
    listed.is_ok_and(|it| it == tree.present().unwrap().len())
}

#[test]
#[cfg_attr(windows, ignore = "needs a limit of open files")]
fn a_compaction_without_descriptors_leaves_no_file() {
    let mut node = Node::new(UNIT);
    let tree = node.tables.store.freeze().files.tree;
    tree.progress.shortages.store(3, Relaxed);
    node.fill((0..2000).map(scatter));
    wait_until(|| tree.progress.shortages.load(Relaxed) == 0);
    wait_until(|| is_tidy(&tree));
    drop(tree);
    assert_eq!(node.reopen().commit([ALL]).len(), 2000);
}
