//! The indexed lock beside a scan of a list, and the cost of a crowd.

mod scan;

use alloc::format;
use alloc::vec::Vec;
use core::time::Duration;

use synod_core::machine::mix;
use synod_core::{Decode as _, Encode as _, Instant};

use super::index::STEPS;
use super::leases::FEW;
use super::{LockState, LockTable};
use crate::fence::Token;
use crate::protocol::{
    ClientId, Operation, Outcome, Owner, Release, Request, Terms, WAITER_TTL, Waiting,
};
use crate::request::{MAX_LEASES, Mode};
use scan::Scan;

const TTL: Duration = Duration::from_secs(60);

struct Dice(u64);

impl Dice {
    fn below(&mut self, count: u64) -> u64 {
        self.0 = mix(self.0, 1);
        self.0 % count
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len() as u64) as usize]
    }

    fn operation(&mut self, modes: &[Mode], version: u64) -> Operation {
        let nanos = [0, 1, 300_000_000, 2_000_000_000].map(Duration::from_nanos);
        let ttl = [self.pick(&nanos), WAITER_TTL, TTL, TTL, Duration::MAX];
        let ttl = self.pick(&ttl);
        let token = Token(version.saturating_sub(self.below(20)));
        match self.below(16) {
            0..8 => Operation::Acquire(Terms {
                mode: self.pick(modes),
                ttl,
                label: format!("{version}").into(),
                waiting: self.pick(&[
                    Waiting::InQueue,
                    Waiting::InQueue,
                    Waiting::No,
                    Waiting::Unordered,
                ]),
            }),
            8 | 9 => Operation::Renew { token, ttl },
            10 => Operation::Release(Release {
                linger: self.pick(&nanos),
                ..Release::default()
            }),
            11 => Operation::Break("stuck".into()),
            12 => Operation::Inspect,
            _ => Operation::Release(Release::default()),
        }
    }
}

/// Two owners in a row have the same hash.
fn request(owner: u64, operation: Operation) -> Request {
    let client = ClientId(u128::from(owner / 2) << (owner % 2 * 64));
    let owner = Owner {
        client,
        serial: 1,
        ..Owner::default()
    };
    Request {
        name: "a".into(),
        owner,
        operation,
    }
}

fn acquire(owner: u64, mode: Mode) -> Request {
    let (ttl, label, waiting) = (TTL, "b".into(), Waiting::InQueue);
    request(
        owner + 2,
        Operation::Acquire(Terms {
            mode,
            ttl,
            label,
            waiting,
        }),
    )
}

#[test]
fn each_decision_and_each_byte_is_that_of_a_scan() {
    use Mode::{Exclusive, Permit, ReadLease, Shared};
    let mixes: [&[Mode]; 4] = [
        &[Exclusive],
        &[Shared, ReadLease, ReadLease, Exclusive],
        &[Permit(2), Permit(3), Permit(9), Permit(9)],
        &[Exclusive, Shared, ReadLease, Permit(0), Permit(4)],
    ];
    for seed in 0..360 {
        let dice = &mut Dice(seed);
        let (modes, owners) = (dice.pick(&mixes), dice.pick(&[3, 8, 40]));
        let (mut lock, mut scan) = (LockState::default(), Scan::default());
        let mut now = Instant::START;
        // Some locks begin just below the size of a crowd.
        let first = dice.pick(&[1, 1, 1, FEW as u64]);
        for version in 1..first {
            let request = acquire(version + 20, dice.pick(modes));
            let expected = scan.decide(now, version, &request);
            assert_eq!(lock.decide(now, version, &request), expected, "seed {seed}");
        }
        for version in first..first + 300 {
            // A crowd that has shrunk keeps its indexes, so they must be right at any size.
            if seed % 3 > 0 {
                lock.leases.index_above(0);
            }
            let at = format!("seed {seed}, version {version}");
            now = now + Duration::from_millis(dice.pick(&[0, 0, 0, 10, 100, 700]));
            let request = request(dice.below(owners), dice.operation(modes, version));
            match dice.below(40) {
                0 => now = now - Duration::from_secs(dice.below(4)),
                1 | 2 => assert_eq!(lock.expire(now), scan.expire(now), "{at}"),
                3 | 4 => {
                    let after = version.saturating_sub(dice.below(20));
                    assert_eq!(lock.restart(after, now), scan.restart(after, now), "{at}");
                }
                5 => {
                    // A record from elsewhere may list an owner twice.
                    let twin = scan.leases.get(dice.below(owners) as usize).cloned();
                    scan.leases.extend(twin);
                    lock = LockState::decode_all(scan.to_bytes()).unwrap();
                    scan = Scan::decode_all(scan.to_bytes()).unwrap();
                }
                6..16 => {
                    let expected = scan.apply(now, version, &request);
                    assert_eq!(lock.apply(now, version, &request), expected, "{at}");
                }
                _ => {
                    let expected = scan.decide(now, version, &request);
                    assert_eq!(lock.decide(now, version, &request), expected, "{at}");
                }
            }
            assert_eq!(lock.to_bytes(), scan.to_bytes(), "{at}");
            assert_eq!(lock.next_expiry(), scan.next_expiry(), "{at}");
            let token = Token(version.saturating_sub(dice.below(10)));
            let is_held = scan.leases.iter().any(|it| it.token() == Some(token));
            assert_eq!(lock.leases.has_token(token), is_held, "{at}");
        }
    }
}

