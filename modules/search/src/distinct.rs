//! [`LeastDistinct`]: a ranking in which each item has one place.

use std::collections::{BTreeMap, BTreeSet};

/// Keeps the items with the least keys. An item that is offered again keeps the lesser of its keys.
pub(crate) struct LeastDistinct<K, T> {
    ranking: BTreeSet<(K, T)>,
    keys: BTreeMap<T, K>,
    len_max: usize,
}

impl<K: Ord + Clone, T: Ord + Clone> LeastDistinct<K, T> {
    pub(crate) fn new(len_max: usize) -> Self {
        Self { ranking: BTreeSet::new(), keys: BTreeMap::new(), len_max }
    }

    /// Whether no item with this key would be kept.
    pub(crate) fn is_beyond(&self, key: &K) -> bool {
        self.ranking.len() >= self.len_max && self.ranking.last().is_none_or(|last| last.0 < *key)
    }

    /// Returns whether there is one item more than before.
    pub(crate) fn offer(&mut self, key: K, item: T) -> bool {
        if self.is_beyond(&key) || self.keys.get(&item).is_some_and(|known| *known <= key) {
            return false;
        }
        let len = self.ranking.len();
        if let Some(known) = self.keys.insert(item.clone(), key.clone()) {
            self.ranking.remove(&(known, item.clone()));
        }
        self.ranking.insert((key, item));
        if self.ranking.len() > self.len_max
            && let Some((_, dropped)) = self.ranking.pop_last()
        {
            self.keys.remove(&dropped);
        }
        self.ranking.len() > len
    }

    pub(crate) fn into_sorted(self) -> impl ExactSizeIterator<Item = (K, T)> {
        self.ranking.into_iter()
    }
}
