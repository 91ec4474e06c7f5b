//! The reference for the checker: a brute-force search that tries every order of every subset.

use crate::linear::Model;

/// An operation, its answer if that is relevant, and the time in which it may have taken effect.
/// Without an end, it may not have happened.
#[derive(Clone, Debug)]
pub(super) struct Item<Op, Ret> {
    pub(super) op: Op,
    pub(super) ret: Option<Ret>,
    pub(super) from: usize,
    pub(super) until: Option<usize>,
}

pub(super) type Items<M> = Vec<Item<<M as Model>::Op, <M as Model>::Ret>>;

/// Returns whether an order of `items` explains all of them from one of the states `starts`. Adds
/// the states that any partial order leads to to `met`.
pub(super) fn explained<M: Model>(
    model: &M,
    items: &Items<M>,
    starts: &[M::State],
    met: &mut Vec<M::State>,
) -> bool {
    let mut is_explained = false;
    for start in starts {
        is_explained |= extend(model, items, &mut vec![false; items.len()], start, met);
    }
    is_explained
}

fn extend<M: Model>(
    model: &M,
    items: &Items<M>,
    taken: &mut Vec<bool>,
    state: &M::State,
    met: &mut Vec<M::State>,
) -> bool {
    if !met.contains(state) {
        met.push(state.clone());
    }
    let left = |index: &usize| !taken[*index];
    let mut is_explained = (0..items.len())
        .filter(left)
        .all(|it| items[it].until.is_none());
    for next in 0..items.len() {
        let must_wait = |&other: &usize| {
            let until = items[other].until;
            !taken[other] && until.is_some_and(|until| until < items[next].from)
        };
        if taken[next] || (0..items.len()).any(|other| must_wait(&other)) {
            continue;
        }
        let Item { op, ret, .. } = &items[next];
        if let Some(after) = model.step(state, op, ret.as_ref()) {
            taken[next] = true;
            is_explained |= extend(model, items, taken, &after, met);
            taken[next] = false;
        }
    }
    is_explained
}
