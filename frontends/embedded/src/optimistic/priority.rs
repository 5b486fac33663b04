//! [`Priority`]: lets a transaction win that keeps losing conflicts.
//!
//! Before the next attempt begins, it reserves the keys that the last ones used. Other writers of
//! these keys wait until the commit. If that does not help, as for a transaction that reads a range,
//! it reserves all keys.
//!
//! The body may itself wait for such a writer, or be one. So a reservation is a lease: the
//! [upkeep job](crate::upkeep) ends it when the body takes much longer than it did without one.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use ferrokit_engine::KeyRange;
use ferrokit_primitives::lock;
use ferrokit_redis::optimistic::Reservation;
use ferrokit_redis::pace::before;

use super::OptimisticTransaction;
use crate::Ferrokit;
use crate::collections::boxed;
use crate::oneshot::{Sender, oneshot};

/// The conflicts after which a transaction reserves its keys.
const CONFLICTS_FOR_KEYS: u32 = 3;
/// The conflicts in spite of a reservation after which it reserves all keys.
const CONFLICTS_FOR_ALL: u32 = 2;
/// A lease lasts twice as long as the slowest run of the body without one, and this much more.
const LEASE_MARGIN: Duration = Duration::from_millis(100);
/// How long an attempt waits for its reservation. The caller itself may have locked one of the keys.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// What the attempts of one transaction have learned.
#[derive(Default)]
pub(super) struct Priority {
    conflicts: u32,
    reserved_conflicts: u32,
    /// Sorted.
    keys: Vec<Vec<u8>>,
    slowest_body: Duration,
    /// When the running attempt began, if it is one to measure.
    began_at: Option<Duration>,
    lease: Option<Lease>,
    /// Whether the last attempt was reserved until its commit.
    was_reserved: bool,
    /// Whether the last lease ended before the body did.
    has_lapsed: bool,
}

/// A reservation that can tell which keys it has.
pub(super) struct Reserved {
    pub(super) reservation: Reservation,
    /// Sorted. `None` stands for all keys.
    keys: Option<Vec<Vec<u8>>>,
}

struct Lease {
    reservation: SharedReservation,
    /// Dropping it ends the errand that watches the time.
    _running: Sender<()>,
}

/// A reservation that ends when the first of its clones is dropped: the attempt's or the errand's.
#[derive(Clone)]
struct SharedReservation(Arc<Mutex<Option<Reserved>>>);

impl Priority {
    /// Prepares an attempt.
    pub(super) async fn before_attempt(&mut self, kv: &Ferrokit) {
        if self.conflicts == 0 {
            return;
        }
        // After a lapse the body is measured again, without the time that it waited for itself.
        let has_lapsed = std::mem::take(&mut self.has_lapsed);
        if self.conflicts >= CONFLICTS_FOR_KEYS && !has_lapsed && kv.shared.upkeep.try_start() {
            let duration = self.slowest_body.saturating_mul(2).saturating_add(LEASE_MARGIN);
            let reservation = boxed(self.reserve(kv)).await;
            self.lease = reservation.map(|reservation| Lease::new(kv, reservation, duration));
        }
        self.began_at = self.lease.is_none().then(|| kv.shared.store.env().clock.monotonic());
    }

    /// Ends the body of an attempt. Returns the reservation for its commit.
    pub(super) async fn after_body(&mut self, txn: &OptimisticTransaction) -> Option<Reserved> {
        if self.conflicts == 0 {
            return None;
        }
        if let Some(began_at) = self.began_at {
            let now = txn.kv().shared.store.env().clock.monotonic();
            self.slowest_body = self.slowest_body.max(now.saturating_sub(began_at));
        }
        if self.conflicts + 1 >= CONFLICTS_FOR_KEYS && self.reserved_conflicts < CONFLICTS_FOR_ALL {
            self.note_keys(txn).await;
        }
        let lease = self.lease.take();
        let reservation = lease.as_ref().and_then(|lease| lease.reservation.take());
        self.was_reserved = reservation.is_some();
        self.has_lapsed = lease.is_some() && reservation.is_none();
        reservation
    }

    /// Notes that the commit has lost against a writer of a key.
    pub(super) fn note_conflict(&mut self) {
        self.conflicts = self.conflicts.saturating_add(1);
        self.reserved_conflicts += u32::from(self.was_reserved);
    }

    /// Every writer of a collection locks its key, so the pages need no reservation.
    async fn note_keys(&mut self, txn: &OptimisticTransaction) {
        let state = txn.shared.state.lock().await;
        let Some(open) = &state.open else { return };
        let keyspace = txn.kv().keyspace;
        if !self.was_reserved {
            self.keys.clear();
        }
        self.keys.extend(open.mvcc.read_keys(keyspace));
        self.keys.extend(open.written.keys_in(keyspace, &KeyRange::ALL).map(<[u8]>::to_vec));
        self.keys.extend(open.tables.names());
        self.keys.sort_unstable();
        self.keys.dedup();
    }

    async fn reserve(&self, kv: &Ferrokit) -> Option<Reserved> {
        let mut timeout = kv.shared.store.env().timer.sleep(WAIT_MAX);
        let reservation = async {
            match self.reserved_conflicts < CONFLICTS_FOR_ALL {
                true => Reserved::keys(kv, self.keys.clone()).await,
                false => Reserved::all(kv).await,
            }
        };
        before(timeout.as_mut(), reservation).await
    }
}

impl Reserved {
    pub(super) async fn keys(kv: &Ferrokit, mut keys: Vec<Vec<u8>>) -> Self {
        keys.sort_unstable();
        let store = Arc::clone(&kv.shared.store);
        let reservation = Reservation::of_keys(store, kv.keyspace, &keys).await;
        Self { reservation, keys: Some(keys) }
    }

    async fn all(kv: &Ferrokit) -> Self {
        Self { reservation: Reservation::of_all(Arc::clone(&kv.shared.store)).await, keys: None }
    }

    pub(super) fn covers(&self, keys: &[Vec<u8>]) -> bool {
        self.keys.as_ref().is_none_or(|own| keys.iter().all(|key| own.binary_search(key).is_ok()))
    }
}

impl Lease {
    fn new(kv: &Ferrokit, reservation: Reserved, duration: Duration) -> Self {
        let reservation = SharedReservation(Arc::new(Mutex::new(Some(reservation))));
        let (running, ended) = oneshot();
        let mut timeout = kv.shared.store.env().timer.sleep(duration);
        let watched = reservation.clone();
        kv.shared.upkeep.spawn(boxed(async move {
            before(timeout.as_mut(), ended).await;
            drop(watched);
        }));
        Self { reservation, _running: running }
    }
}

impl SharedReservation {
    fn take(&self) -> Option<Reserved> {
        lock(&self.0).take()
    }
}

impl Drop for SharedReservation {
    fn drop(&mut self) {
        self.take();
    }
}
