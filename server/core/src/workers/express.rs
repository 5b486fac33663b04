//! [`Express`] decides which connections the *express worker* serves.
//!
//! A command is not interrupted between its pauses, and the system makes a busy thread wait for its
//! processor. So beside a [heavy](crate::tenants::heaviness) tenant, the connections of the light
//! ones move to a further worker. That one mostly sleeps, and is woken at once.
//!
//! The light tenants together may be too many for it. So it takes or sends away only a few
//! connections in each window of its load.
//!
//! On a machine without a free processor, it has to take that of another worker. So while it is in
//! use, all workers have short [time slices](TimeSlices).

use std::cell::Cell;
use std::sync::atomic::{AtomicIsize, AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use super::scaling::Load;
use crate::statistics::thread_time;
use crate::system::time_slice;
use crate::tenants::heaviness::Heaviness;

/// Below the first load it takes connections. Above the second it sends some away.
const ROOMY: f32 = 0.3;
const CROWDED: f32 = 0.6;
pub(super) const MOVES_PER_WINDOW: isize = 8;
/// It is in use for so long after a command.
const IN_USE_TIME: Duration = Duration::from_secs(2);
/// A thread that wakes can take the processor from one with a longer slice.
const EXPRESS_SLICE: Duration = Duration::from_micros(100);
const WORKER_SLICE: Duration = Duration::from_micros(200);

pub(super) struct Express {
    any_heavy: Heaviness,
    /// How many connections may still come. If it is negative, so many have to go.
    vacancies: AtomicIsize,
    in_use_until_micros: AtomicU64,
    first_arrival: Notify,
}

impl Default for Express {
    fn default() -> Self {
        Self {
            any_heavy: Heaviness::default(),
            vacancies: AtomicIsize::new(MOVES_PER_WINDOW),
            in_use_until_micros: AtomicU64::new(0),
            first_arrival: Notify::new(),
        }
    }
}

impl Express {
    pub(super) fn note_heavy(&self, tenant: &Heaviness, now: Duration) {
        tenant.note(now);
        self.any_heavy.note(now);
    }

    /// Whether the connections of a tenant would gain by it.
    #[inline]
    pub(super) fn suits(&self, tenant: &Heaviness, now: Duration) -> bool {
        self.any_heavy.lasts(now) && !tenant.lasts(now)
    }

    /// Whether one more connection may come.
    pub(super) fn admits(&self) -> bool {
        let is_admitted = self.count_move(|vacancies| (vacancies > 0).then(|| vacancies - 1));
        if is_admitted {
            self.first_arrival.notify_one();
        }
        is_admitted
    }

    /// Whether one of its connections has to go.
    pub(super) fn dismisses(&self) -> bool {
        self.count_move(|vacancies| (vacancies < 0).then(|| vacancies + 1))
    }

    fn count_move(&self, change: impl FnMut(isize) -> Option<isize>) -> bool {
        self.vacancies.try_update(Ordering::Relaxed, Ordering::Relaxed, change).is_ok()
    }

    pub(super) fn report(&self, now: Duration, load: Load) {
        if load.commands_per_second > 0.0 {
            let until = (now + IN_USE_TIME).as_micros() as u64;
            self.in_use_until_micros.store(until, Ordering::Relaxed);
        }
        let vacancies = match load.busy {
            ..ROOMY => MOVES_PER_WINDOW,
            ROOMY..CROWDED => 0,
            _ => -MOVES_PER_WINDOW,
        };
        self.vacancies.store(vacancies, Ordering::Relaxed);
    }

    #[inline]
    pub(super) fn is_in_use(&self, now: Duration) -> bool {
        (now.as_micros() as u64) < self.in_use_until_micros.load(Ordering::Relaxed)
    }

    /// Completes once a connection has been admitted.
    pub(super) async fn needed(&self) {
        self.first_arrival.notified().await;
    }
}

/// The time slices of one worker's thread.
#[derive(Default)]
pub(super) struct TimeSlices {
    are_short: Cell<bool>,
    /// When the system is next asked to look at the slice, if at all.
    next_look: Cell<Option<Duration>>,
}

impl TimeSlices {
    #[inline]
    pub(super) fn follow(&self, is_express_in_use: bool, is_express: bool) {
        if self.are_short.replace(is_express_in_use) == is_express_in_use {
            return;
        }
        let short = if is_express { EXPRESS_SLICE } else { WORKER_SLICE };
        if let Err(error) = time_slice::set(is_express_in_use.then_some(short)) {
            tracing::debug!(%error, "a worker keeps its time slices");
        }
        self.next_look.set((is_express_in_use && !is_express).then_some(Duration::ZERO));
    }

    /// Linux notices the end of a slice when it counts the thread's time. By itself it does so only
    /// at its next tick, up to 10 ms later. A yield would give the rest of the slice away.
    #[inline]
    pub(super) fn end_if_used_up(&self, now: Duration) {
        if self.next_look.get().is_some_and(|at| at <= now) {
            self.next_look.set(Some(now + WORKER_SLICE / 4));
            thread_time();
        }
    }
}
