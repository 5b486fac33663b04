//! [`Replicas`]: the replicas of a node that hold keys. They share one engine, so their spans must
//! never overlap.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use ferrokit_cluster::GroupId;

use super::machine::Replica;
use super::span::Side;
use super::wire::{RangeState, Span};
use crate::lock;

#[derive(Default)]
pub(super) struct Replicas(Arc<Mutex<Table>>);

#[derive(Default)]
struct Table {
    /// By the start of the span, each with its end.
    by_start: BTreeMap<Bytes, (Bytes, Arc<Replica>)>,
    /// The spans of arriving images.
    reserved: Vec<(GroupId, Span)>,
}

/// Keeps other groups out of a span.
pub(super) struct Reserved(Arc<Mutex<Table>>, (GroupId, Span));

impl Table {
    fn overlapping(&self, span: &Span) -> Vec<Arc<Replica>> {
        let before_end = self.by_start.range::<[u8], _>((Unbounded, Excluded(&span.end[..]))).rev();
        before_end
            .map(|(_, it)| it)
            .take_while(|(end, _)| *end > span.start)
            .map(|it| Arc::clone(&it.1))
            .collect()
    }

    /// Whether the range has room here, once it has removed what it has absorbed.
    fn has_room(&self, range: &RangeState) -> bool {
        let makes_way =
            |other: &Arc<Replica>| other.group == range.id || other.is_absorbed_by(range);
        self.overlapping(range.span()).iter().all(makes_way)
            && self
                .reserved
                .iter()
                .all(|(group, span)| *group == range.id || !span.overlaps(range.span()))
    }
}

impl Replicas {
    pub(super) fn find(&self, key: &[u8], side: Side) -> Option<Arc<Replica>> {
        let last = side.last_start(key);
        let table = lock(&self.0);
        let (_, (end, replica)) = table.by_start.range::<[u8], _>((Unbounded, last)).next_back()?;
        (*key < **end || side == Side::Before && key == end).then(|| Arc::clone(replica))
    }

    pub(super) fn overlapping(&self, span: &Span) -> Vec<Arc<Replica>> {
        lock(&self.0).overlapping(span)
    }

    pub(super) fn has_room(&self, range: &RangeState) -> bool {
        lock(&self.0).has_room(range)
    }

    pub(super) fn reserve(&self, range: &RangeState) -> Option<Reserved> {
        let mut table = lock(&self.0);
        let reservation = (range.id, range.span().clone());
        table.has_room(range).then(|| {
            table.reserved.push(reservation.clone());
            Reserved(Arc::clone(&self.0), reservation)
        })
    }

    /// Takes out the replicas that began at `starts`, and enters `replicas`, in one step.
    pub(super) fn replace(&self, starts: &[Bytes], replicas: &[(&Span, &Arc<Replica>)]) {
        let mut table = lock(&self.0);
        starts.iter().for_each(|start| drop(table.by_start.remove(start)));
        for (Span { start, end }, replica) in replicas {
            table.by_start.insert(start.clone(), (end.clone(), Arc::clone(replica)));
        }
    }

    /// Lets go of the replicas, which refer back to this.
    pub(super) fn release(&self) {
        let replicas = std::mem::take(&mut lock(&self.0).by_start);
        drop(replicas);
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        let reserved = &mut lock(&self.0).reserved;
        reserved.iter().position(|it| *it == self.1).map(|index| reserved.swap_remove(index));
    }
}
