//! [`Role`]: whether the operator has made this server a primary or a replica, and how its link is.
//!
//! A command only gives an [`Order`], because it may hold locks that the change needs. The thread of
//! replication carries it out. Until it has, writes are refused, or held if the order is to lead.
//!
//! Lock order: `state`, then the pause.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;

use ferrokit_engine::Clock;
use ferrokit_server_core::clients::pause::Pause;
use ferrokit_server_core::commands::seams::{Assembly, RoleFlags};
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::configuration::settings::primary::{Primary, ReplicaOf};
use ferrokit_server_core::system::lock;

use super::records::{Id, Progress};
use super::replicas::Seat;
use super::succession::{Mandate, Objection};
use crate::parameters::ReplicationSettings;

const STOP_POLL_TIME: Duration = Duration::from_millis(50);

/// What the server is to be.
#[derive(Debug, Clone, Default)]
pub struct Order {
    /// Each order has a higher one.
    pub number: u64,
    pub primary: Option<Primary>,
    /// The operator has named the primary since the last sync, so its data may replace any others.
    pub is_confirmed: bool,
    /// The confirmation is that of Sentinel, which does not look at the data.
    pub is_from_sentinel: bool,
    /// The run of the primary that has answered. The confirmation holds for no other.
    pub confirmed_run: Option<Id>,
    /// The order only repeats the address, so its confirmation lapses if nothing answers there.
    pub is_repeated: bool,
    /// The server is to lead once no replica is ahead of it. With a primary, it catches up with that.
    pub is_starting: bool,
    pub failover: Option<Failover>,
    /// Without a primary, the store takes no writes all the same.
    pub is_standing_by: bool,
    /// Present for a replica in a cluster.
    pub seat: Option<Seat>,
    /// The primary that a command has made it leave, although the link was up.
    pub left: Option<Primary>,
    /// Present if a primary is to close its region, and open it anew.
    pub renewal: Option<Renewal>,
}

/// Why the record of a region does not fit the keys any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Renewal {
    /// The keys of a backup have arrived.
    Restore,
    /// The server has left its cluster, and its keys are to go.
    Reset,
}

impl Order {
    /// Waits for the replicas, or catches up with one of them.
    pub(crate) fn starting(primary: Option<Primary>) -> Self {
        Self { primary, is_starting: true, ..Self::default() }
    }

    /// On what grounds the server follows this run of its primary.
    pub(crate) fn mandate_for(&self, run: Id) -> Mandate {
        // A primary that restarts gets a new term. Only an older copy of the Raft state repeats one.
        let is_first_run = self.confirmed_run.is_none_or(|confirmed| confirmed == run);
        if self.seat.is_some() && is_first_run {
            Mandate::Cluster
        } else if self.is_starting {
            Mandate::CatchUp
        } else if self.is_confirmed && is_first_run {
            if self.is_from_sentinel { Mandate::Sentinel } else { Mandate::Command }
        } else {
            Mandate::Standing
        }
    }
}

/// A planned exchange of roles with a replica.
#[derive(Debug, Clone)]
pub struct Failover {
    /// `None` takes the first replica that has all changes.
    pub target: Option<Primary>,
    /// On the monotonic clock.
    pub deadline: Option<Duration>,
    /// At the deadline the target takes over, even if it lacks changes.
    pub(crate) is_forced: bool,
    /// If the target runs Redis or Valkey: where the data here lie in its stream.
    pub progress: Option<Progress>,
}

/// The states of a link, by their names in ROLE.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Phase {
    #[default]
    Connect,
    Connecting,
    Sync,
    Connected,
}

/// The link to the primary. Times are those of the monotonic clock.
#[derive(Debug, Clone, Default)]
pub struct LinkStatus {
    pub phase: Phase,
    /// `None` if it never was up.
    pub(crate) down_since: Option<Duration>,
    pub(crate) heard_at: Duration,
    pub stream: Option<Id>,
    /// The offset of the data at the first primary of the chain.
    pub offset: u64,
    /// In a cluster, the term of the last primary that it was connected to.
    pub term: u64,
    pub(crate) synced_bytes: u64,
    /// Why it is down.
    pub error: Option<String>,
    /// Why the last primary that has answered is no successor.
    pub(crate) objection: Option<Objection>,
    /// Where other regions reach the primary, if it has said so.
    pub region_address: Option<Primary>,
}

