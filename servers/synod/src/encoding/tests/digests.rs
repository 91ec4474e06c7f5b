//! Correct states have equal digests, and other states do not.

use std::borrow::Cow;
use std::collections::{BTreeMap, BinaryHeap, HashMap, HashSet, LinkedList, VecDeque};
use std::sync::Mutex;

use serde::Serialize;

use super::{Adjacent, Command, Field, Flat, Internal, Newtype, Unit, Untagged};
use crate::encoding::digest;

type Set = HashSet<u32>;

/// Returns the same items, in another order at each call.
fn set() -> Set {
    (0..40).collect()
}

fn list() -> Vec<u32> {
    set().into_iter().collect()
}

#[track_caller]
fn of<T: Serialize>(value: T) -> u64 {
    digest(&value).unwrap()
}

/// Returns the digests of a value in each kind of position.
fn everywhere<T: Serialize>(make: impl Fn() -> T) -> [u64; 13] {
    let field = || Field { x: make() };
    [
        of(make()),
        of(field()),
        of(Box::new(field())),
        of((&field(), 1)),
        of(Some(Newtype(make()))),
        of(Ok::<_, ()>([make()])),
        of(vec![make()]),
        of(HashMap::from([(1, field())])),
        of(BTreeMap::from([(1, vec![Some(Box::new(field()))])])),
        of(Flat { inner: field() }),
        of(Internal::Only { x: make() }),
        of(Adjacent::Only { x: make() }),
        of(Mutex::new(Untagged::Only { x: make() })),
    ]
}

#[track_caller]
fn agrees<T: Serialize>(make: impl Fn() -> T) {
    assert_eq!(everywhere(&make), everywhere(&make));
}

#[track_caller]
fn differs<T: Serialize>(make: impl Fn() -> T) {
    let pairs = everywhere(&make).into_iter().zip(everywhere(&make));
    for (position, (one, other)) in pairs.enumerate() {
        assert_ne!(one, other, "position {position}");
    }
}

#[test]
fn the_order_of_a_set_does_not_count() {
    agrees(set);
    agrees(|| BinaryHeap::from(list()));
    agrees(|| HashMap::<_, _>::from_iter(set().into_iter().map(|key| (key, set()))));
}

#[test]
fn the_order_of_a_list_counts() {
    differs(list);
    differs(|| VecDeque::from(list()));
    differs(|| LinkedList::from_iter(list()));
    differs(|| list().into_boxed_slice());
    differs(|| Cow::<[u32]>::Owned(list()));
    differs(|| <[u32; 32]>::try_from(&list()[..32]).unwrap());
    let stored = Field { x: list() };
    assert_eq!(of(Cow::Borrowed(&stored)), of(stored.clone()));
}

#[test]
fn allowed_changes_of_types_keep_the_digest() {
    #[derive(Serialize)]
    enum First {
        Add { a: u8, b: i16, c: Vec<f32> },
    }
    #[derive(Serialize)]
    enum Second {
        _Clear,
        Add {
            c: Option<Vec<f64>>,
            #[serde(skip_serializing_if = "Option::is_none")]
            d: Option<u8>,
            b: i128,
            a: Option<u128>,
        },
    }
    let first = || First::Add {
        a: 200,
        b: -200,
        c: vec![1.5, 0.0, f32::NAN],
    };
    let second = || Second::Add {
        c: Some(vec![1.5, -0.0, -f64::NAN]),
        d: None,
        b: -200,
        a: Some(200),
    };
    assert_eq!(everywhere(first), everywhere(second));
    assert_eq!(of(u64::MAX), of(i128::from(u64::MAX)));
    let flat = || Flat {
        inner: Field { x: vec![1, 2] },
    };
    assert_eq!(everywhere(flat), everywhere(|| Some(flat())));
}

#[test]
fn different_values_have_different_digests() {
    let digests = [
        of(None::<()>),
        of(Some(())),
        of(Some(Some(()))),
        of(BinaryHeap::from([1, 1])),
        of(BinaryHeap::from([2, 2])),
        of(BinaryHeap::from([0, 2])),
        of(BTreeMap::from([(1, 2), (3, 4)])),
        of(BTreeMap::from([(1, 4), (3, 2)])),
        of(BTreeMap::from([(2, 1), (4, 3)])),
        of((vec![1], vec![2, 3])),
        of((vec![1, 2], vec![3])),
        of(("a", "bc")),
        of(("ab", "c")),
        of(Ok::<u8, u8>(1)),
        of(Err::<u8, u8>(1)),
    ];
    assert_eq!(HashSet::from(digests).len(), digests.len());
}

#[test]
fn a_decimal_zero_has_no_sign() {
    assert_eq!(of("-0.00"), of("0.00"));
    assert_ne!(of("-0.01"), of("0.01"));
    assert_ne!(of("-"), of(""));
}

#[test]
fn the_digest_never_changes() {
    let state = (
        (true, 'é', -300, u128::MAX, 1.5, f64::NAN, c"bytes", Unit),
        [Command::Clear, Command::Add { item: Some(None) }],
        (Command::Pair(1, 2.0), Adjacent::Only { x: set() }),
        BTreeMap::from([("key", Field { x: vec![2, 1] })]),
    );
    assert_eq!(of(state), 8_601_606_240_868_748_211);
}

/// Release 0.1.2 has these values. In several of these positions, release 0.1.1 ignored the order.
#[test]
fn the_digest_of_a_list_never_changes_in_any_position() {
    #[derive(Serialize)]
    #[serde(transparent)]
    struct Transparent(Vec<u32>);

    #[derive(Serialize, Clone)]
    #[serde(into = "Vec<u32>")]
    struct Converted;

    impl From<Converted> for Vec<u32> {
        fn from(_: Converted) -> Self {
            vec![2, 1]
        }
    }

    let digests = [
        of(everywhere(|| vec![2, 1])),
        of(everywhere(set)),
        of(Transparent(vec![2, 1])),
        of(Converted),
        of(Mutex::new(vec![2, 1])),
        of(serde_json::json!({ "x": [2, 1] })),
    ];
    let list = 14_789_046_593_781_805_569;
    let (lists, sets) = (1_770_478_646_106_456_367, 10_717_229_533_446_048_589);
    assert_eq!(
        digests,
        [lists, sets, list, list, list, 12_767_783_588_704_785_824]
    );
}
