//! [`DeadlineSchedule`]: the earliest of the stored deadlines of captured keys.

use std::collections::BTreeSet;

use ferrokit_engine::{SweepCursor, UnixMillis};

/// About 10 MiB.
const SCHEDULED_MAX: usize = 1 << 18;

/// The key of a stored deadline: a hash of a database and a key.
pub(crate) type DeadlineName = [u8; 16];

/// It may name deadlines that are not stored. A sweep finds those that it has no room for.
#[derive(Default)]
pub(crate) struct DeadlineSchedule {
    scheduled: BTreeSet<(UnixMillis, DeadlineName)>,
    /// Deadlines from this time on may be missing.
    horizon: Option<UnixMillis>,
    /// Where a sweep goes on.
    pub(crate) sweep: Option<SweepCursor>,
    /// Whether any was added since the last sweep began.
    has_added: bool,
}

impl DeadlineSchedule {
    /// `false` if surely no deadline is stored.
    pub(crate) fn may_have_any(&self) -> bool {
        self.has_added || self.sweep.is_some()
    }

    pub(crate) fn add(&mut self, at: UnixMillis, name: DeadlineName) {
        self.has_added = true;
        if self.horizon.is_none_or(|horizon| at < horizon) {
            self.scheduled.insert((at, name));
        }
        if self.scheduled.len() > SCHEDULED_MAX {
            self.horizon = self.scheduled.pop_last().map(|(at, _)| at);
        }
    }

    pub(crate) fn remove(&mut self, at: UnixMillis, name: DeadlineName) {
        self.scheduled.remove(&(at, name));
    }

    /// Has a sweep at this time find the deadlines that were removed too early.
    pub(crate) fn sweep_at(&mut self, at: UnixMillis) {
        self.horizon = Some(self.horizon.map_or(at, |horizon| horizon.min(at)));
    }

    pub(crate) fn begin_sweep(&mut self) {
        *self = Self { sweep: Some(SweepCursor::start()), ..Self::default() };
    }

    /// Returns up to `count` deadlines that have passed. If none is left, a sweep may be due.
    pub(crate) fn due(&mut self, now: UnixMillis, count: usize) -> Vec<(UnixMillis, DeadlineName)> {
        let due = self.scheduled.iter().take_while(|(at, _)| *at <= now);
        let due: Vec<_> = due.take(count).copied().collect();
        if due.is_empty() && self.sweep.is_none() && self.horizon.is_some_and(|it| it <= now) {
            self.begin_sweep();
        }
        due
    }

    /// When there is work next.
    pub(crate) fn next_time(&self) -> Option<UnixMillis> {
        let first = self.scheduled.first().map(|(at, _)| *at);
        let of_sweep = self.sweep.as_ref().map(|_| UnixMillis(0));
        first.into_iter().chain(self.horizon).chain(of_sweep).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sweep_is_due_when_a_deadline_that_had_no_room_is() {
        let mut schedule = DeadlineSchedule::default();
        let last = SCHEDULED_MAX as u64;
        (0..=last).for_each(|at| schedule.add(UnixMillis(at), [0; 16]));
        let due = schedule.due(UnixMillis(last), usize::MAX);
        assert_eq!(due.len(), SCHEDULED_MAX);
        due.into_iter().for_each(|(at, name)| schedule.remove(at, name));
        assert_eq!(schedule.next_time(), Some(UnixMillis(last)));
        assert!(schedule.due(UnixMillis(last - 1), 1).is_empty() && schedule.sweep.is_none());
        assert!(schedule.due(UnixMillis(last), 1).is_empty() && schedule.sweep.is_some());
    }
}
