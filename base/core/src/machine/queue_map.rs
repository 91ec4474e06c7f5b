//! An ordered map for numbered requests.

use alloc::collections::VecDeque;
use core::hash::{Hash, Hasher};

/// The most slots that an empty map keeps. A usual number of requests then allocates nothing.
const KEPT_SLOTS: usize = 1024;

/// An ordered map whose keys mostly come and go in ascending order, which takes constant time.
///
/// Other look-ups and removals are binary searches. An insertion below the highest key moves the
/// entries between it and the nearer end.
#[derive(Clone, Debug)]
pub struct QueueMap<K, V> {
    /// Sorted by key. A removal leaves a gap, but never in the first slot.
    slots: VecDeque<(K, Option<V>)>,
    len: usize,
}

impl<K, V> Default for QueueMap<K, V> {
    fn default() -> Self {
        Self {
            slots: VecDeque::new(),
            len: 0,
        }
    }
}

impl<K: Ord + Copy, V> QueueMap<K, V> {
    /// Returns the number of entries.
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns whether there are no entries.
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Sets the value of `key`.
    #[inline]
    pub fn insert(&mut self, key: K, value: V) {
        if self.slots.back().is_none_or(|(last, _)| *last < key) {
            self.slots.push_back((key, Some(value)));
        } else {
            self.insert_within(key, value);
        }
        self.len += 1;
    }

    /// Removes `key`, and returns its value.
    #[inline]
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let value = if self.slots.front()?.0 == *key {
            self.slots.pop_front()?.1?
        } else {
            self.slot(key)?.take()?
        };
        self.len -= 1;
        if self.slots.len() > self.len || self.slots.capacity() > KEPT_SLOTS {
            self.trim();
        }
        Some(value)
    }

    /// Returns the values in the order of their keys.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.slots.iter_mut().filter_map(|slot| slot.1.as_mut())
    }

    /// Takes the values in the order of their keys.
    pub fn into_values(self) -> impl Iterator<Item = V> {
        self.slots.into_iter().filter_map(|slot| slot.1)
    }

    /// Returns the value of `key`.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.slots[self.position(key).ok()?].1.as_ref()
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.slot(key)?.as_mut()
    }

    pub(crate) fn first_key(&self) -> Option<K> {
        self.slots.front().map(|slot| slot.0)
    }

    pub(crate) fn pop_first(&mut self) -> Option<(K, V)> {
        let key = self.first_key()?;
        Some((key, self.remove(&key)?))
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (K, &V)> {
        let slots = self.slots.iter();
        slots.filter_map(|(key, value)| Some((*key, value.as_ref()?)))
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    #[cold]
    fn insert_within(&mut self, key: K, value: V) {
        match self.position(&key) {
            Ok(at) => self.len -= usize::from(self.slots[at].1.replace(value).is_some()),
            Err(at) => self.slots.insert(at, (key, Some(value))),
        }
    }

    /// Frees gaps and spare slots after a removal.
    #[cold]
    fn trim(&mut self) {
        while let Some((_, None)) = self.slots.front() {
            self.slots.pop_front();
        }
        // One old entry must not keep the slots of all later ones.
        if self.slots.len() > 2 * self.len {
            self.slots.retain(|(_, value)| value.is_some());
        }
        if self.slots.capacity() > KEPT_SLOTS.max(4 * self.slots.len()) {
            self.slots.shrink_to(self.slots.capacity() / 2);
        }
    }

    fn slot(&mut self, key: &K) -> Option<&mut Option<V>> {
        let at = self.position(key).ok()?;
        Some(&mut self.slots[at].1)
    }

    /// Returns the slot of `key`, or the place for it.
    #[inline]
    fn position(&self, key: &K) -> Result<usize, usize> {
        match (self.slots.front(), self.slots.back()) {
            (Some((first, _)), _) if first == key => Ok(0),
            (_, Some((last, _))) if last == key => Ok(self.slots.len() - 1),
            (_, Some((last, _))) if last > key => self.slots.binary_search_by_key(key, |it| it.0),
            _ => Err(self.slots.len()),
        }
    }
}

// Comparisons and hashes ignore the gaps.
impl<K: Ord + Copy, V: PartialEq> PartialEq for QueueMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Ord + Copy, V: Eq> Eq for QueueMap<K, V> {}

impl<K: Ord + Copy + Hash, V: Hash> Hash for QueueMap<K, V> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.len.hash(hasher);
        self.iter().for_each(|entry| entry.hash(hasher));
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use super::*;
    use crate::machine::Rng;

    #[test]
    fn it_equals_a_tree_and_keeps_few_gaps() {
        let (mut map, mut tree, mut rng) = (QueueMap::default(), BTreeMap::new(), Rng::new(1));
        for step in 0..5000 {
            let key = step % 1000 / 40 + rng.below(8);
            assert_eq!(map.get(&key), tree.get(&key));
            if rng.below(3) == 0 {
                map.insert(key, step);
                tree.insert(key, step);
            } else {
                assert_eq!(map.remove(&key), tree.remove(&key));
            }

            assert!(map.iter().eq(tree.iter().map(|(key, it)| (*key, it))));
            assert_eq!(map.first_key(), tree.keys().next().copied());
            assert_eq!(map.len(), tree.len());
            assert!(map.slots.len() <= 2 * tree.len());
        }

        (0..100_000).for_each(|key| map.insert(key, 0));
        while map.pop_first().is_some() {}
        assert!(map.slots.capacity() <= KEPT_SLOTS);
    }
}
