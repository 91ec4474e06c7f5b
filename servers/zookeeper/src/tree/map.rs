//! A persistent ordered map: a B+ tree whose pages are shared between clones and copied on write.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::{mem, slice};

/// The most entries of a page. The first write after a clone copies one page of each level.
const MAX_ENTRIES: usize = 32;

/// A page with fewer entries is merged with a neighbour.
const MIN_ENTRIES: usize = MAX_ENTRIES / 4;

/// A value that contains its key, so that the map stores no second copy of the key.
pub(super) trait Keyed: Clone {
    fn key(&self) -> &[u8];
}

impl Keyed for Arc<[u8]> {
    fn key(&self) -> &[u8] {
        self
    }
}

/// Values in the order of their keys. A clone copies the root page and shares all other pages.
#[derive(Clone)]
pub(super) struct Map<T> {
    root: Page<T>,
    len: usize,
}

/// The vector of a page has little spare capacity, so a page that is half full wastes no memory,
/// and the order of insertions does not matter.
#[derive(Clone)]
enum Page<T> {
    Leaf(Vec<T>),
    Branch(Vec<Link<T>>),
}

#[derive(Clone)]
struct Link<T> {
    /// The lower bound of the keys in `page`. It is empty in the first link of each level. It is a
    /// copy, because a shared value would keep its data in memory after its removal.
    low: Arc<[u8]>,
    page: Arc<Page<T>>,
}

impl<T: Keyed> Map<T> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&T> {
        let mut page = &self.root;
        loop {
            match page {
                Page::Branch(links) => page = &links[route(links, key)].page,
                Page::Leaf(values) => return search(values, key).ok().map(|at| &values[at]),
            }
        }
    }

    /// Returns a value that no clone of the map can see. The caller must not change its key.
    pub(super) fn get_mut(&mut self, key: &[u8]) -> Option<&mut T> {
        let mut page = &mut self.root;
        loop {
            match page {
                Page::Branch(links) => {
                    let at = route(links, key);
                    page = Arc::make_mut(&mut links[at].page);
                }
                Page::Leaf(values) => return search(values, key).ok().map(|at| &mut values[at]),
            }
        }
    }

    /// Adds a value whose key is not in the map.
    pub(super) fn insert(&mut self, value: T) {
        self.root.insert(value);
        self.len += 1;
        if let Some(right) = self.root.split_if_overfull() {
            let left = Link {
                low: Arc::default(),
                page: Arc::new(mem::replace(&mut self.root, Page::Leaf(Vec::new()))),
            };
            self.root = Page::Branch(alloc::vec![left, right]);
        }
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<T> {
        let value = self.root.remove(key)?;
        self.len -= 1;
        if let Page::Branch(links) = &mut self.root
            && links.len() == 1
        {
            self.root = Arc::unwrap_or_clone(links.remove(0).page);
        }
        Some(value)
    }

    /// Returns the values whose keys are not less than `first`, in order.
    pub(super) fn iter_from(&self, first: &[u8]) -> Iter<'_, T> {
        let mut iter = Iter {
            branches: Vec::new(),
            leaf: [].iter(),
        };
        iter.descend(&self.root, first);
        iter
    }

    /// Drops the map, and passes the values of the pages that no clone shares to `consume`.
    pub(super) fn dismantle(self, consume: &mut impl FnMut(T)) {
        self.root.dismantle(consume);
    }
}

impl<T> Default for Map<T> {
    fn default() -> Self {
        Self {
            root: Page::Leaf(Vec::new()),
            len: 0,
        }
    }
}

impl<T: Keyed> Page<T> {
    fn len(&self) -> usize {
        match self {
            Self::Leaf(values) => values.len(),
            Self::Branch(links) => links.len(),
        }
    }

    /// Inserts below this page. The caller splits the page if it has become too large.
    fn insert(&mut self, value: T) {
        match self {
            Self::Leaf(values) => {
                let at = search(values, value.key()).err();
                insert_tightly(
                    values,
                    at.expect("the caller knows that the key is new"),
                    value,
                );
            }
            Self::Branch(links) => {
                let at = route(links, value.key());
                let child = Arc::make_mut(&mut links[at].page);
                child.insert(value);
                if let Some(right) = child.split_if_overfull() {
                    insert_tightly(links, at + 1, right);
                }
            }
        }
    }

