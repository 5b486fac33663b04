//! [`FairShare`] divides a worker's time among its connections.
//!
//! A connection runs what its client sends until nothing is left or its [`Turn`] is over. Then it
//! joins the worker's queue. Between two polls of the sockets, the worker admits queued connections
//! for about the time of one turn.
//!
//! All time that a connection takes from its worker counts, system calls included. What exceeds its
//! *fair share* is its debt. The fair share is the worker's time divided by the number of recently
//! active connections. The debt shrinks at that rate, and a connection with a large debt is queued
//! before its socket is read.
//!
//! So a connection that asks for little waits for one turn of a greedy connection, not for the
//! turns of all of them. Where all connections ask for the same, none has a debt and no queue
//! forms.
//!
//! Tenants [share](super::tenant_shares) the worker before their connections do.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::Clock;
use tokio::sync::{Notify, oneshot};

use super::tenant_shares::{Share, TenantShares};
use crate::system::rounds::next_round;

/// How long a connection may run before it lets others go on.
pub(super) const TURN_TIME: Duration = Duration::from_micros(100);
/// How much longer it may run to finish its last few requests. Coming back for them would cost a poll
/// of the sockets, and what was prefetched for them.
const GRACE_TIME: Duration = Duration::from_micros(300);
/// An admitted connection is charged at least this much.
const TURN_COST_MIN: Duration = Duration::from_micros(20);
/// A connection with a larger debt is queued.
const DEBT_ALLOWED: Duration = Duration::from_micros(400);
/// More debt is not recorded, so that a connection that has become modest is soon free again.
const DEBT_MAX: Duration = Duration::from_millis(2);
/// Connections that were active in this period or the previous one share the worker's time. A
/// period is 2^27 ns, an eighth of a second.
const PERIOD_LOG2: u32 = 27;

/// A connection's account of its worker's time.
#[derive(Debug, Default)]
pub(crate) struct Turn {
    /// That of its tenant. `None` stands for the default one.
    pub(super) share: Option<Rc<TenantShare>>,
    /// Its tenant had taken too much when the connection last paid.
    is_tenant_ahead: bool,
    ends_at: Option<Duration>,
    is_over: bool,
    /// It has run beyond a turn, and was not queued since.
    had_grace: bool,
    /// The connection was admitted from the queue, and may run whatever its debt.
    is_admitted: bool,
    /// Time before this is already counted.
    counted_until: Duration,
    /// Time taken since it was last queued.
    cost: Duration,
    /// Time taken since the end of its last batch, in nanoseconds.
    unbilled_nanos: u32,
    /// Time taken beyond the fair share.
    debt: Duration,
    /// Debt was last reduced at this time.
    paid_until: Duration,
    /// The last period in which it was counted as active.
    period: u64,
}

impl Turn {
    pub(crate) fn of(share: &Rc<TenantShare>) -> Self {
        Self { share: Some(Rc::clone(share)), ..Self::default() }
    }

    /// The connection has something to do. Returns whether it must be queued first.
    #[inline]
    pub(crate) fn wake(&mut self, fair_share: &FairShare) -> bool {
        let now = fair_share.clock.monotonic();
        self.counted_until = now;
        self.pay(fair_share, now);
        self.is_in_debt()
    }

    /// Whether the connection had taken too much when it last ran.
    #[inline]
    pub(crate) fn is_in_debt(&self) -> bool {
        self.had_grace || self.is_tenant_ahead || self.debt > DEBT_ALLOWED
    }

    /// The connection waits for its client. The next batch begins another turn.
    #[inline]
    pub(crate) fn rest(&mut self, fair_share: &FairShare) {
        self.count(fair_share.clock.monotonic());
        self.renew();
    }

    /// Like [`rest`](Self::rest), for a connection that has taken no time since its last batch.
    #[inline]
    pub(crate) fn renew(&mut self) {
        self.ends_at = None;
        self.is_over = false;
    }