#[derive(Default)]
struct State {
    order: Order,
    link: LinkStatus,
    /// The number of the last order that was carried out.
    fulfilled: Option<u64>,
    is_stopping: bool,
    /// Of the link to the primary. It is woken when the order is outdated.
    waker: Option<Waker>,
}

pub struct Role {
    state: Mutex<State>,
    changed: Condvar,
    /// Copies for the threads that must not wait.
    number: AtomicU64,
    flags: Arc<RoleFlags>,
    settings: Arc<Settings>,
    pause: Arc<Pause>,
    clock: Arc<dyn Clock>,
}

impl Role {
    pub fn new(assembly: &Assembly) -> Self {
        let Assembly { settings, role: flags, pause, host, .. } = assembly;
        let primary = settings.replication().replicaof.get().0.clone();
        flags.set_replica(primary.is_some());
        let order = Order { primary, ..Order::default() };
        Self {
            state: Mutex::new(State { order, ..State::default() }),
            changed: Condvar::new(),
            number: AtomicU64::new(0),
            flags: Arc::clone(flags),
            settings: Arc::clone(settings),
            pause: Arc::clone(pause),
            clock: Arc::clone(&host.env.clock),
        }
    }

    #[inline]
    pub fn is_replica(&self) -> bool {
        self.flags.is_replica()
    }

    #[inline]
    pub fn is_loading(&self) -> bool {
        self.flags.is_loading()
    }

    pub(crate) fn set_loading(&self, is_loading: bool) {
        self.flags.set_loading(is_loading);
    }

    pub fn order(&self) -> Order {
        lock(&self.state).order.clone()
    }

    /// Whether there is a later order, or the server stops.
    pub fn is_outdated(&self, order: &Order) -> bool {
        self.number.load(Ordering::Acquire) != order.number
    }

    /// REPLICAOF. Returns false if the server follows this primary already, and its link has no
    /// error; or if it leads already.
    pub fn follow(&self, primary: Option<Primary>, is_from_sentinel: bool) -> bool {
        let mut state = lock(&self.state);
        let before = &state.order;
        let is_catching_up = before.is_starting && before.primary.is_some();
        let is_same = before.primary == primary && before.failover.is_none() && !is_catching_up;
        if is_same && (primary.is_none() || state.link.error.is_none()) {
            return false;
        }
        let is_repeated = is_same && (before.is_repeated || !before.is_confirmed);
        let may_part =
            primary.is_none() && !is_from_sentinel && state.link.phase == Phase::Connected;
        let left = before.primary.clone().filter(|_| may_part);
        let confirmed = Order { is_confirmed: true, left, ..Order::default() };
        self.give(&mut state, Order { primary, is_from_sentinel, is_repeated, ..confirmed });
        true
    }

    /// Gives the order of a cluster, of a primary that hands over, or of the start. Returns it with its number.
    pub fn assign(&self, order: Order) -> Order {
        let mut state = lock(&self.state);
        self.give(&mut state, order);
        state.order.clone()
    }

    pub fn is_fulfilled(&self, order: &Order) -> bool {
        lock(&self.state).fulfilled == Some(order.number)
    }

    /// Begins a failover, unless the server is a replica or one is under way.
    pub(crate) fn begin_failover(&self, failover: Failover) -> bool {
        let mut state = lock(&self.state);
        let is_free = state.order.primary.is_none() && state.order.failover.is_none();
        if is_free {
            self.give(&mut state, Order { failover: Some(failover), ..Order::default() });
        }
        is_free
    }

    /// Gives the next order, unless `current` is outdated.
    pub fn replace(&self, current: &Order, next: Order) {
        let mut state = lock(&self.state);
        if !self.is_outdated(current) {
            self.give(&mut state, next);
        }
    }

    fn give(&self, state: &mut State, order: Order) {
        let holds_writes = order.primary.is_none() || order.failover.is_some() || order.is_starting;
        if holds_writes {
            self.pause.hold_writes(true);
        }
        self.flags.set_replica(order.primary.is_some() || order.is_standing_by);
        if !holds_writes {
            self.pause.hold_writes(false);
        }
        // A cluster keeps the roles itself, and catching up is no role. CONFIG REWRITE must keep neither.
        if !self.settings.cluster_enabled.get() && !order.is_starting {
            self.settings.replication().replicaof.put(Arc::new(ReplicaOf(order.primary.clone())));
        }
        let LinkStatus { stream, offset, term, .. } = state.link;
        state.link = LinkStatus { stream, offset, term, ..LinkStatus::default() };
        state.order = Order { number: self.number.fetch_add(1, Ordering::SeqCst) + 1, ..order };
        self.announce(state);
    }

