//! [`SpanSet`]: keys as spans in order that do not touch. A lookup costs the logarithm of their number.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use bytes::Bytes;

use super::wire::Span;

/// The end of each span, by its start.
#[derive(Default, Clone)]
pub(super) struct SpanSet(BTreeMap<Bytes, Bytes>);

impl SpanSet {
    pub(super) fn insert(&mut self, mut span: Span) {
        if span.is_empty() {
            return;
        }
        while let Some((start, end)) =
            self.0.range::<[u8], _>((Unbounded, Included(&span.end[..]))).next_back()
            && *end >= span.start
        {
            let touched = Span::new(start, end);
            self.0.remove(&touched.start);
            span = span.hull(&touched);
        }
        self.0.insert(span.start, span.end);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.0
            .range::<[u8], _>((Unbounded, Included(key)))
            .next_back()
            .is_some_and(|(_, end)| *key < **end)
    }

    pub(super) fn overlaps(&self, span: &Span) -> bool {
        let last = self.0.range::<[u8], _>((Unbounded, Excluded(&span.end[..]))).next_back();
        last.is_some_and(|(_, end)| span.start < *end) && !span.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Span> {
        self.0.iter().map(|(start, end)| Span::new(start, end))
    }
}

impl FromIterator<Span> for SpanSet {
    fn from_iter<I: IntoIterator<Item = Span>>(spans: I) -> Self {
        let mut set = Self::default();
        spans.into_iter().for_each(|span| set.insert(span));
        set
    }
}
