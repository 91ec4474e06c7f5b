//! Keys made of columns, and the keys that can match a predicate.

use core::cmp::Ordering;

use proptest::prelude::*;
use proptest::sample::select;
use synod_hashring::partition::{
    Column, Columns, KeyRange, Lists, MAX_RANGES, PartitionError, PartitionId, Predicate, Ranges,
    Value,
};
use synod_hashring::{KeyHash, NodeId, Replicas};

/// Values with the order of the standard library.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Plain {
    Null,
    Bool(bool),
    Int(i128),
    Bytes(Vec<u8>),
}

impl From<&Plain> for Value {
    fn from(plain: &Plain) -> Self {
        match plain {
            Plain::Null => Self::NULL,
            Plain::Bool(value) => (*value).into(),
            Plain::Int(number) => match u64::try_from(*number) {
                Ok(number) => number.into(),
                Err(_) => i64::try_from(*number).unwrap().into(),
            },
            Plain::Bytes(bytes) => bytes[..].into(),
        }
    }
}

fn plain() -> impl Strategy<Value = Plain> {
    let byte = prop_oneof![Just(0), Just(1), Just(u8::MAX), any::<u8>()];
    prop_oneof![
        Just(Plain::Null),
        any::<bool>().prop_map(Plain::Bool),
        any::<i64>().prop_map(|number| Plain::Int(number.into())),
        any::<u64>().prop_map(|number| Plain::Int(number.into())),
        (-2..3_i128).prop_map(Plain::Int),
        proptest::collection::vec(byte, 0..4).prop_map(Plain::Bytes),
    ]
}

fn key(row: &[Plain]) -> bytes::Bytes {
    let row: Vec<Value> = row.iter().map(Value::from).collect();
    Columns::new((0..row.len()).map(Column)).key(&row)
}

proptest! {
    #[test]
    fn the_order_of_keys_is_the_order_of_rows(
        one in proptest::collection::vec(plain(), 0..4),
        other in proptest::collection::vec(plain(), 0..4),
        common in proptest::collection::vec(plain(), 0..3),
    ) {
        prop_assert_eq!(key(&one).cmp(&key(&other)), one.cmp(&other));
        let [one, other] = [one, other].map(|rest| [&common[..], &rest].concat());
        prop_assert_eq!(key(&one).cmp(&key(&other)), one.cmp(&other));
        let values = |row: &[Plain]| row.iter().map(Value::from).collect::<Vec<_>>();
        prop_assert_eq!(values(&one).cmp(&values(&other)), one.cmp(&other));
    }
}

/// Other bytes would change the partition of a row.
#[test]
fn keys_never_change() {
    let row = [
        Value::NULL,
        false.into(),
        true.into(),
        (-2).into(),
        258.into(),
        "a\0b".into(),
    ];
    let columns = Columns::new((0..7).map(Column));
    let expected = b"\x01\x02\x03\x04\xff\xff\xff\xff\xff\xff\xff\xfe\x05\0\0\0\0\0\0\x01\x02\x06a\0\xffb\0\0\x01";
    assert_eq!(columns.key(&row), expected[..]);
    assert_eq!(columns.hash(&row), KeyHash::of(expected));
}