    /// Records that an order is carried out: the store leads, or the primary has accepted this
    /// replica. That releases the held writes.
    pub(crate) fn note_fulfilled(&self, order: &Order) {
        let mut state = lock(&self.state);
        if !self.is_outdated(order) {
            state.order.failover = None;
            state.fulfilled = Some(order.number);
            self.pause.hold_writes(false);
        }
    }

    /// Makes every order outdated.
    pub(crate) fn stop(&self) {
        let mut state = lock(&self.state);
        state.is_stopping = true;
        self.number.fetch_add(1, Ordering::SeqCst);
        self.announce(&mut state);
    }

    fn announce(&self, state: &mut State) {
        self.changed.notify_all();
        state.waker.take().into_iter().for_each(Waker::wake);
    }

    /// Sets what is woken at the next order.
    pub fn set_waker(&self, waker: Waker) {
        lock(&self.state).waker = Some(waker);
    }

    pub fn is_stopping(&self) -> bool {
        lock(&self.state).is_stopping
    }

    /// Completes soon after the server has begun to stop.
    pub async fn stopped(&self) {
        while !self.is_stopping() {
            tokio::time::sleep(STOP_POLL_TIME).await;
        }
    }

    /// Blocks until `order` is outdated, or for at most `limit`.
    pub(crate) fn wait_for_next(&self, order: &Order, limit: Duration) {
        let is_current = |state: &mut State| !self.is_outdated(order) && !state.is_stopping;
        let waited = self.changed.wait_timeout_while(lock(&self.state), limit, is_current);
        drop(waited.unwrap_or_else(PoisonError::into_inner));
    }

    pub fn link(&self) -> LinkStatus {
        lock(&self.state).link.clone()
    }

    /// Changes the status of the link, unless its order is outdated.
    pub(crate) fn change_link(&self, order: &Order, change: impl FnOnce(&mut LinkStatus)) {
        if let Some(mut state) = self.state_of(order) {
            change(&mut state.link);
        }
    }

    /// Records the verdict on a run of the primary.
    pub(crate) fn note_verdict(&self, order: &Order, run: Id, objection: Option<Objection>) {
        if let Some(mut state) = self.state_of(order) {
            state.link.objection = objection;
            if objection.is_none() {
                state.order.confirmed_run.get_or_insert(run);
            }
        }
    }

    /// Records that the replica has its primary's data, and gets its changes.
    pub(crate) fn note_connected(&self, order: &Order) {
        if let Some(mut state) = self.state_of(order) {
            state.order.is_confirmed = false;
            state.link.phase = Phase::Connected;
            state.link.term = order.seat.as_ref().map_or(0, |seat| seat.term);
            state.link.error = None;
        }
    }

    /// Records why the link is down. Returns whether that is news.
    pub(crate) fn note_broken(&self, order: &Order, error: &str) -> bool {
        let Some(mut state) = self.state_of(order) else { return false };
        if state.order.is_repeated && state.order.confirmed_run.is_none() {
            state.order.is_confirmed = false;
        }
        let link = &mut state.link;
        if std::mem::take(&mut link.phase) == Phase::Connected {
            link.down_since = Some(self.clock.monotonic());
        }
        link.error.replace(error.to_owned()).is_none_or(|before| before != error)
    }

    fn state_of(&self, order: &Order) -> Option<MutexGuard<'_, State>> {
        let state = lock(&self.state);
        (!self.is_outdated(order)).then_some(state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_term_vouches_for_one_run_of_its_primary() {
        let [first, second] = [b"a", b"b"].map(|digit| Id::parse(&digit.repeat(40)).unwrap());
        let seat = Some(Seat { cluster: String::new(), term: 1, node: 1 });
        let order =
            Order { seat, is_confirmed: true, confirmed_run: Some(first), ..Order::default() };
        assert!(matches!(order.mandate_for(first), Mandate::Cluster));
        assert!(matches!(order.mandate_for(second), Mandate::Standing));
    }
}
