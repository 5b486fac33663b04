//! [`Versions`]: the writes of some time, with their timestamps. Those of one key come in order.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::span_set::SpanSet;
use super::wire::Span;

/// What a version needs beside its key and its value.
const OVERHEAD_BYTES: usize = 160;

/// A timestamp, and the value or its removal.
pub(super) type Version = (u64, Option<Bytes>);

#[derive(Default, Clone)]
pub(super) struct Versions {
    pub(super) keys: BTreeMap<Bytes, Vec<Version>>,
    /// The spans with too many keys to list, by commit. The commit's own versions came after them.
    pub(super) cleared: Vec<(SpanSet, u64)>,
    /// The spans that count as written: each key has the timestamp up to the next one.
    marks: BTreeMap<Bytes, u64>,
    pub(super) bytes: usize,
}

impl Versions {
    pub(super) fn insert(&mut self, key: Bytes, timestamp: u64, value: Option<Bytes>) {
        self.bytes += OVERHEAD_BYTES + key.len() + value.as_ref().map_or(0, Bytes::len);
        self.keys.entry(key).or_insert_with(|| Vec::with_capacity(1)).push((timestamp, value));
    }

    pub(super) fn clear(&mut self, spans: SpanSet, timestamp: u64) {
        spans.iter().for_each(|span| self.mark(&span, timestamp));
        self.cleared.push((spans, timestamp));
    }

    /// Makes readers of the span conflict.
    pub(super) fn mark(&mut self, span: &Span, timestamp: u64) {
        self.bytes += OVERHEAD_BYTES + span.start.len() + span.end.len();
        self.marks.insert(span.end.clone(), self.mark_at(&span.end));
        let covered: Vec<_> =
            self.marks.range::<[u8], _>(span.bounds()).map(|it| it.0.clone()).collect();
        covered.iter().for_each(|key| _ = self.marks.remove(key));
        self.marks.insert(span.start.clone(), timestamp);
    }

    /// Adds later writes.
    pub(super) fn append(&mut self, later: Self) {
        let bytes = self.bytes + later.bytes;
        for (key, mut versions) in later.keys {
            self.keys
                .entry(key)
                .and_modify(|earlier| earlier.append(&mut versions))
                .or_insert(versions);
        }
        self.cleared.extend(later.cleared);
        for ((start, timestamp), end) in later.marks.iter().zip(later.marks.keys().skip(1)) {
            if *timestamp > 0 {
                self.mark(&Span::new(start, end), *timestamp);
            }
        }
        self.bytes = bytes;
    }

    /// The key's value at a timestamp, if it was written by then.
    pub(super) fn get(&self, key: &[u8], at: u64) -> Option<Option<Bytes>> {
        let versions = self.keys.get(key).map_or(&[][..], Vec::as_slice);
        let version =
            versions[..versions.partition_point(|(timestamp, _)| *timestamp <= at)].last();
        let clears = self
            .cleared
            .iter()
            .filter(|(spans, timestamp)| *timestamp <= at && spans.contains(key));
        match (version, clears.map(|(_, timestamp)| *timestamp).max()) {
            (Some((written, value)), cleared) if cleared <= Some(*written) => Some(value.clone()),
            (_, cleared) => cleared.map(|_| None),
        }
    }

    pub(super) fn has_written_key(&self, key: &[u8], after: u64) -> bool {
        self.keys.get(key).is_some_and(|versions| is_after(versions, after))
            || self.mark_at(key) > after
    }

    pub(super) fn has_written_span(&self, span: &Span, after: u64) -> bool {
        self.keys.range::<[u8], _>(span.bounds()).any(|(_, versions)| is_after(versions, after))
            || self.mark_at(&span.start) > after
            || self.marks.range::<[u8], _>(span.bounds()).any(|(_, timestamp)| *timestamp > after)
    }

    fn mark_at(&self, key: &[u8]) -> u64 {
        let up_to_key = (std::ops::Bound::Unbounded, std::ops::Bound::Included(key));
        self.marks.range::<[u8], _>(up_to_key).next_back().map_or(0, |(_, timestamp)| *timestamp)
    }
}

fn is_after(versions: &[Version], after: u64) -> bool {
    versions.last().is_some_and(|(timestamp, _)| *timestamp > after)
}