/// The syntax tree of a predicate.
#[derive(Clone, Debug)]
enum Asked {
    Compare(usize, &'static str, Plain),
    Between(usize, Plain, Plain),
    OneOf(usize, Vec<Plain>),
    StartsWith(usize, Vec<u8>),
    IsNull(usize),
    /// A condition that the crate does not support.
    Same(usize, usize),
    Not(Box<Self>),
    And(Box<Self>, Box<Self>),
    Or(Box<Self>, Box<Self>),
}

impl Asked {
    /// Evaluates the predicate by the rules of SQL: `None` is neither true nor false.
    fn of(&self, row: &[Plain]) -> Option<bool> {
        let compare = |one: &Plain, other: &Plain| {
            let known = *one != Plain::Null && *other != Plain::Null;
            known.then(|| one.cmp(other))
        };
        let and = |one: Option<bool>, other: Option<bool>| match (one, other) {
            (Some(false), _) | (_, Some(false)) => Some(false),
            (Some(true), Some(true)) => Some(true),
            _ => None,
        };
        let not = |it: Option<bool>| it.map(|it| !it);
        match self {
            Self::Compare(column, how, value) => {
                compare(&row[*column], value).map(|order| match *how {
                    "=" => order == Ordering::Equal,
                    "<" => order == Ordering::Less,
                    "<=" => order != Ordering::Greater,
                    ">" => order == Ordering::Greater,
                    _ => order != Ordering::Less,
                })
            }
            Self::Between(column, low, high) => {
                let low = compare(&row[*column], low).map(Ordering::is_ge);
                and(low, compare(&row[*column], high).map(Ordering::is_le))
            }
            Self::OneOf(column, values) => {
                let mut differs = Some(true);
                for value in values {
                    let same = compare(&row[*column], value).map(Ordering::is_eq);
                    differs = and(differs, not(same));
                }
                not(differs)
            }
            Self::StartsWith(column, prefix) => match &row[*column] {
                Plain::Null => None,
                Plain::Bytes(bytes) => Some(bytes.starts_with(prefix)),
                Plain::Bool(_) | Plain::Int(_) => Some(false),
            },
            Self::IsNull(column) => Some(row[*column] == Plain::Null),
            Self::Same(one, other) => compare(&row[*one], &row[*other]).map(Ordering::is_eq),
            Self::Not(it) => not(it.of(row)),
            Self::And(one, other) => and(one.of(row), other.of(row)),
            Self::Or(one, other) => not(and(not(one.of(row)), not(other.of(row)))),
        }
    }