#[test]
fn a_table_expires_its_locks_as_scans_do() {
    let names = ["a", "b", "c"];
    for seed in 0..40 {
        let dice = &mut Dice(seed);
        let (mut table, mut scans) = (LockTable::default(), names.map(|_| Scan::default()));
        let mut now = Instant::START;
        for version in 1..200 {
            now = now + Duration::from_millis(dice.pick(&[0, 0, 10, 700, 5000]));
            let operation = dice.operation(&[Mode::Exclusive, Mode::Shared], version);
            let (mut request, at) = (request(dice.below(6), operation), dice.below(3) as usize);
            request.name = names[at].into();
            let expected = scans[at].decide(now, version, &request);
            assert_eq!(
                table.decide(now, version, &request),
                expected,
                "seed {seed}"
            );

            let is_due = |scan: &&mut Scan| scan.next_expiry().is_some_and(|end| end <= now);
            let mut due = Vec::from_iter(scans.iter_mut().filter(is_due));
            due.sort_by_key(|scan| scan.next_expiry());
            let expected = Vec::from_iter(due.into_iter().flat_map(|scan| scan.expire(now)));
            assert_eq!(table.expire(now), expected, "seed {seed}");
            let leases = scans.iter().map(|scan| scan.leases.len());
            assert_eq!(table.leases(), leases.sum::<usize>(), "seed {seed}");
            for (name, scan) in names.into_iter().zip(&scans) {
                let expected = scan.next_expiry().map(|_| scan.to_bytes());
                assert_eq!(
                    table.lock(name).map(LockState::to_bytes),
                    expected,
                    "seed {seed}"
                );
            }
        }
    }
}

#[test]
fn a_full_lock_refuses_as_a_scan_does() {
    for mode in [Mode::Exclusive, Mode::Shared] {
        let (mut lock, full) = (LockState::default(), MAX_LEASES as u64);
        for owner in 0..full {
            lock.decide(Instant::from_nanos(owner), owner + 1, &acquire(owner, mode));
        }
        let mut scan = Scan::decode_all(lock.to_bytes()).unwrap();
        let (now, late) = (Instant::from_nanos(full), acquire(full, mode));
        let decision = lock.decide(now, full + 1, &late);
        assert!(matches!(decision.0, Outcome::Blocked { .. }));
        assert_eq!(decision, scan.decide(now, full + 1, &late));
        assert_eq!(lock.to_bytes(), scan.to_bytes());
    }
}

/// Returns the steps of 20 cycles. In each, the oldest owner leaves, one arrives, and time passes.
fn steps_of_cycles(mode: Mode, crowd: u64) -> u64 {
    let (mut table, now) = (LockTable::default(), Instant::START);
    for owner in 0..crowd {
        table.decide(now, owner + 1, &acquire(owner, mode));
    }
    let before = STEPS.get();
    for oldest in 0..20 {
        let (now, version) = (Instant::from_millis(oldest), crowd + 2 * oldest + 1);
        let release = request(oldest + 2, Operation::Release(Release::default()));
        let (name, owner) = (&release.name, release.owner);
        assert!(table.has_lease(name, owner));
        assert!(!table.lock(name).unwrap().leases.has_token(Token(version)));
        assert_eq!(table.decide(now, version, &release).0, Outcome::Ended);
        table.apply(now, version + 1, &acquire(crowd + oldest, mode));
        assert_eq!(
            table.restart_leases(name, version - 1, now),
            Some(version + 1)
        );
        assert_eq!(table.expire(now), Vec::new());
    }
    STEPS.get() - before
}

#[test]
fn a_cycle_takes_the_same_steps_in_any_crowd() {
    for mode in [
        Mode::Exclusive,
        Mode::Shared,
        Mode::ReadLease,
        Mode::Permit(8),
        Mode::Permit(5000),
    ] {
        assert_eq!(
            steps_of_cycles(mode, 2000),
            steps_of_cycles(mode, 100),
            "{mode:?}"
        );
    }
}
