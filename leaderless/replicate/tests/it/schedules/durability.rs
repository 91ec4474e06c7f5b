//! Asynchronous, semi-synchronous and synchronous replication, as in `docs/using/choosing.md`.

use synod_replicate::Copies;
use synod_sim::Journal;

use super::{ROUNDS, Shop, create};

/// Returns the three settings, each with the number of disks that a write waits for.
fn settings() -> [(Copies, u64); 3] {
    [
        (Copies::new(3).write(1).read_weakly(1).unwrap(), 1),
        (Copies::majority(3).unwrap(), 2),
        (Copies::write_all(3).unwrap(), 3),
    ]
}

/// Returns three replicas, of which only the first ones run.
fn partly_down(copies: &Copies, running: u64) -> Shop {
    let mut shop = Shop::with(3, copies.clone(), |config| config);
    shop.run(ROUNDS);
    (running + 1..=3).for_each(|id| shop.crash(id));
    shop
}

#[test]
fn a_write_waits_for_one_two_or_all_disks() {
    for (copies, disks) in settings() {
        for running in 1..=3 {
            let result = partly_down(&copies, running).act(1, "k", create("a"));
            assert_eq!(result.is_ok(), running >= disks, "{running} of {disks}");
        }
    }
}

#[test]
fn a_write_is_lost_only_with_all_disks_that_it_has_waited_for() {
    for (copies, disks) in settings() {
        for lost in 0..=disks {
            let mut shop = partly_down(&copies, disks);
            shop.create(1, "k", "a");
            (1..=disks).for_each(|id| shop.crash(id));
            (1..=lost).for_each(|id| shop.node_mut(id).disk = Journal::default());
            (1..=3).for_each(|id| shop.restart(id));
            shop.run(ROUNDS);

            let expected = Vec::from_iter((lost < disks).then_some("a"));
            for id in 1..=3 {
                assert_eq!(shop.local(id, "k"), expected, "{lost} of {disks} are lost");
            }
        }
    }
}
