//! The ranges that a recovery may affect.
//!
//! A range without a majority loses the entries that its survivors lack. A transaction in those
//! entries either got its timestamp after the last write that the survivors have, or has a lock
//! there. So all of them lie after a *horizon*. Any other range can have a part of such a transaction
//! only if it was written after the horizon, or has yet to be.

use ferrokit_cluster::wire::{decode, encode};
use ferrokit_proto::v1::AffectedRange;
use futures_util::future::join_all;

use super::admin::{Group, position};
use super::context::{Context, FIRST_RANGE};
use super::data::Pending;
use super::span::ALL;
use super::span_set::SpanSet;
use super::wire::request::Call;
use super::wire::{Outcome, Part, PreparedParts, Request, Response};

impl Context {
    /// Answers [`Call::ListLocks`].
    pub(super) async fn list_locks(&self) -> Outcome {
        let pending = self.store.report(Pending::load(self.store.engine.clone(), &ALL).await)?;
        let outline = |part: Part| Part { span: part.span, start: part.start, ..Part::default() };
        let parts = pending.locks.into_iter().map(outline).collect();
        Ok(Response { value: Some(encode(&PreparedParts { parts })), ..Response::default() })
    }

    /// The locks on these nodes. `None` if one of them does not tell, as older releases do not.
    pub(super) async fn locks_on(&self, nodes: &[u64]) -> Option<Vec<Part>> {
        let request = Request::new(&ALL.start, Call::ListLocks(true));
        let mut locks = Vec::new();
        for answer in join_all(nodes.iter().map(|node| self.send_to(*node, &request))).await {
            locks.extend(decode::<PreparedParts>(answer.ok()?.value?).ok()?.parts);
        }
        Some(locks)
    }
}

/// The `locks` must be read before the `groups`, or one that is resolved meanwhile shows in neither.
/// Without them there is no horizon.
pub(super) fn affected_ranges(
    groups: &[Group<'_>],
    has_lost_majority: impl Fn(&Group<'_>) -> bool,
    locks: Option<&[Part]>,
) -> Vec<AffectedRange> {
    let ranges = || groups.iter().filter(|group| group.id >= FIRST_RANGE);
    let seized = || ranges().filter(|group| has_lost_majority(group));
    let Some(last_write) = seized().map(|group| group.range.last_timestamp).min() else {
        return Vec::new();
    };
    let seized_keys: SpanSet = seized().map(|group| group.range.span().clone()).collect();
    let locked_keys: SpanSet = locks.into_iter().flatten().map(|it| it.span().clone()).collect();
    let horizon = locks.map(|locks| {
        let in_doubt = locks.iter().filter(|lock| seized_keys.overlaps(lock.span()));
        in_doubt.map(|lock| lock.start).fold(last_write, u64::min)
    });
    let is_affected = |group: &&Group<'_>| {
        has_lost_majority(group)
            || horizon.is_none_or(|horizon| group.range.last_timestamp > horizon)
            || locked_keys.overlaps(group.range.span())
            || group.has_unapplied_entries()
    };
    let describe = |group: &Group<'_>| AffectedRange {
        id: group.id,
        start: position(&group.range.span().start),
        end: position(&group.range.span().end).filter(|_| group.range.span().end != ALL.end),
        has_lost_majority: has_lost_majority(group),
    };
    ranges().filter(is_affected).map(describe).collect()
}

#[cfg(test)]
mod tests {
    use ferrokit_cluster::wire::{LogPoint, ReplicaReport, Survey};

    use super::super::admin::groups;
    use super::super::wire::{RangeState, Span};
    use super::*;

    fn span(id: u8) -> Option<Span> {
        Some(Span::new(&vec![0, id].into(), &vec![0, id + 1].into()))
    }

    #[test]
    fn ranges_are_affected_by_later_writes_by_locks_and_by_unapplied_entries() {
        let report = |(id, last_timestamp, last): (u8, u64, u64)| ReplicaReport {
            group: id.into(),
            applied: Some(LogPoint { term: 1, index: 1 }),
            last: Some(LogPoint { term: 1, index: last }),
            outline: encode(&RangeState {
                span: span(id),
                last_timestamp,
                ..RangeState::default()
            }),
            ..ReplicaReport::default()
        };
        let replicas =
            [(2, 50, 1), (3, 60, 1), (4, 40, 1), (5, 10, 1), (6, 10, 2)].map(report).into();
        let surveys = [(1, Ok(Survey { replicas, ..Survey::default() }))].into();
        let affected = |seized, locks: Option<&[Part]>| -> Vec<u64> {
            let ranges = affected_ranges(&groups(&surveys), |it| it.id == seized, locks);
            ranges.iter().map(|range| range.id).collect()
        };
        let lock = |id| Part { span: span(id), start: 30, ..Part::default() };
        assert_eq!(affected(2, Some(&[])), [2, 3, 6]);
        assert_eq!(affected(2, Some(&[lock(2)])), [2, 3, 4, 6]);
        assert_eq!(affected(2, Some(&[lock(5)])), [2, 3, 5, 6]);
        assert_eq!(affected(2, None), [2, 3, 4, 5, 6]);
        assert!(affected(0, None).is_empty());
    }
}