    fn predicate(&self) -> Predicate {
        match self {
            Self::Compare(column, how, value) => {
                let compare = match *how {
                    "=" => Column::eq,
                    "<" => Column::lt,
                    "<=" => Column::le,
                    ">" => Column::gt,
                    _ => Column::ge,
                };
                compare(Column(*column), value)
            }
            Self::Between(column, low, high) => Column(*column).between(low, high),
            Self::OneOf(column, values) => Column(*column).one_of(values),
            Self::StartsWith(column, prefix) => Column(*column).starts_with(prefix.clone()),
            Self::IsNull(column) => Column(*column).is_null(),
            Self::Same(..) => Predicate::unknown(),
            Self::Not(it) => !it.predicate(),
            Self::And(one, other) => one.predicate().and(other.predicate()),
            Self::Or(one, other) => one.predicate().or(other.predicate()),
        }
    }
}

/// Returns values that are close to each other, so that each mistake at the end of an interval is
/// visible.
fn near() -> Vec<Plain> {
    let ints = [i64::MIN.into(), -1, 0, 1, 2, 3, 60, u64::MAX.into()];
    let bytes: [&[u8]; 7] = [b"", b"a", b"a\0", b"a\0\0", b"ab", b"b", b"\xff"];
    [Plain::Null, Plain::Bool(false), Plain::Bool(true)]
        .into_iter()
        .chain(ints.map(Plain::Int))
        .chain(bytes.map(|bytes| Plain::Bytes(bytes.to_vec())))
        .collect()
}

/// Generates comparisons of one of the first `columns`.
fn comparison(columns: usize) -> impl Strategy<Value = Asked> {
    let value = || select(near());
    let prefixes: [&[u8]; 5] = [b"", b"a", b"a\0", b"b", b"\xff"];
    prop_oneof![
        4 => (0..columns, select(vec!["=", "<", "<=", ">", ">="]), value())
            .prop_map(|(column, how, value)| Asked::Compare(column, how, value)),
        1 => (0..columns, value(), value()).prop_map(|(column, low, high)| Asked::Between(column, low, high)),
        2 => (0..columns, proptest::collection::vec(value(), 0..4))
            .prop_map(|(column, values)| Asked::OneOf(column, values)),
        1 => (0..columns, select(prefixes.map(<[u8]>::to_vec).to_vec()))
            .prop_map(|(column, prefix)| Asked::StartsWith(column, prefix)),
        1 => (0..columns).prop_map(Asked::IsNull),
    ]
}

fn asked(leaf: impl Strategy<Value = Asked> + 'static) -> impl Strategy<Value = Asked> {
    leaf.prop_recursive(4, 12, 2, |inner| {
        let pair = (inner.clone(), inner.clone())
            .prop_map(|(one, other)| (Box::new(one), Box::new(other)));
        prop_oneof![
            inner.prop_map(|it| Asked::Not(it.into())),
            pair.clone().prop_map(|(one, other)| Asked::And(one, other)),
            pair.prop_map(|(one, other)| Asked::Or(one, other)),
        ]
    })
}

fn rows() -> impl Iterator<Item = Vec<Plain>> {
    let pairs = near()
        .into_iter()
        .flat_map(|one| near().into_iter().map(move |other| (one.clone(), other)));
    pairs.map(|(one, other)| vec![one, other])
}

fn contain(ranges: &[KeyRange], key: &[u8]) -> bool {
    ranges.iter().any(|range| range.contains(key))
}

proptest! {
    #[test]
    fn no_matching_row_is_missed(
        asked in asked(prop_oneof![8 => comparison(2), 1 => Just(Asked::Same(0, 1))]),
        by in select(vec![vec![0], vec![1], vec![0, 1], vec![1, 0]]),
        cuts in proptest::collection::vec((select(near()), select(near())), 0..12),
    ) {
        let predicate = asked.predicate();
        let columns = Columns::new(by.into_iter().map(Column));
        let keys = columns.keys(&predicate);
        for pair in keys.windows(2) {
            prop_assert!(pair[0].end().is_some_and(|end| end < pair[1].start()), "{:?}", keys);
        }
        let key = |row: &[Plain]| columns.key(&row.iter().map(Value::from).collect::<Vec<_>>());

        let mut ranges = Ranges::new(Replicas::new([NodeId(1)]).unwrap()).unwrap();
        let mut lists = Lists::new(Some(PartitionId(0)));
        for (place, (one, other)) in (0..).zip(cuts) {
            let cut = key(&[one, other]);
            // A repeated split is refused.
            let _ = ranges.split(ranges.locate(&cut).id, cut.clone());
            lists.insert(cut, PartitionId(place % 5)).unwrap();
        }
        let touched: Vec<_> = ranges.touched(&keys).map(|partition| partition.id).collect();
        let in_order = ranges.iter().map(|partition| partition.id).filter(|id| touched.contains(id));
        prop_assert!(touched.iter().copied().eq(in_order), "each once, in order");
        let listed = lists.touched(&keys);
        let hashes = columns.hashes(&predicate);
        for row in rows().filter(|row| asked.of(row) == Some(true)) {
            let key = key(&row);
            prop_assert!(contain(&keys, &key), "{:?} {:?}", row, keys);
            prop_assert!(touched.contains(&ranges.locate(&key).id));
            prop_assert!(listed.contains(&lists.locate(&key).unwrap()));
            prop_assert!(hashes.as_ref().is_none_or(|hashes| hashes.contains(&KeyHash::of(&key))));
        }
    }

    #[test]
    fn the_result_for_one_column_is_exact(asked in asked(comparison(1))) {
        let keys = Columns::new([Column(0)]).keys(&asked.predicate());
        for value in near() {
            let row = [value];
            prop_assert_eq!(contain(&keys, &key(&row)), asked.of(&row) == Some(true), "{:?} {:?}", row, keys);
        }
    }

    #[test]
    fn the_result_after_single_values_is_exact(
        first in proptest::collection::vec(select(near()), 0..4),
        second in comparison(1),
    ) {
        let first = Asked::OneOf(1, first);
        let keys = Columns::new([Column(1), Column(0)]).keys(&second.predicate().and(first.predicate()));
        for row in rows() {
            let found = contain(&keys, &key(&[row[1].clone(), row[0].clone()]));
            let wanted = first.of(&row) == Some(true) && second.of(&row) == Some(true);
            prop_assert_eq!(found, wanted, "{:?} {:?}", row, keys);
        }
    }
}

#[test]
fn short_intervals_are_single_values() {
    let columns = Columns::new([Column(0)]);
    let hashes = columns.hashes(&Column(0).between(-2, 1)).unwrap();
    let expected = [-2, -1, 0, 1].map(|number| columns.hash(&[number.into()]));
    assert_eq!(hashes, expected);
    assert_eq!(columns.hashes(&Column(0).between(0, 1000)), None);
    assert_eq!(columns.hashes(&Column(1).eq(1)), None);
    assert_eq!(columns.hashes(&Column(0).eq(Value::NULL)), Some(vec![]));
}

#[test]
fn lists_return_the_common_partition_only_if_necessary() {
    let columns = Columns::new([Column(0)]);
    let key = |name: &str| columns.key(&[name.into()]);
    let [named, rest] = [1, 2].map(PartitionId);
    let mut lists = Lists::new(None);
    assert_eq!(lists.insert(key("DE"), named), Ok(None));
    assert_eq!(
        lists.locate(b"x"),
        Err(PartitionError::Unlisted("x".into()))
    );
    let touched =
        |lists: &Lists, asked: Predicate| Vec::from_iter(lists.touched(&columns.keys(&asked)));
    assert_eq!(touched(&lists, Column(0).eq("FR")), []);

    let mut lists = Lists::new(Some(rest));
    assert_eq!(lists.insert(key("DE"), named), Ok(Some(rest)));
    assert_eq!(touched(&lists, Column(0).eq("DE")), [named]);
    assert_eq!(touched(&lists, Column(0).eq("FR")), [rest]);
    assert_eq!(touched(&lists, Column(0).ge("DE")), [named, rest]);
    assert_eq!(touched(&lists, Column(0).ge("DF")), [rest]);
    let stored = serde_json::to_string(&lists).unwrap();
    assert_eq!(serde_json::from_str::<Lists>(&stored).unwrap(), lists);
    assert_eq!(lists.remove(&key("DE")), Some(named));
    assert_eq!(lists.locate(&key("DE")), Ok(rest));
}

#[test]
fn large_predicates_are_limited_and_miss_no_row() {
    let (a, b) = (Column(0), Column(1));
    let columns = Columns::new([a, b]);
    let row: [Value; 2] = [6.into(), 8.into()];
    let finds = |predicate: &Predicate| contain(&columns.keys(predicate), &columns.key(&row));

    let mut deep = a.eq(6);
    for _ in 0..100_000 {
        deep = !(!deep).or(b.gt(100));
    }
    assert!(finds(&deep));

    // There are too many pairs, so the second column is ignored.
    let even = |column: Column, count| column.one_of((0..count).map(|number: u64| 2 * number));
    let grid = |size| even(a, size).and(even(b, size));
    assert_eq!(columns.keys(&grid(1000)).len(), 1000);
    assert_eq!(columns.hashes(&grid(1000)), None);
    assert_eq!(columns.hashes(&grid(100)).unwrap().len(), 10_000);
    assert_eq!(
        columns.keys(&even(a, MAX_RANGES as u64 + 1)),
        [KeyRange::all()]
    );

    // The product of two lists of alternatives that cannot be merged.
    let pairs = |from: u64| {
        let pairs = (from..from + 2000).map(|number| a.eq(number).and(b.eq(number + 2)));
        pairs.reduce(Predicate::or).unwrap()
    };
    assert!(finds(&pairs(0)));
    assert_eq!(columns.keys(&pairs(0)).len(), 2000);
    let product = pairs(0).and(pairs(5));
    assert_eq!(columns.keys(&product), [KeyRange::all()]);
    assert_eq!(
        columns.keys(&!product.and(a.eq(1))),
        [KeyRange::all()],
        "it stays unknown"
    );
}
