//! [`EffectsBuilder`]: brings the writes of one commit into the form that streams promise.

use std::collections::BTreeMap;

use bytes::Bytes;
use ferrokit_proto::RangeSet;
use ferrokit_proto::v1::{Effects, KeyValue, Range};

/// About what an item takes in memory beside its bytes, and more than it takes in a message.
const ITEM_BYTES: usize = 96;

/// Values come after all cleared ranges, in whatever order they are added. Adding an item twice
/// changes nothing.
#[derive(Default)]
pub(crate) struct EffectsBuilder {
    /// The end of each range, by its first key. They may overlap.
    cleared: BTreeMap<Bytes, Option<Bytes>>,
    values: BTreeMap<Bytes, Option<Bytes>>,
    bytes: usize,
}

impl EffectsBuilder {
    pub(crate) fn clear(&mut self, range: Range) {
        if range.is_empty() {
            return;
        }
        if !self.cleared.contains_key(&range.begin) {
            self.bytes += range.bytes() + ITEM_BYTES;
        }
        let end = self.cleared.entry(range.begin).or_insert_with(|| range.end.clone());
        // `None` lies after all keys.
        *end = end.take().zip(range.end).map(|(old, new)| old.max(new));
    }

    /// Stores a value, or removes the key.
    pub(crate) fn write(&mut self, key: Bytes, value: Option<Bytes>) {
        let bytes = key.len() + value.as_ref().map_or(0, Bytes::len) + ITEM_BYTES;
        if self.values.insert(key, value).is_none() {
            self.bytes += bytes;
        }
    }

    pub(super) fn add(&mut self, effects: Effects) {
        effects.cleared.into_iter().for_each(|range| self.clear(range));
        effects.deletes.into_iter().for_each(|key| self.write(key, None));
        effects.puts.into_iter().for_each(|put| self.write(put.key, Some(put.value)));
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Joins the ranges that touch, and leaves out the removals of keys within them.
    pub(super) fn build(self) -> Effects {
        let mut cleared = RangeSet::default();
        for (begin, end) in self.cleared {
            cleared.insert(Range { begin, end });
        }
        let mut effects = Effects { cleared: cleared.iter().collect(), ..Effects::default() };
        for (key, value) in self.values {
            match value {
                Some(value) => effects.puts.push(KeyValue { key, value }),
                None if cleared.contains(&key) => {}
                None => effects.deletes.push(key),
            }
        }
        effects
    }
}

/// Removes all that lies outside `range`.
pub(super) fn restrict(effects: &mut Effects, range: &Range) {
    for cleared in &mut effects.cleared {
        cleared.begin = cleared.begin.clone().max(range.begin.clone());
        cleared.end = [cleared.end.take(), range.end.clone()].into_iter().flatten().min();
    }
    effects.cleared.retain(|cleared| !cleared.is_empty());
    effects.deletes.retain(|key| range.contains(key));
    effects.puts.retain(|put| range.contains(&put.key));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(begin: &'static str, end: Option<&'static str>) -> Range {
        Range { begin: begin.into(), end: end.map(Into::into) }
    }

    #[test]
    fn ranges_are_joined_and_cut_and_hide_their_deletes() {
        let mut builder = EffectsBuilder::default();
        let ranges = [("c", Some("e")), ("b", Some("c")), ("b", Some("bb")), ("x", None)];
        ranges.into_iter().for_each(|(begin, end)| builder.clear(range(begin, end)));
        builder.clear(range("y", Some("z")));
        builder.clear(range("m", Some("m")));
        ["a", "d", "e", "zz"].into_iter().for_each(|key| builder.write(key.into(), None));
        builder.write("b".into(), Some("new".into()));

        let mut effects = builder.build();
        assert_eq!(effects.cleared, [range("b", Some("e")), range("x", None)]);
        assert_eq!(effects.deletes, ["a", "e"]);
        assert_eq!(effects.puts.len(), 1);

        restrict(&mut effects, &range("d", Some("y")));
        assert_eq!(effects.cleared, [range("d", Some("e")), range("x", Some("y"))]);
        assert_eq!(effects.deletes, ["e"]);
        assert!(effects.puts.is_empty());
    }
}
