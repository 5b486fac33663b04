//! [`FieldSchedule`]: the timers of the hashes whose fields expire, and whether they are complete.
//!
//! Lock order: keys, then `state`, then the timers.

use std::sync::atomic::{AtomicBool, Ordering};

use ferrokit_engine::{KeyspaceId, SweepCursor, UnixMillis};

use crate::layout::keyspaces::FIELD_TIMERS;
use crate::layout::pages::FieldMark;
use crate::store::timers::Timers;

/// Each hash with a deadline has a timer at that time or earlier. Its name is `database (1) | key`.
pub(crate) struct FieldSchedule {
    pub(crate) timers: Timers,
    state: async_lock::Mutex<FieldState>,
    is_outdated: AtomicBool,
    /// A flush may have made the timers useless.
    pub(crate) was_flushed: AtomicBool,
}

#[derive(Default)]
pub(crate) struct FieldState {
    /// `None` until it is read.
    pub(crate) mark: Option<FieldMark>,
    /// What the next opening will find. It may say less than `mark`.
    pub(crate) stored_mark: Option<FieldMark>,
    /// Where the sweep goes on that sets the timers again.
    pub(crate) sweep: Option<(KeyspaceId, SweepCursor)>,
}

impl FieldSchedule {
    pub(super) fn new() -> Self {
        Self {
            timers: Timers::new(FIELD_TIMERS),
            state: async_lock::Mutex::default(),
            is_outdated: AtomicBool::new(false),
            was_flushed: AtomicBool::new(false),
        }
    }

    pub(crate) async fn lock_state(&self) -> async_lock::MutexGuard<'_, FieldState> {
        let mut state = self.state.lock().await;
        if self.is_outdated.swap(false, Ordering::AcqRel) {
            *state = FieldState::default();
        }
        state
    }

    pub(super) fn outdate(&self) {
        self.is_outdated.store(true, Ordering::Release);
        self.timers.outdate();
    }

    /// When the cycle has work next, unless a write comes first.
    pub(crate) fn next_at(&self) -> Option<UnixMillis> {
        let state = self.state.try_lock().filter(|_| !self.is_outdated.load(Ordering::Acquire));
        match state.and_then(|state| state.mark) {
            Some(FieldMark::Absent) => None,
            Some(FieldMark::Timed { .. }) => self.timers.next_at(),
            Some(FieldMark::Untimed) | None => Some(UnixMillis(0)),
        }
    }
}
