//! The *share* of a node that is short of room: which of the ranges that the ring gives it, it takes.
//!
//! The node lowers its share when its free bytes fall below a low mark, and raises it only by
//! ranges that leave it above a high mark. The share is in the node's member record, so the
//! controller hears of free space only when replicas should move.

use std::time::Duration;

use ferrokit_cluster::wire::decode;
use ferrokit_cluster::{GroupId, Placement};
use tokio::time::sleep;

use super::context::{Context, FIRST_RANGE};
use super::controller::records;
use super::span::Side;
use super::wire::{RangeRecord, RangeState};
use crate::config::Role;

const PERIOD_MAX: Duration = Duration::from_secs(5);
/// A flush or a compaction takes space for a moment. Only a shortage of so many periods counts.
const SHORT_PERIODS: u32 = 3;
/// The periods with plenty of room before a raise. They double each time that a raise is undone.
const CALM_PERIODS: u32 = 6;
const CALM_PERIODS_MAX: u32 = 1440;
/// The low mark leaves room for so many ranges, and for this fraction of the data.
const SPARE_RANGES: u64 = 3;
const SPARE_FRACTION: u64 = 10;

/// What a node sees in one period.
#[derive(Clone, Copy)]
struct Usage {
    free_bytes: u64,
    held_bytes: u64,
    /// Of the replicas that wait for their images.
    awaited_bytes: u64,
    low_bytes: u64,
}

/// A change of the share, so that the node's ranges have up to so many bytes.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Lower(u64),
    Raise(u64),
}

/// Decides when the share changes.
struct Hysteresis {
    short_periods: u32,
    calm_periods: u32,
    calm_periods_needed: u32,
    /// The fewest free bytes of the calm periods.
    calm_free_bytes: u64,
    has_raised: bool,
}

impl Context {
    /// Runs for ever on a node that stores ranges.
    pub(super) async fn keep_share(&self) {
        let mut hysteresis = Hysteresis::new();
        while self.config.roles.contains(&Role::Storage) {
            sleep((self.config.failure_timeout / 2).min(PERIOD_MAX)).await;
            let usage = self.usage();
            // The node stops growing before the engine finds the device full, and would hurry.
            if usage.free_bytes < usage.low_bytes
                && let Some(bulk) = self.store.engine.as_bulk()
            {
                bulk.reclaim_space();
            }
            let Some(member) = self.catalog().member(self.cluster.id()) else { continue };
            let current = member.share.unwrap_or(Placement::WHOLE_SHARE);
            let share = match hysteresis.next_step(usage) {
                Some(Step::Lower(bytes)) if current > 0 => self.share_for(bytes).min(current),
                Some(Step::Raise(bytes)) if current < Placement::WHOLE_SHARE => {
                    self.share_for(bytes).max(current)
                }
                _ => current,
            };
            if share != current && self.cluster.set_share(share).await.is_ok() {
                let percent = u64::from(share) * 100 / u64::from(Placement::WHOLE_SHARE);
                tracing::info!(percent, "the node has fitted its share of ranges to its device");
                hysteresis.note_change(current, share);
            }
        }
    }

    fn usage(&self) -> Usage {
        let space = self.cluster.space();
        let range_bytes = self.config.range_bytes;
        let mut held_bytes = 0_u64;
        let mut awaited_bytes = 0_u64;
        for outline in self.cluster.groups().outlines(FIRST_RANGE..) {
            match decode::<RangeState>(outline).ok().filter(|state| state.id != 0) {
                Some(state) => held_bytes += state.estimated_bytes(range_bytes),
                None => awaited_bytes += range_bytes,
            }
        }
        let spare_bytes = SPARE_RANGES * range_bytes + held_bytes / SPARE_FRACTION;
        let low_bytes = space.full_below_bytes() + spare_bytes;
        let free_bytes_max =
            if space.is_engine_full() { space.full_below_bytes() } else { u64::MAX / 2 };
        let free_bytes = space.free_bytes().unwrap_or(u64::MAX).min(free_bytes_max);
        Usage { free_bytes, held_bytes, awaited_bytes, low_bytes }
    }

