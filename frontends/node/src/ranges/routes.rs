//! [`Routes`]: what a node believes about the ranges and their leaders. Leaders check every request,
//! so a wrong belief only costs a detour.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use bytes::Bytes;
use ferrokit_cluster::NodeId;

use super::span::{ALL, Side};
use super::wire::{RangeRecord, RangeState, Span, known_node};

/// By the first key. Each route lasts up to the next.
pub(super) struct Routes(BTreeMap<Bytes, Route>);

#[derive(Clone, Default)]
pub(super) struct Route {
    pub(super) leader: Option<NodeId>,
    pub(super) nodes: Vec<NodeId>,
    generation: u64,
    term: u64,
}

impl Default for Routes {
    fn default() -> Self {
        Self([(ALL.start.clone(), Route::default())].into())
    }
}

impl Routes {
    pub(super) fn find(&mut self, key: &[u8], side: Side) -> Option<&mut Route> {
        let last = side.last_start(key);
        self.0.range_mut::<[u8], _>((Unbounded, last)).next_back().map(|(_, route)| route)
    }

    /// Whether one range has all keys of `span`.
    pub(super) fn is_undivided(&self, span: &Span) -> bool {
        let mut later = self.0.range::<[u8], _>((Excluded(&span.start[..]), Unbounded));
        later.next().is_none_or(|(start, _)| *start >= span.end)
    }

    /// The spans of the ranges that have keys of `span`.
    pub(super) fn spans_over(&self, span: &Span) -> Vec<Span> {
        let first = self.0.range::<[u8], _>((Unbounded, Included(&span.start[..]))).next_back();
        let later = self.0.range::<[u8], _>((Excluded(&span.start[..]), Unbounded));
        let ends = later.clone().map(|(start, _)| start).chain([&ALL.end]);
        let spans =
            first.into_iter().chain(later).zip(ends).map(|((start, _), end)| Span::new(start, end));
        spans.take_while(|it| it.start < span.end).collect()
    }

    pub(super) fn learn_record(&mut self, record: RangeRecord) {
        let RangeRecord { leader, generation, term, .. } = record;
        match self.0.get_mut(&record.span().start) {
            Some(route) if (route.generation, route.term) == (generation, term) => {
                route.nodes = record.nodes
            }
            Some(route) if (route.generation, route.term) > (generation, term) => {}
            _ => self.replace(
                &record.span().clone(),
                Route { leader: known_node(leader), nodes: record.nodes, generation, term },
            ),
        }
    }

    /// What lies beyond the range keeps its route: a range begins on the nodes of its parent.
    pub(super) fn learn_range(&mut self, range: &RangeState) {
        if let Some(known) =
            self.find(&range.span().start, Side::At).filter(|it| it.generation < range.generation)
        {
            let route = Route { generation: range.generation, term: 0, ..known.clone() };
            self.replace(range.span(), route);
        }
    }

    fn replace(&mut self, span: &Span, route: Route) {
        if span.is_empty()
            || self
                .0
                .range::<[u8], _>(span.bounds())
                .any(|(_, it)| it.generation > route.generation)
        {
            return;
        }
        if span.end < ALL.end
            && let Some(beyond) = self.find(&span.end, Side::At).cloned()
        {
            self.0.insert(span.end.clone(), beyond);
        }
        let within: Vec<_> =
            self.0.range::<[u8], _>(span.bounds()).map(|(start, _)| start.clone()).collect();
        within.iter().for_each(|start| drop(self.0.remove(start)));
        self.0.insert(span.start.clone(), route);
    }
}