    /// Removes below this page. The caller merges the page if it has become too small.
    fn remove(&mut self, key: &[u8]) -> Option<T> {
        match self {
            Self::Leaf(values) => {
                let at = search(values, key).ok()?;
                Some(remove_tightly(values, at))
            }
            Self::Branch(links) => {
                let at = route(links, key);
                let child = Arc::make_mut(&mut links[at].page);
                let value = child.remove(key)?;
                if child.len() < MIN_ENTRIES {
                    Self::merge_with_next(links, at.saturating_sub(1));
                }
                Some(value)
            }
        }
    }

    /// Joins the pages `at` and `at + 1`, and splits them evenly if they do not fit into one.
    fn merge_with_next(links: &mut Vec<Link<T>>, at: usize) {
        let right = Arc::unwrap_or_clone(remove_tightly(links, at + 1).page);
        let left = Arc::make_mut(&mut links[at].page);
        match (&mut *left, right) {
            (Self::Leaf(left), Self::Leaf(right)) => append_tightly(left, right),
            (Self::Branch(left), Self::Branch(right)) => append_tightly(left, right),
            (Self::Leaf(_), Self::Branch(_)) | (Self::Branch(_), Self::Leaf(_)) => {
                unreachable!("all leaves have the same depth")
            }
        }
        if let Some(right) = left.split_if_overfull() {
            insert_tightly(links, at + 1, right);
        }
    }

    /// Moves the upper half of a page with too many entries into a new page.
    fn split_if_overfull(&mut self) -> Option<Link<T>> {
        if self.len() <= MAX_ENTRIES {
            return None;
        }
        Some(match self {
            Self::Leaf(values) => {
                let right = split_tightly(values);
                Link {
                    low: right[0].key().into(),
                    page: Arc::new(Self::Leaf(right)),
                }
            }
            Self::Branch(links) => {
                let right = split_tightly(links);
                Link {
                    low: Arc::clone(&right[0].low),
                    page: Arc::new(Self::Branch(right)),
                }
            }
        })
    }

    fn dismantle(self, consume: &mut impl FnMut(T)) {
        match self {
            Self::Leaf(values) => values.into_iter().for_each(consume),
            Self::Branch(links) => links
                .into_iter()
                .filter_map(|link| Arc::into_inner(link.page))
                .for_each(|page| page.dismantle(consume)),
        }
    }
}

fn search<T: Keyed>(values: &[T], key: &[u8]) -> Result<usize, usize> {
    let at = partition_point(values, |value| value.key() < key);
    match values.get(at) {
        Some(value) if value.key() == key => Ok(at),
        _ => Err(at),
    }
}

/// Returns the position of the link whose range contains `key`.
fn route<T>(links: &[Link<T>], key: &[u8]) -> usize {
    partition_point(&links[1..], |link| *link.low <= *key)
}

/// Does the work of `slice::partition_point` by two linear scans, first in strides and then within
/// one. Each key is in an allocation of its own. A binary search waits for one cache miss after the
/// other, whereas the processor overlaps the misses of a scan.
fn partition_point<E>(entries: &[E], is_before: impl Fn(&E) -> bool) -> usize {
    const STRIDE: usize = 5;
    let mut at = 0;
    while entries.get(at + STRIDE - 1).is_some_and(&is_before) {
        at += STRIDE;
    }
    while entries.get(at).is_some_and(&is_before) {
        at += 1;
    }
    at
}

/// Grows a full vector by a quarter, where `Vec::insert` would double it.
fn insert_tightly<E>(entries: &mut Vec<E>, at: usize, entry: E) {
    if entries.len() == entries.capacity() {
        set_spare_capacity(entries, entries.len() / 4 + 1);
    }
    entries.insert(at, entry);
}

fn remove_tightly<E>(entries: &mut Vec<E>, at: usize) -> E {
    let entry = entries.remove(at);
    if entries.len() < entries.capacity() / 2 {
        set_spare_capacity(entries, 0);
    }
    entry
}

