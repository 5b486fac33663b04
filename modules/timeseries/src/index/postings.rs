//! [`Postings`]: the labels of each series, and the series of each label.
//!
//! The maps are trees, because a hash table that grows would hold up its thread.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use ferrokit_module::pace;
use ferrokit_module::store::Store;

use crate::fields::Put;
use crate::filter::{Filter, Matcher};
use crate::labels::Labels;

pub(crate) type Key = Arc<[u8]>;

/// Estimates of what the allocator and the trees add to a series, a label and a posting.
const SERIES_BYTES: usize = 96;
const LABEL_BYTES: usize = 272;
const POSTING_BYTES: usize = 28;

#[derive(Default)]
pub(super) struct Postings {
    series: BTreeMap<Key, Labels>,
    by_label: BTreeMap<Box<[u8]>, BTreeSet<Key>>,
    bytes: usize,
}

impl Postings {
    pub(super) fn len(&self) -> usize {
        self.series.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Without labels, the key is forgotten. Returns whether it is a new one.
    pub(super) fn set(&mut self, key: &[u8], labels: Labels) -> bool {
        if self.series.get(key).map_or(labels.is_empty(), |old| *old == labels) {
            return false;
        }
        let existed = self.remove(key);
        if !labels.is_empty() {
            self.insert(key.into(), labels);
        }
        !existed
    }

    fn insert(&mut self, key: Key, labels: Labels) {
        for (name, value) in labels.iter() {
            let label = label_of(name, value);
            let label_bytes = LABEL_BYTES + label.len();
            let keys = self.by_label.entry(label).or_default();
            self.bytes += POSTING_BYTES + if keys.is_empty() { label_bytes } else { 0 };
            keys.insert(Arc::clone(&key));
        }
        self.bytes += SERIES_BYTES + key.len() + labels.stored().len();
        self.series.insert(key, labels);
    }

    fn remove(&mut self, key: &[u8]) -> bool {
        let Some(labels) = self.series.remove(key) else { return false };
        self.bytes -= SERIES_BYTES + key.len() + labels.stored().len();
        for (name, value) in labels.iter() {
            let label = label_of(name, value);
            let Some(keys) = self.by_label.get_mut(&label) else { continue };
            keys.remove(key);
            self.bytes -= POSTING_BYTES;
            if keys.is_empty() {
                self.by_label.remove(&label);
                self.bytes -= LABEL_BYTES + label.len();
            }
        }
        true
    }

    /// The key that follows another one. The first follows the last.
    pub(super) fn key_after(&self, key: &[u8]) -> Option<Key> {
        let mut later = self.series.range::<[u8], _>((Bound::Excluded(key), Bound::Unbounded));
        later.next().or(self.series.first_key_value()).map(|(key, _)| Arc::clone(key))
    }

    /// The keys that pass a filter. It looks only at those of the matcher that has the fewest.
    pub(super) async fn select(&self, store: &Store, filter: &Filter) -> BTreeSet<Key> {
        let sets = filter.selective().map(|matcher| self.sets_of(matcher));
        let fewest = sets.min_by_key(|sets| sets.iter().map(|set| set.len()).sum::<usize>());
        let candidates: Box<dyn Iterator<Item = &Key> + Send> = match fewest {
            Some(sets) => Box::new(sets.into_iter().flatten()),
            None => Box::new(self.series.keys()),
        };
        let mut selected = BTreeSet::new();
        for key in candidates {
            if self.series.get(key).is_some_and(|labels| filter.matches(labels)) {
                selected.insert(Arc::clone(key));
            }
            pace::note_work(filter.len() / 8);
            store.pause().await;
        }
        selected
    }

    fn sets_of(&self, matcher: &Matcher) -> Vec<&BTreeSet<Key>> {
        let labels = matcher.values.iter().map(|value| label_of(&matcher.name, value));
        labels.filter_map(|label| self.by_label.get(&label)).collect()
    }
}

fn label_of(name: &[u8], value: &[u8]) -> Box<[u8]> {
    let mut label = Vec::with_capacity(4 + name.len() + value.len());
    label.put_string(name);
    label.put(value);
    label.into()
}
