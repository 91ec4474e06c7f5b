//! The bytes of records, requests and outcomes.

use std::fmt::Debug;
use std::time::Duration;

use synod_core::{Decode, Encode, Instant};
use synod_lock::protocol::{
    ClaimId, ClientId, LeaseState, Operation, Outcome, Owner, Release, Request, Terms, Waiting,
};
use synod_lock::server::LockState;
use synod_lock::{Mode, Token};

const TIME: Duration = Duration::from_nanos(8);
const OWNER: &str = "1:8 0:8 2:8 3:8";

/// `fields` are little-endian numbers as `value:bytes`, or single bytes.
#[track_caller]
fn pinned<T: Encode + Decode + PartialEq + Debug>(value: T, fields: &str) {
    let bytes = Vec::from_iter(fields.split(' ').flat_map(|field| {
        let (number, len) = field.split_once(':').unwrap_or((field, "1"));
        number.parse::<u64>().unwrap().to_le_bytes()[..len.parse().unwrap()].to_vec()
    }));
    assert_eq!(value.to_bytes(), bytes);
    for end in 0..bytes.len() {
        T::decode_all(bytes[..end].to_vec().into()).unwrap_err();
    }
    assert_eq!(T::decode_all(bytes.into()), Ok(value));
}

#[test]
fn version_1_has_these_bytes() {
    let owner = Owner {
        client: ClientId(1),
        claim: ClaimId(2),
        serial: 3,
    };
    let request = |operation| Request {
        name: "a".into(),
        owner,
        operation,
    };
    let acquire = |waiting| {
        Operation::Acquire(Terms {
            mode: Mode::Permit(5),
            ttl: TIME,
            label: "b".into(),
            waiting,
        })
    };
    let token = Token(7);
    let release = Release {
        linger: TIME,
        used: token,
        is_retry: true,
    };
    for (operation, fields) in [
        (acquire(Waiting::No), "1 4 5:4 8:8 1:4 98 0"),
        (acquire(Waiting::InQueue), "1 4 5:4 8:8 1:4 98 1"),
        (acquire(Waiting::Unordered), "1 4 5:4 8:8 1:4 98 2"),
        (Operation::Renew { token, ttl: TIME }, "2 7:8 8:8"),
        (Operation::Release(release), "3 8:8 7:8 1"),
        (Operation::Break("b".into()), "4 1:4 98"),
        (Operation::Inspect, "5"),
    ] {
        pinned(request(operation), &format!("1:4 97 {OWNER} {fields}"));
    }

    let mut state = LockState::default();
    let lease = format!("1:4 {OWNER} 1:4 98 4 5:4 2 7:8");
    let granted = state.apply(Instant::from_nanos(10), 7, &request(acquire(Waiting::No)));
    pinned(granted.outcome, "1 7:8");
    let leases = state.inspect(Instant::from_nanos(12));
    pinned(Outcome::Leases(leases), &format!("7 {lease} 2:8 6:8"));
    pinned(state, &format!("1 {lease} 10:8 18:8 8:8 7:8 0"));
    pinned(
        Outcome::Blocked {
            by: "b".into(),
            retry_after: TIME,
        },
        "2 1:4 98 8:8",
    );
    pinned(Outcome::Ended, "3");
    pinned(Outcome::NotHeld, "4");
    pinned(Outcome::Recalled, "5");
    pinned(Outcome::Broken("".into()), "6 0:4");
    pinned(Mode::Exclusive, "1");
    pinned(Mode::Shared, "2");
    pinned(Mode::ReadLease, "3");
    pinned(LeaseState::Waiting, "1");
    pinned(LeaseState::Lingering, "3");
    pinned(LeaseState::Broken("".into()), "4 0:4");
}