    /// The greatest share whose ranges fit into `budget` bytes. It reads the whole range map.
    fn share_for(&self, mut budget: u64) -> u32 {
        let own = self.cluster.id();
        let catalog = self.catalog();
        let mut liveness = self.cluster.liveness().borrow().clone();
        liveness.remove(&own);
        let mut members = catalog.members();
        members.iter_mut().filter(|it| it.id == own).for_each(|member| member.share = None);
        let placement =
            Placement::of(&members, catalog.replicas(), &liveness, Role::Storage.name());
        let ticket = |range: GroupId| Placement::ticket(range, own);
        let mut records = records(&catalog);
        records.sort_by_cached_key(|record| ticket(record.id));
        for record in records.iter().filter(|it| placement.choose(it.id, &it.nodes).contains(&own))
        {
            match budget.checked_sub(self.bytes_of(record).max(1)) {
                Some(rest) => budget = rest,
                None => return ticket(record.id),
            }
        }
        Placement::WHOLE_SHARE
    }

    /// The range map has no sizes, so a range that is not here counts as one about to split.
    fn bytes_of(&self, record: &RangeRecord) -> u64 {
        let range_bytes = self.config.range_bytes;
        let state = self.replicas.find(&record.span().start, Side::At).and_then(|it| it.state());
        let state = state.filter(|state| state.id == record.id);
        state.map_or(range_bytes, |state| state.estimated_bytes(range_bytes))
    }
}

impl Hysteresis {
    fn new() -> Self {
        Self {
            short_periods: 0,
            calm_periods: 0,
            calm_periods_needed: CALM_PERIODS,
            calm_free_bytes: u64::MAX,
            has_raised: false,
        }
    }

    fn next_step(&mut self, usage: Usage) -> Option<Step> {
        let Usage { free_bytes, held_bytes, awaited_bytes, low_bytes } = usage;
        let middle_bytes = low_bytes + low_bytes / 4;
        let high_bytes = low_bytes + low_bytes / 2;
        let left_bytes = free_bytes.saturating_sub(awaited_bytes);
        self.short_periods = if left_bytes < low_bytes { self.short_periods + 1 } else { 0 };
        self.calm_periods = if left_bytes > high_bytes { self.calm_periods + 1 } else { 0 };
        self.calm_free_bytes =
            if self.calm_periods > 1 { self.calm_free_bytes.min(free_bytes) } else { free_bytes };
        if self.short_periods == SHORT_PERIODS {
            self.short_periods = 0;
            return Some(Step::Lower((held_bytes + free_bytes).saturating_sub(middle_bytes)));
        }
        if self.calm_periods >= self.calm_periods_needed {
            self.calm_periods = 0;
            return Some(Step::Raise(
                (held_bytes + self.calm_free_bytes).saturating_sub(high_bytes),
            ));
        }
        None
    }

    fn note_change(&mut self, before: u32, after: u32) {
        if self.has_raised && after < before {
            self.calm_periods_needed = (2 * self.calm_periods_needed).min(CALM_PERIODS_MAX);
        }
        self.has_raised = after > before;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steps(hysteresis: &mut Hysteresis, free: &[u64]) -> Vec<Step> {
        let usage =
            |free_bytes| Usage { free_bytes, held_bytes: 1000, awaited_bytes: 0, low_bytes: 100 };
        free.iter().filter_map(|free| hysteresis.next_step(usage(*free))).collect()
    }

    #[test]
    fn only_a_lasting_shortage_or_surplus_changes_the_share() {
        let hysteresis = &mut Hysteresis::new();
        assert_eq!(steps(hysteresis, &[10, 10, 500, 500, 500].repeat(9)), []);
        assert_eq!(steps(hysteresis, &[100, 150].repeat(9)), []);
        assert_eq!(steps(hysteresis, &[25; 3]), [Step::Lower(900)]);
        assert_eq!(steps(hysteresis, &[900, 250, 900, 900, 900, 900]), [Step::Raise(1100)]);
    }

    #[test]
    fn a_raise_that_was_undone_is_tried_less_often() {
        let hysteresis = &mut Hysteresis::new();
        for raises in [4, 2, 1] {
            assert_eq!(steps(hysteresis, &[900; 24]).len(), raises);
            hysteresis.note_change(1, 2);
            hysteresis.note_change(2, 1);
        }
    }
}
