//! The [`Controller`] keeps the range map in the cluster's metadata. Leaders report their ranges, and
//! it writes down where each should be, and which should merge. The leaders then do that.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ferrokit_cluster::wire::{MapChange, decode, encode};
use ferrokit_cluster::{
    Catalog, GroupId, Liveness, MapError, MapLeader, MapSession, NodeId, Placement,
};
use tokio::sync::watch;
use tokio::time::sleep;
use tonic::async_trait;

use super::context::FIRST_RANGE;
use super::span::ALL;
use super::wire::{ControllerRequest, RangeRecord, Span};
use crate::config::Role;

const RANGE_PREFIX: &[u8] = b"range/";
const LAST_ID_KEY: &[u8] = b"last-range";
/// Changes within this time share one plan.
const GATHERING: Duration = Duration::from_millis(50);

pub(super) struct Controller {
    pub(super) session: Arc<MapSession>,
    pub(super) liveness: watch::Receiver<Liveness>,
}

fn key_of(start: &[u8]) -> Vec<u8> {
    [RANGE_PREFIX, start].concat()
}

/// In the order of their keys. After a split there is a gap, until the new range has reported.
pub(super) fn records(catalog: &Catalog) -> Vec<RangeRecord> {
    catalog.list(RANGE_PREFIX)
}

pub(super) fn record_at(catalog: &Catalog, start: &[u8]) -> Option<RangeRecord> {
    catalog.get(&key_of(start))
}

/// The first keys of the ranges whose records differ.
pub(super) fn changed_starts<'a>(
    catalog: &'a Catalog,
    earlier: &'a Catalog,
) -> impl Iterator<Item = &'a [u8]> {
    catalog.changed_keys(earlier).into_iter().filter_map(|key| key.strip_prefix(RANGE_PREFIX))
}

pub(super) fn record_of(catalog: &Catalog, range: GroupId) -> Option<RangeRecord> {
    records(catalog).into_iter().find(|record| record.id == range)
}

/// Whether each span begins where the one before ends, from the first key to the last.
pub(super) fn covers_all<'a>(spans: impl IntoIterator<Item = &'a Span>) -> bool {
    let end = spans
        .into_iter()
        .try_fold(&ALL.start, |end, span| (span.start == *end).then_some(&span.end));
    end == Some(&ALL.end)
}

pub(super) fn has_data_on(catalog: &Catalog, node: NodeId) -> bool {
    let records = records(catalog);
    !covers_all(records.iter().map(RangeRecord::span))
        || records
            .iter()
            .any(|it| it.nodes.contains(&node) || it.target.is_empty() || it.target.contains(&node))
}

fn put(record: &RangeRecord) -> MapChange {
    MapChange::put(key_of(&record.span().start), record)
}

fn note_report(catalog: &Catalog, mut report: RangeRecord, changes: &mut Vec<MapChange>) {
    let before_end = catalog.within(RANGE_PREFIX.into()..key_of(&report.span().end).into());
    let overlaps = |record: &RangeRecord| record.span().overlaps(report.span());
    let replaced: Vec<_> = before_end.rev().take_while(overlaps).collect();
    if replaced.iter().any(|it| (it.generation, it.term) > (report.generation, report.term)) {
        return;
    }
    let own = replaced.iter().find(|record| record.id == report.id);
    report.target = own.map(|own| own.target.clone()).unwrap_or_default();
    report.absorbs = own.filter(|own| own.span == report.span).map_or(0, |own| own.absorbs);
    if own == Some(&report) {
        return;
    }
    changes.extend(replaced.iter().map(|record| MapChange::remove(key_of(&record.span().start))));
    changes.push(put(&report));
}

/// The positions of the ranges that should absorb the next one. The pairs of the last plan stay, as
/// their replicas are on their way already.
fn pairs_to_merge(records: &[RangeRecord]) -> BTreeSet<usize> {
    let may_merge = |left: &usize| {
        let [first, second] = [&records[*left], &records[left + 1]];
        first.is_small
            && second.is_small
            && !second.is_pinned
            && first.span().end == second.span().start
    };
    let candidates = (0..records.len().saturating_sub(1)).filter(may_merge);
    let earlier = candidates.clone().filter(|left| records[*left].absorbs == records[left + 1].id);
    let mut pairs = BTreeSet::new();
    for left in earlier.chain(candidates) {
        if pairs.range(left.saturating_sub(1)..=left + 1).next().is_none() {
            pairs.insert(left);
        }
    }
    pairs
}

/// A range that is to be absorbed goes to the nodes of the one before it.
fn plan(catalog: &Catalog, liveness: &Liveness, changes: &mut Vec<MapChange>) {
    let placement = Placement::new(catalog, liveness, Role::Storage.name());
    let known = records(catalog);
    let mut planned = known.clone();
    for record in &mut planned {
        record.target = placement.choose(record.id, &record.nodes);
        record.absorbs = 0;
    }
    for left in pairs_to_merge(&known) {
        planned[left].absorbs = planned[left + 1].id;
        planned[left + 1].target = planned[left].target.clone();
    }
    changes.extend(
        planned.iter().zip(&known).filter(|(new, old)| new != old).map(|(new, _)| put(new)),
    );
}

#[async_trait]
impl MapLeader for Controller {
    async fn answer(&self, request: Bytes) -> Result<Bytes, MapError> {
        let request: ControllerRequest =
            decode(request).map_err(|error| MapError::Refused(error.to_string()))?;
        let answer = self.session.update(|catalog, changes| {
            if let Some(report) = request.report {
                note_report(catalog, report, changes);
                return Ok(Bytes::new());
            }
            // After a recovery, the terms are greater than all before, but the last id may be old.
            let id = (catalog.get(LAST_ID_KEY).unwrap_or(FIRST_RANGE) + 1)
                .max(catalog.version.term >> 16 << 24);
            changes.push(MapChange::put(LAST_ID_KEY, &id));
            Ok(encode(&id))
        });
        answer.await
    }

    async fn run(&self) {
        let mut catalog = self.session.subscribe();
        let mut liveness = self.liveness.clone();
        loop {
            let conditions = liveness.borrow_and_update().clone();
            let planned = self.session.update(|catalog, changes| {
                plan(catalog, &conditions, changes);
                Ok(())
            });
            if planned.await.is_err() {
                return;
            }
            tokio::select! {
                _ = catalog.changed() => {}
                _ = liveness.changed() => {}
            }
            sleep(GATHERING).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_merge_does_not_shift_the_later_pairs() {
        let small = |id: u8| RangeRecord {
            id: id.into(),
            span: Some(Span::new(&vec![id].into(), &vec![id + 1].into())),
            is_small: true,
            ..RangeRecord::default()
        };
        let mut records: Vec<_> = (1..=7).map(small).collect();
        assert_eq!(pairs_to_merge(&records), [0, 2, 4].into());
        records[1].absorbs = records[2].id;
        assert_eq!(pairs_to_merge(&records), [1, 3, 5].into());
        records[4].is_pinned = true;
        assert_eq!(pairs_to_merge(&records), [1, 4].into());
    }
}
