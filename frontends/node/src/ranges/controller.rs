//! The [`Controller`] keeps the range map in the cluster's metadata. Leaders report their ranges, and
//! it writes down where each should be, and which should merge. The leaders then do that.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_cluster::wire::{MapChange, decode, encode};
use ferrokit_cluster::{Catalog, GroupId, Liveness, MapError, MapLeader, MapSession, NodeId};
use tokio::sync::watch;
use tokio::time::sleep;
use tonic::async_trait;

use super::context::{COORDINATOR, FIRST_RANGE};
use super::duties::is_large;
use super::planner::Planner;
use super::span::ALL;
use super::wire::{ControllerRequest, Duties, RangeRecord, Span};
use crate::lock;

pub(super) const RANGE_PREFIX: &[u8] = b"range/";
pub(super) const LAST_ID_KEY: &[u8] = b"last-range";
/// Changes within this time share one plan.
const GATHERING: Duration = Duration::from_millis(50);
/// Between two steps of a long plan.
const STEP_PAUSE: Duration = Duration::from_millis(2);
const DUTIES_PERIOD: Duration = Duration::from_secs(1);

pub(super) struct Controller {
    pub(super) session: Arc<MapSession>,
    pub(super) liveness: watch::Receiver<Liveness>,
}

/// Where the last search has found a range on each leaving node. The next one begins there, so all
/// searches for a node together read the range map about twice.
#[derive(Default)]
pub(super) struct Occupancy(Mutex<BTreeMap<NodeId, Bytes>>);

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

impl Occupancy {
    /// Whether a range is on the node, should be, or is unknown.
    pub(super) fn has_data_on(&self, catalog: &Catalog, node: NodeId) -> bool {
        let mut found = lock(&self.0);
        let further = found.remove(&node).and_then(|start| first_occupied(catalog, node, start));
        let first = further.or_else(|| first_occupied(catalog, node, ALL.start.clone()));
        found.extend(first.map(|start| (node, start)));
        found.contains_key(&node)
    }
}

/// The first key from `from` on whose range may be on the node.
fn first_occupied(catalog: &Catalog, node: NodeId, from: Bytes) -> Option<Bytes> {
    // A merge may have removed the boundary at `from`.
    let before = catalog.within(RANGE_PREFIX.into()..key_of(&from).into()).next_back();
    let mut next = before.map_or(ALL.start.clone(), |it: RangeRecord| it.span().end.clone());
    for record in catalog.within::<RangeRecord>(key_of(&from).into()..key_of(&ALL.end).into()) {
        let is_elsewhere = !record.nodes.contains(&node) && !record.target.contains(&node);
        if record.span().start != next || record.target.is_empty() || !is_elsewhere {
            break;
        }
        next = record.span().end.clone();
    }
    (next < ALL.end).then_some(next)
}

fn put(record: &RangeRecord) -> MapChange {
    MapChange::put(key_of(&record.span().start), record)
}

pub(super) fn note_report(
    catalog: &Catalog,
    mut report: RangeRecord,
    changes: &mut Vec<MapChange>,
) {
    let before_end = catalog.within(RANGE_PREFIX.into()..key_of(&report.span().end).into());
    let overlaps = |record: &RangeRecord| record.span().overlaps(report.span());
    let mut replaced = Vec::new();
    for record in before_end.rev().take_while(overlaps) {
        if (record.generation, record.term) > (report.generation, report.term) {
            return;
        }
        replaced.push(record);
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

impl Controller {
    async fn keep_plan(&self) -> Result<Infallible, MapError> {
        let mut catalog = self.session.subscribe();
        let mut liveness = self.liveness.clone();
        let mut planner = Planner::default();
        loop {
            let conditions = liveness.borrow_and_update().clone();
            let step = self.session.update(|catalog, changes| {
                planner.step(catalog, &conditions, changes);
                Ok(())
            });
            step.await?;
            if !planner.is_done() {
                sleep(STEP_PAUSE).await;
                continue;
            }
            tokio::select! {
                _ = catalog.changed() => {}
                _ = liveness.changed() => {}
            }
            sleep(GATHERING).await;
        }
    }

    async fn keep_duties(&self) -> Result<Infallible, MapError> {
        loop {
            sleep(DUTIES_PERIOD).await;
            let liveness = self.liveness.borrow().clone();
            let mut coordinators = Vec::new();
            if is_large(&liveness) {
                let Ok(members) = self.session.members_of(COORDINATOR).await else { continue };
                coordinators = members.nodes();
            }
            let assignment = self.session.update(|catalog, changes| {
                changes.extend(Duties::assign(catalog, &liveness, coordinators));
                Ok(())
            });
            assignment.await?;
        }
    }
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
        _ = tokio::try_join!(self.keep_plan(), self.keep_duties());
    }
}
