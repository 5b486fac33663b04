//! [`KeyMap`]: an ordered map of names that takes no allocation for one entry.
//!
//! Many transactions write one key, and the first node of a `BTreeMap` has room for eleven.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::name::Name;

/// At most one of the two fields has entries.
pub(super) struct KeyMap<V> {
    only: Option<(Name, V)>,
    many: BTreeMap<Name, V>,
}

impl<V> Default for KeyMap<V> {
    fn default() -> Self {
        Self { only: None, many: BTreeMap::new() }
    }
}

impl<V> KeyMap<V> {
    #[inline]
    pub(super) fn len(&self) -> usize {
        usize::from(self.only.is_some()) + self.many.len()
    }

    #[inline]
    pub(super) fn get(&self, name: &Name) -> Option<&V> {
        match &self.only {
            Some((only, value)) => (only == name).then_some(value),
            None => self.many.get(name),
        }
    }

    pub(super) fn get_mut(&mut self, name: &Name) -> Option<&mut V> {
        match &mut self.only {
            Some((only, value)) => (only == name).then_some(value),
            None => self.many.get_mut(name),
        }
    }

    /// Returns the value that it replaces.
    #[inline]
    pub(super) fn insert(&mut self, name: Name, value: V) -> Option<V> {
        if self.len() == 0 {
            self.only = Some((name, value));
            return None;
        }
        self.many.extend(self.only.take());
        self.many.insert(name, value)
    }

    pub(super) fn remove(&mut self, name: &Name) {
        self.only.take_if(|(only, _)| only == name);
        self.many.remove(name);
    }

    #[inline]
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Name, &V)> {
        let many = (!self.many.is_empty()).then(|| self.many.iter());
        self.only.iter().map(|(name, value)| (name, value)).chain(many.into_iter().flatten())
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&Name, &mut V)> {
        self.only.iter_mut().map(|(name, value)| (&*name, value)).chain(&mut self.many)
    }

    #[inline]
    pub(super) fn keys(&self) -> impl Iterator<Item = &Name> {
        self.iter().map(|(name, _)| name)
    }

    #[inline]
    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    pub(super) fn range(&self, names: Range<Name>) -> impl DoubleEndedIterator<Item = (&Name, &V)> {
        let only = self.only.as_ref().filter(|(name, _)| names.contains(name));
        only.map(|(name, value)| (name, value)).into_iter().chain(self.many.range(names))
    }
}
