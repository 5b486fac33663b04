//! [`TenantShares`] divides a worker's time among the tenants, by start-time fair queueing.
//!
//! Each tenant has a virtual clock, which the work of all its connections advances, and a queue of
//! its own. The queue with the earliest clock is served next. A tenant that is ahead of the one that
//! was served last must queue all its connections. So it gains nothing by opening more of them.
//! A tenant is *quiet* if it asks for less than its share while others are queued.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

/// How far a tenant may be ahead before it must queue.
const LEAD_ALLOWED: Duration = Duration::from_micros(200);
/// For so long after two tenants have followed each other, the worker is contended.
const CONTENTION_TIME: Duration = Duration::from_millis(250);

/// One tenant's part of a worker. `T` stands for a queued connection.
#[derive(Debug)]
pub(crate) struct Share<T> {
    clock: Cell<Duration>,
    queue: RefCell<VecDeque<T>>,
}

impl<T> Default for Share<T> {
    fn default() -> Self {
        Self { clock: Cell::default(), queue: RefCell::default() }
    }
}

pub(crate) struct TenantShares<T> {
    /// The shares whose queues are not empty.
    waiting: RefCell<Vec<Rc<Share<T>>>>,
    /// The clock of the share that was served last. A tenant that was idle goes on from here.
    floor: Cell<Duration>,
    /// The address of the share that has worked last.
    last: Cell<Option<usize>>,
    contended_until: Cell<Duration>,
    has_quiet_until: Cell<Duration>,
}

impl<T> TenantShares<T> {
    pub(crate) fn new() -> Self {
        Self {
            waiting: RefCell::default(),
            floor: Cell::default(),
            last: Cell::default(),
            contended_until: Cell::default(),
            has_quiet_until: Cell::default(),
        }
    }

    #[inline]
    fn is_contended(&self, now: Duration) -> bool {
        now < self.contended_until.get()
    }

    /// Whether a quiet tenant has worked lately, so that its next request is to be expected.
    pub(crate) fn has_quiet(&self, now: Duration) -> bool {
        now < self.has_quiet_until.get()
    }

    /// Counts the work of a tenant. What it does while it has the worker to itself is free.
    #[inline]
    pub(crate) fn charge(&self, share: &Rc<Share<T>>, time: Duration, now: Duration) {
        let address = Rc::as_ptr(share).addr();
        if self.last.replace(Some(address)).is_some_and(|last| last != address) {
            self.contended_until.set(now + CONTENTION_TIME);
        }
        if self.is_contended(now) || self.waiting.borrow().len() > 1 {
            let is_behind = share.clock.get() < self.floor.get();
            if is_behind && share.queue.borrow().is_empty() && !self.is_empty() {
                self.has_quiet_until.set(now + CONTENTION_TIME);
            }
            share.clock.set(share.clock.get().max(self.floor.get()) + time);
        }
    }

    /// Whether a connection of this tenant must wait for its turn.
    #[inline]
    pub(crate) fn must_queue(&self, share: &Share<T>, now: Duration) -> bool {
        self.is_contended(now)
            && (share.clock.get() > self.floor.get() + LEAD_ALLOWED
                || !share.queue.borrow().is_empty())
    }

    pub(crate) fn push(&self, share: &Rc<Share<T>>, connection: T) {
        let mut queue = share.queue.borrow_mut();
        if queue.is_empty() {
            self.waiting.borrow_mut().push(Rc::clone(share));
        }
        queue.push_back(connection);
    }

    pub(crate) fn pop(&self) -> Option<T> {
        let mut waiting = self.waiting.borrow_mut();
        let (index, share) = waiting.iter().enumerate().min_by_key(|(_, it)| it.clock.get())?;
        self.floor.set(self.floor.get().max(share.clock.get()));
        let connection = share.queue.borrow_mut().pop_front();
        if share.queue.borrow().is_empty() {
            waiting.swap_remove(index);
        }
        connection
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.borrow().is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(1);

    #[test]
    fn tenants_get_equal_time_whatever_their_connections_and_commands() {
        let all = TenantShares::new();
        let shares = [Rc::default(), Rc::default()];
        let costs = [Duration::from_micros(300), Duration::from_micros(100)];
        (0..500).for_each(|_| all.push(&shares[0], 0));
        all.push(&shares[1], 1);
        let mut had = [Duration::ZERO; 2];
        for _ in 0..1000 {
            let tenant: usize = all.pop().unwrap();
            had[tenant] += costs[tenant];
            all.charge(&shares[tenant], costs[tenant], NOW);
            all.push(&shares[tenant], tenant);
        }
        assert!(had[0].abs_diff(had[1]) <= costs[0], "{had:?}");
        assert!(!all.has_quiet(NOW));
        all.charge(&Rc::default(), costs[1], NOW);
        assert!(all.has_quiet(NOW));
        assert!(!all.has_quiet(NOW + CONTENTION_TIME));
    }

    #[test]
    fn only_a_tenant_that_is_ahead_of_another_must_queue() {
        let all = TenantShares::<()>::new();
        let [busy, quiet] = [Rc::default(), Rc::default()];
        all.charge(&busy, 10 * LEAD_ALLOWED, NOW);
        assert!(!all.must_queue(&busy, NOW));
        all.charge(&quiet, LEAD_ALLOWED / 10, NOW);
        all.charge(&busy, 2 * LEAD_ALLOWED, NOW);
        assert!(all.must_queue(&busy, NOW));
        assert!(!all.must_queue(&quiet, NOW));
        assert!(!all.must_queue(&busy, NOW + CONTENTION_TIME));
    }
}