fn append_tightly<E>(entries: &mut Vec<E>, more: Vec<E>) {
    set_spare_capacity(entries, more.len());
    entries.extend(more);
}

fn split_tightly<E>(entries: &mut Vec<E>) -> Vec<E> {
    let right = entries.split_off(entries.len() / 2);
    set_spare_capacity(entries, 0);
    right
}

/// Moves the entries into a new allocation. The old one stays whole, so the allocator can give it
/// to the next page of that size. With `reserve_exact` and `shrink_to_fit`, glibc's `realloc`
/// leaves fragments that cost up to 20 bytes for each node in `servers/zookeeper/benches/tree.rs`.
fn set_spare_capacity<E>(entries: &mut Vec<E>, spare: usize) {
    let mut moved = Vec::with_capacity(entries.len() + spare);
    moved.append(entries);
    *entries = moved;
}

/// An iterator over the values of a [`Map`].
pub(super) struct Iter<'a, T> {
    /// For each level above the current leaf, the links that are still to be visited.
    branches: Vec<slice::Iter<'a, Link<T>>>,
    leaf: slice::Iter<'a, T>,
}

impl<'a, T: Keyed> Iter<'a, T> {
    /// Moves to the first value below `page` whose key is not less than `first`.
    fn descend(&mut self, mut page: &'a Page<T>, first: &[u8]) {
        loop {
            match page {
                Page::Branch(links) => {
                    let at = route(links, first);
                    self.branches.push(links[at + 1..].iter());
                    page = &links[at].page;
                }
                Page::Leaf(values) => {
                    let (Ok(at) | Err(at)) = search(values, first);
                    self.leaf = values[at..].iter();
                    return;
                }
            }
        }
    }
}

impl<'a, T: Keyed> Iterator for Iter<'a, T> {
    type Item = &'a T;

    fn next(&mut self) -> Option<&'a T> {
        loop {
            if let Some(value) = self.leaf.next() {
                return Some(value);
            }
            match self.branches.last_mut()?.next() {
                Some(link) => self.descend(&link.page, &[]),
                None => drop(self.branches.pop()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use synod_core::machine::Rng;

    use super::*;

    type Key = Arc<[u8]>;

    /// Checks the sizes of all pages below `page`, and returns its height.
    fn checked_height(page: &Page<Key>) -> usize {
        let Page::Branch(links) = page else {
            return 1;
        };
        let heights = BTreeSet::from_iter(links.iter().map(|link| {
            assert!((MIN_ENTRIES..=MAX_ENTRIES).contains(&link.page.len()));
            checked_height(&link.page)
        }));
        assert_eq!(heights.len(), 1);
        1 + heights.first().unwrap()
    }

    #[test]
    fn a_map_and_its_clones_equal_ordered_sets_while_it_grows_to_three_levels_and_empties() {
        let mut rng = Rng::new(1);
        let mut map = Map::<Key>::default();
        let mut set = BTreeSet::<Key>::new();
        let mut clones = Vec::new();
        let mut keys = Vec::from_iter((0..2000_u16).map(|number| Key::from(number.to_be_bytes())));
        // The first round inserts each key, and the second round removes it.
        for _ in 0..2 {
            rng.shuffle(&mut keys);
            for (step, key) in keys.iter().enumerate() {
                assert_eq!(map.get(key), set.get(key));
                let removed = map.remove(key);
                assert_eq!(removed, set.take(key));
                if removed.is_none() {
                    map.insert(key.clone());
                    set.insert(key.clone());
                }
                if step % 250 == 0 {
                    clones.push((map.clone(), set.clone()));
                }
            }
        }
        assert!(map.is_empty());
        assert_eq!(checked_height(&map.root), 1);
        let heights = clones.iter().map(|(map, _)| checked_height(&map.root));
        assert_eq!(heights.max(), Some(3));
        for (map, set) in &clones {
            let first = rng.pick(&keys).unwrap();
            assert_eq!(map.len(), set.len());
            assert!(map.iter_from(&[]).eq(set));
            assert!(map.iter_from(first).eq(set.range(first.clone()..)));
        }
    }
}
