//! Resilient quorums: sets that are still quorums after any `f` of their members have failed.

use crate::error::TooComplex;
use crate::minimal::{Classes, MAX_QUORUMS, TOO_MANY_QUORUMS};
use crate::{NodeSet, Quorum};
use alloc::vec;
use alloc::vec::Vec;

/// The maximum number of combinations of member counts by class that the search looks at.
const MAX_COMBINATIONS: usize = 1 << 16;

/// Returns representatives, as [`minimal::representatives`](crate::minimal) does, of the minimal
/// sets that stay quorums after any `failures` of their members have failed. The result can be
/// empty.
///
/// A set is represented by the number of members that it has of each class. These counts are the
/// digits of a number in a mixed base. The search visits the numbers in ascending order, and so
/// visits each set after all sets that it contains.
pub(crate) fn representatives(
    quorum: &Quorum,
    classes: &Classes,
    failures: usize,
) -> Result<Vec<NodeSet>, TooComplex> {
    let digits = digits(classes)?;
    let total = digits.last().map_or(1, |digit| digit.step * digit.base);
    let mut stays: Vec<bool> = (0..total)
        .map(|number| quorum.is_quorum(set(&digits, number)))
        .collect();
    let smaller = |number: usize| {
        let has = move |digit: &&Digit| digit.of(number) > 0;
        digits
            .iter()
            .filter(has)
            .map(move |digit| number - digit.step)
    };
    for _ in 0..failures {
        // a set survives one more failure if it survives without any one of its members; the
        // empty set survives no failure
        let next = (0..total).map(|number| number > 0 && smaller(number).all(|less| stays[less]));
        stays = next.collect();
    }
    let minimal = |number: &usize| stays[*number] && !smaller(*number).any(|less| stays[less]);
    let mut found: Vec<NodeSet> = (0..total)
        .filter(minimal)
        .map(|number| set(&digits, number))
        .collect();
    if found.len() > MAX_QUORUMS {
        return Err(TOO_MANY_QUORUMS);
    }
    found.sort_unstable_by_key(|set| (set.len(), *set));
    Ok(found)
}

/// A digit of a mixed-base number: the number of members that a set has of `class`.
struct Digit {
    class: NodeSet,
    base: usize,
    step: usize,
}

impl Digit {
    const fn of(&self, number: usize) -> usize {
        number / self.step % self.base
    }
}

fn digits(classes: &Classes) -> Result<Vec<Digit>, TooComplex> {
    let mut digits = vec![];
    let mut step = 1;
    for class in classes.as_slice() {
        let base = class.len() + 1;
        digits.push(Digit {
            class: *class,
            base,
            step,
        });
        step *= base;
        if step > MAX_COMBINATIONS {
            return Err(TooComplex {
                limit: MAX_COMBINATIONS,
                what: "combinations of members",
            });
        }
    }
    Ok(digits)
}

/// Returns the set with the first members of each class, as many as the digits of `number` say.
fn set(digits: &[Digit], number: usize) -> NodeSet {
    let of_class = |digit: &Digit| digit.class.iter().take(digit.of(number));
    digits.iter().flat_map(of_class).collect()
}