    #[inline]
    pub(crate) fn begin_batch(&mut self, fair_share: &FairShare, now: Duration) {
        self.count(now);
        if self.ends_at.is_none() {
            self.pay(fair_share, now);
            let is_free = std::mem::take(&mut self.is_admitted) || !self.is_in_debt();
            self.ends_at = Some(if is_free { now + TURN_TIME } else { Duration::ZERO });
        }
    }

    /// The connection waited for something other than its client, such as the engine, while other
    /// connections ran. That wait is not charged.
    #[cold]
    pub(crate) fn resume(&mut self, now: Duration) {
        self.counted_until = now;
        self.ends_at = Some(now + TURN_TIME);
    }

    /// Like [`resume`](Self::resume), but the turn ends when it would have.
    pub(crate) fn skip_to(&mut self, now: Duration) {
        self.counted_until = now;
    }

    /// Whether the turn is over at the time `seen`, when the clock was last read.
    #[inline]
    pub(crate) fn is_over_at(&mut self, seen: Duration) -> bool {
        self.is_over = self.ends_at.is_some_and(|ends_at| seen > ends_at);
        self.is_over
    }

    /// Whether a turn that is over may go on with its last few requests at the time `seen`. If so,
    /// the connection is queued before its next ones.
    pub(crate) fn try_grace_at(&mut self, seen: Duration) -> bool {
        let has_grace = self.ends_at.is_some_and(|ends_at| seen <= ends_at + GRACE_TIME);
        self.had_grace |= has_grace;
        has_grace
    }

    #[inline]
    pub(crate) fn end_batch(&mut self, now: Duration) {
        self.count(now);
    }

    /// The time taken since the connection was last queued.
    pub(crate) fn cost(&self) -> Duration {
        self.cost
    }

    /// The time taken since the last call, that of the socket included.
    #[inline]
    pub(crate) fn take_unbilled(&mut self) -> Duration {
        Duration::from_nanos(std::mem::take(&mut self.unbilled_nanos).into())
    }

    pub(crate) fn is_over(&self) -> bool {
        self.is_over
    }

    #[inline]
    fn count(&mut self, now: Duration) {
        let had = now.saturating_sub(self.counted_until);
        self.counted_until = now;
        self.charge(had);
    }

    /// Counts time that the worker spent for the connection.
    #[inline]
    pub(crate) fn charge(&mut self, had: Duration) {
        self.cost += had;
        let nanos = u32::try_from(had.as_nanos()).unwrap_or(u32::MAX);
        self.unbilled_nanos = self.unbilled_nanos.saturating_add(nanos);
        // A single overrun is ignored: the system may have taken the processor from the thread.
        self.debt = (self.debt + had.min(TURN_TIME)).min(DEBT_MAX);
    }

    #[inline]
    fn pay(&mut self, fair_share: &FairShare, now: Duration) {
        let period = now.as_nanos() as u64 >> PERIOD_LOG2;
        if period != self.period {
            self.period = period;
            fair_share.note_active(period);
        }
        let passed = now.saturating_sub(self.paid_until);
        self.paid_until = now;
        self.debt = self.debt.saturating_sub(passed / fair_share.active());
        self.is_tenant_ahead = fair_share.tenants.must_queue(fair_share.share_of(self), now);
    }
}

/// A connection that waits for its turn.
#[derive(Debug)]
pub(crate) struct QueuedTurn {
    /// The estimated time of the turn: as much as the connection took before.
    cost: Duration,
    admitted: oneshot::Sender<()>,
}

pub(crate) type TenantShare = Share<QueuedTurn>;

/// The time for which a batch runs without a wait.
#[derive(Clone, Copy, Default)]
pub(super) struct Slice {
    pub(super) began: Duration,
    /// The connection's turn has yet to [resume](Turn::resume).
    pub(super) follows_wait: bool,
}

/// The turns of a worker's connections. The queue is no longer than the worker has connections.
pub(crate) struct FairShare {
    clock: Arc<dyn Clock>,
    pub tenants: TenantShares<QueuedTurn>,
    pub(super) of_server: Rc<TenantShare>,
    /// That of the running batch. There it would make every connection larger.
    pub(super) slice: Cell<Slice>,
    queued: Notify,
    /// The current period. `active` counts the connections that were active in it, `active_before`
    /// those of the previous one.
    period: Cell<u64>,
    active: Cell<u32>,
    active_before: Cell<u32>,
}

