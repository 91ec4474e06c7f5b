//! The difference of two encoded values, for messages.

use std::collections::BTreeMap;

use serde::de::{Deserialize as _, IgnoredAny};

use super::describe;

/// Returns the path to the first part in which two encoded values differ, and the two parts. The
/// order of a map is not a difference.
pub(crate) fn contrast(path: &str, one: &[u8], other: &[u8]) -> Option<[String; 3]> {
    if let (Some(ones), Some(others)) = (parts(one), parts(other))
        && ones.keys().eq(others.keys())
    {
        let mut unequal = ones.iter().filter(|(key, part)| others[*key] != **part);
        return unequal.find_map(|(key, it)| contrast(&format!("{path}.{key}"), it, &others[key]));
    }
    Some([path.into(), describe(one), describe(other)])
}

/// Splits an encoded struct, map or list into encoded values by their field, key or position.
fn parts(value: &[u8]) -> Option<BTreeMap<String, Vec<u8>>> {
    let (format, value) = value.split_first()?;
    let (kind, mut rest) = match value {
        [kind @ 0x80..0xa0, rest @ ..] => (kind, rest),
        [kind @ (0xdc | 0xde), _, _, rest @ ..] => (kind, rest),
        [kind @ (0xdd | 0xdf), _, _, _, _, rest @ ..] => (kind, rest),
        _ => return None,
    };
    let mut next = || {
        let before = rest;
        IgnoredAny::deserialize(&mut rmp_serde::Deserializer::new(&mut rest)).ok()?;
        Some([&[*format], &before[..before.len() - rest.len()]].concat())
    };
    let entry = |position: usize| match kind {
        0x80..0x90 | 0xde | 0xdf => Some((describe(&next()?).replace('"', ""), next()?)),
        _ => Some((position.to_string(), next()?)),
    };
    Some((0..).map_while(entry).collect())
}