impl FairShare {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            tenants: TenantShares::new(),
            of_server: Rc::default(),
            slice: Cell::default(),
            queued: Notify::new(),
            period: Cell::new(0),
            active: Cell::new(0),
            active_before: Cell::new(0),
        }
    }

    /// Queues the connection and waits until it is admitted.
    pub(crate) async fn wait(&self, turn: &mut Turn) {
        let cost = std::mem::take(&mut turn.cost);
        self.queue(self.share_of(turn), cost).await;
        turn.renew();
        turn.had_grace = false;
        turn.is_admitted = true;
        turn.counted_until = self.clock.monotonic();
    }

    /// Queues a batch that has run for a whole turn, if its tenant is ahead or a quiet one would wait
    /// for it.
    pub(super) async fn wait_after_turn(
        &self,
        share: &Rc<TenantShare>,
        time: Duration,
        now: Duration,
    ) {
        if self.tenants.must_queue(share, now) || self.tenants.has_quiet(now) {
            self.queue(share, time).await;
        }
    }

    async fn queue(&self, share: &Rc<TenantShare>, cost: Duration) {
        let (admitted, is_admitted) = oneshot::channel();
        self.tenants.push(share, QueuedTurn { cost, admitted });
        self.queued.notify_one();
        // The queue is served until the worker ends, and its connections with it.
        let _ = is_admitted.await;
    }

    /// Admits queued connections in order, as long as the worker runs.
    pub(crate) async fn admit_queued(&self) {
        loop {
            if self.tenants.is_empty() {
                self.queued.notified().await;
            }
            // The worker polls the sockets before this task continues.
            next_round().await;
            let mut given = Duration::ZERO;
            // A quiet tenant waits for the end of the round, so that has only one queued connection.
            let has_quiet = self.tenants.has_quiet(self.clock.monotonic());
            let round_time = if has_quiet { TURN_COST_MIN } else { TURN_TIME };
            while given < round_time
                && let Some(QueuedTurn { cost, admitted }) = self.tenants.pop()
            {
                // A connection that has ended meanwhile takes no time.
                if admitted.send(()).is_ok() {
                    given += cost.max(TURN_COST_MIN);
                }
            }
        }
    }

    #[inline]
    fn share_of<'s>(&'s self, turn: &'s Turn) -> &'s Rc<TenantShare> {
        turn.share.as_ref().unwrap_or(&self.of_server)
    }

    fn note_active(&self, period: u64) {
        let passed = period.saturating_sub(self.period.get());
        if passed > 0 {
            self.active_before.set(if passed == 1 { self.active.get() } else { 0 });
            self.active.set(0);
            self.period.set(period);
        }
        self.active.set(self.active.get() + 1);
    }

    /// How many connections were active lately.
    pub(crate) fn active(&self) -> u32 {
        self.active.get().max(self.active_before.get()).max(1)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::rc::Rc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use ferrokit_engine::{Env, UnixMillis};
    use tokio::task::{LocalSet, spawn_local, yield_now};

    use super::*;

    /// Shows the microseconds that it is set to.
    #[derive(Default)]
    struct SetClock(AtomicU64);

    impl Clock for SetClock {
        fn now(&self) -> UnixMillis {
            UnixMillis(0)
        }

        fn monotonic(&self) -> Duration {
            Duration::from_micros(self.0.load(Ordering::Relaxed))
        }
    }

    fn fair_share() -> (Arc<SetClock>, FairShare) {
        let clock = Arc::new(SetClock::default());
        (Arc::clone(&clock), FairShare::new(clock))
    }

    const fn at(micros: u64) -> Duration {
        Duration::from_micros(micros)
    }

    #[test]
    fn a_turn_is_over_by_the_clock_and_lasts_over_batches() {
        let (_, fair_share) = fair_share();
        let mut turn = Turn::default();
        turn.begin_batch(&fair_share, at(5));
        assert!(!turn.is_over_at(at(60)));
        turn.end_batch(at(25));
        turn.begin_batch(&fair_share, at(30));
        assert!(!turn.is_over_at(at(105)));
        assert!(turn.is_over_at(at(106)) && turn.is_over());
        turn.resume(at(1000));
        assert!(!turn.is_over_at(at(1010)) && !turn.is_over());
    }

    #[test]
    fn a_connection_that_had_grace_is_queued_before_its_next_requests() {
        let (clock, fair_share) = fair_share();
        let mut turn = Turn::default();
        turn.begin_batch(&fair_share, at(0));
        assert!(turn.is_over_at(at(200)) && turn.try_grace_at(at(200)));
        turn.renew();
        clock.0.store(1_000_000, Ordering::Relaxed);
        assert!(turn.wake(&fair_share));
    }

    /// Whether a connection is ever queued that is busy for `busy` of every `cycle` microseconds,
    /// among `others` active connections.
    fn has_to_wait(busy: u64, cycle: u64, others: u32) -> bool {
        let (clock, fair_share) = fair_share();
        // The clock never reaches this period, so `active_before` stays as the test sets it.
        fair_share.period.set(u64::MAX);
        let mut turn = Turn::default();
        for round in 0..1000 {
            clock.0.store(round * cycle, Ordering::Relaxed);
            fair_share.active_before.set(others);
            if turn.wake(&fair_share) {
                return true;
            }
            clock.0.store(round * cycle + busy, Ordering::Relaxed);
            turn.rest(&fair_share);
        }
        false
    }

    #[test]
    fn a_connection_beyond_its_share_is_queued() {
        assert!(!has_to_wait(90, 100, 1));
        assert!(!has_to_wait(9, 100, 10));
        assert!(has_to_wait(9, 100, 20));
        assert!(!has_to_wait(20, 100_000, 1000));
        assert!(has_to_wait(20, 5000, 1000));
    }

    #[test]
    fn debt_is_paid_back_and_an_admitted_connection_runs_despite_it() {
        let (_, fair_share) = fair_share();
        fair_share.active_before.set(10);
        let mut turn = Turn::default();
        turn.begin_batch(&fair_share, at(0));
        (1..=12).for_each(|batch| turn.end_batch(at(batch * 100)));
        turn.renew();
        turn.begin_batch(&fair_share, at(1200));
        assert!(turn.is_over_at(at(1200)));
        turn.renew();
        turn.is_admitted = true;
        turn.begin_batch(&fair_share, at(1200));
        assert!(!turn.is_over_at(at(1200)));
        turn.renew();
        turn.counted_until = at(12_000);
        turn.begin_batch(&fair_share, at(12_000));
        assert!(!turn.is_over_at(at(12_000)));
    }

    /// How often a task that only yields goes round while 500 turns of that cost are taken.
    fn rounds(cost: Duration) -> u32 {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let fair_share = Rc::new(FairShare::new(Env::system().clock));
        let taken = Rc::new(Cell::new(0));
        let mut rounds = 0;
        LocalSet::new().block_on(&runtime, async {
            let admitting = Rc::clone(&fair_share);
            let admission = spawn_local(async move { admitting.admit_queued().await });
            for _ in 0..50 {
                let fair_share = Rc::clone(&fair_share);
                let taken = Rc::clone(&taken);
                spawn_local(async move {
                    let mut turn = Turn::default();
                    loop {
                        turn.cost = cost;
                        fair_share.wait(&mut turn).await;
                        taken.set(taken.get() + 1);
                    }
                });
            }
            while taken.get() < 500 {
                yield_now().await;
                rounds += 1;
            }
            admission.abort();
        });
        rounds
    }

    #[test]
    fn the_queue_gets_the_time_of_one_turn_in_each_round() {
        let long = rounds(TURN_TIME);
        assert!((499..=600).contains(&long), "{long} rounds for 500 long turns");
        let short = rounds(TURN_COST_MIN);
        assert!((99..=150).contains(&short), "{short} rounds for 500 trifles");
    }
}
