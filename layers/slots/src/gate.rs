//! [`Gate`]: whether this server may serve a slot now.
//!
//! Commands run under a [`Pass`], which keeps one [`View`]. So the agent can show a view that holds
//! some slots back, and then wait until no command runs under an earlier one.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use ferrokit_work::Urgency;
use tokio::sync::watch;

use crate::wire::{Server, Shard, SlotMap};
use crate::{NodeId, SLOTS, Slot, SlotSet, lock};

const DRAIN_PERIOD: Duration = Duration::from_micros(200);

/// What a command wants of a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Intent {
    /// Only the primary will do.
    Primary,
    /// Any server of the shard will do.
    AnyCopy,
}

/// Where a command runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route<'v> {
    /// Here, as the primary. Its reply needs a [`confirmation`](Gate::confirms).
    Here,
    /// Here, on a copy that may be behind.
    OnCopy,
    /// On this server.
    Elsewhere(&'v Server),
    /// That is about to be decided.
    Undecided,
    /// That has been undecided for too long.
    Overdue,
    /// The slot has no owner.
    Unassigned,
    /// This server is cut off from the majority.
    Down,
}

/// One state of the map, as one server acts on it.
#[derive(Debug, Default)]
pub struct View {
    /// The map.
    pub map: Arc<SlotMap>,
    /// This server.
    pub node: NodeId,
    /// The id of the cluster, in hexadecimal digits.
    pub cluster: String,
    /// The slots that other shards own.
    pub foreign: SlotSet,
    /// Whether every slot has a primary that has not failed.
    pub is_covered: bool,
    /// Whether this server is a primary that has taken up its duty, and is not handing over.
    pub is_serving: bool,
    /// Counts the views.
    pub serial: u64,
    /// The slots that are served here at once.
    pub(crate) served: SlotSet,
    /// The slots whose commands wait.
    pub(crate) held: SlotSet,
    pub(crate) holds_any: bool,
    /// When they stop waiting, on the monotonic clock.
    pub(crate) held_until: Duration,
    /// The cluster has forgotten this server, so it gets no lease and no map any more.
    pub(crate) is_forgotten: bool,
    /// Changes when slots are lost that were not held.
    pub(crate) tenure: u64,
    /// The shard of each slot. 0 is none.
    pub(crate) owners: Arc<[u64]>,
}

/// Keeps a view in force while commands run.
#[derive(Debug, Clone)]
pub struct Pass(Arc<Lane>);

/// Each worker counts its passes in a cache line of its own.
#[derive(Debug)]
#[repr(align(128))]
struct Lane(Arc<View>);

/// The current view, and the lease.
pub struct Gate {
    lanes: Box<[ArcSwap<Lane>]>,
    /// Lanes of earlier views, which may still have passes.
    earlier: Mutex<Vec<Weak<Lane>>>,
    draining: Urgency,
    views: watch::Sender<Arc<View>>,
    /// The moving slots whose writers wait just now. No view has them, since nothing else may wait.
    braked: watch::Sender<Option<SlotSet>>,
    is_braking: AtomicBool,
    /// Microseconds of the monotonic clock. Between the two, commands wait for a new lease.
    lease_until: AtomicU64,
    down_from: AtomicU64,
    tenure: AtomicU64,
}

impl View {
    /// Whether this server is the primary of a shard that has slots.
    pub fn leads_slots(&self) -> bool {
        self.map.shard_led_by(self.node).is_some_and(|shard| !shard.slot_bounds.is_empty())
    }

    pub(crate) fn owners_in(map: &SlotMap) -> Arc<[u64]> {
        let mut owners = vec![0; SLOTS];
        for shard in map.shards.values() {
            for range in shard.slots().ranges() {
                owners[usize::from(*range.start())..=usize::from(*range.end())].fill(shard.id);
            }
        }
        owners.into()
    }

    /// This server, unless it has no place in the map.
    pub fn server(&self) -> Option<&Server> {
        self.map.servers.get(&self.node)
    }

    /// Its shard.
    pub fn shard(&self) -> Option<&Shard> {
        self.map.shard_of(self.node)
    }

    /// The shard that owns a slot.
    pub fn owner(&self, slot: Slot) -> Option<&Shard> {
        self.map.shards.get(self.owners.get(usize::from(slot))?)
    }

    /// Changes when this server loses slots before their commands have ended.
    pub fn tenure(&self) -> u64 {
        self.tenure
    }
}

impl std::ops::Deref for Pass {
    type Target = View;

    #[inline]
    fn deref(&self) -> &View {
        &self.0.0
    }
}

impl Gate {
    /// A gate for so many workers, which serves no slot.
    pub fn new(workers: usize) -> Self {
        let view = Arc::<View>::default();
        Self {
            lanes: (0..workers).map(|_| ArcSwap::from_pointee(Lane(Arc::clone(&view)))).collect(),
            earlier: Mutex::default(),
            draining: Urgency::default(),
            views: watch::Sender::new(view),
            braked: watch::Sender::new(None),
            is_braking: AtomicBool::new(false),
            lease_until: AtomicU64::new(0),
            down_from: AtomicU64::new(0),
            tenure: AtomicU64::new(0),
        }
    }

    /// A pass for a command of a worker. Moves and successions wait for it, so it must not be kept
    /// while a command waits for a client.
    #[inline]
    pub fn pass(&self, worker: usize) -> Pass {
        Pass(self.lanes[worker].load_full())
    }

    /// The current view, to look at.
    pub fn view(&self) -> Arc<View> {
        Arc::clone(&self.views.borrow())
    }

    /// Follows the views. A lease after a time without one counts as a change too.
    pub fn subscribe(&self) -> watch::Receiver<Arc<View>> {
        self.views.subscribe()
    }

    /// Where a command on a slot runs. `now` is the monotonic clock.
    #[inline]
    pub fn route<'v>(
        &self,
        view: &'v View,
        slot: Slot,
        intent: Intent,
        now: Duration,
    ) -> Route<'v> {
        if view.served.contains(slot) && self.has_lease(now) {
            return Route::Here;
        }
        self.route_unserved(view, slot, intent, now)
    }

    #[cold]
    fn route_unserved<'v>(
        &self,
        view: &'v View,
        slot: Slot,
        intent: Intent,
        now: Duration,
    ) -> Route<'v> {
        let Some(owner) = view.owner(slot) else { return Route::Unassigned };
        let is_own = view.shard().is_some_and(|shard| shard.id == owner.id);
        let elsewhere = view.map.servers.get(&owner.primary).map_or(Route::Down, Route::Elsewhere);
        if view.is_forgotten && owner.primary != view.node {
            // The cluster is not down, and some clients still have this server in their maps.
            elsewhere
        } else if self.is_down(now) {
            Route::Down
        } else if view.held.contains(slot) {
            if now < view.held_until { Route::Undecided } else { Route::Overdue }
        } else if owner.primary == view.node {
            Route::Undecided
        } else if is_own && intent == Intent::AnyCopy {
            Route::OnCopy
        } else {
            elsewhere
        }
    }

    /// Where a write runs that may change any key, as FLUSHALL does.
    pub fn route_any<'v>(&self, view: &'v View, now: Duration) -> Route<'v> {
        if view.map.shard_led_by(view.node).is_none() {
            Route::OnCopy
        } else if self.is_settled(view, now) && view.is_serving {
            Route::Here
        } else if self.is_down(now) {
            Route::Down
        } else if view.holds_any && now >= view.held_until {
            Route::Overdue
        } else {
            Route::Undecided
        }
    }

    /// Whether a move makes the writers of any slot wait, so that its copy can catch up.
    #[inline]
    pub fn is_braking(&self) -> bool {
        self.is_braking.load(Ordering::Relaxed)
    }

    /// Whether the writers of this slot should wait for the next [change](Self::brake_changed).
    pub fn brakes(&self, slot: Slot) -> bool {
        self.braked.borrow().as_ref().is_some_and(|slots| slots.contains(slot))
    }

    /// Completes when the brake is next applied or released.
    pub fn brake_changed(&self) -> impl Future<Output = ()> + use<> {
        let mut braked = self.braked.subscribe();
        async move { _ = braked.changed().await }
    }

    pub(crate) fn set_braked(&self, slots: Option<SlotSet>) {
        self.is_braking.store(slots.is_some(), Ordering::Relaxed);
        self.braked.send_replace(slots);
    }

    /// If so, no slot is [undecided](Route::Undecided).
    #[inline]
    pub fn is_settled(&self, view: &View, now: Duration) -> bool {
        !view.holds_any && self.has_lease(now)
    }

    /// Whether commands that were routed [here](Route::Here) in a [tenure](View::tenure) may be
    /// answered. The process may have stood still since, and another server may have taken over.
    /// `None` until that is known.
    #[inline]
    pub fn confirms(&self, tenure: u64, now: Duration) -> Option<bool> {
        // In this order: a lease is renewed after the view that comes with it is shown.
        let has_lease = self.has_lease(now);
        if self.tenure.load(Ordering::SeqCst) != tenure {
            return Some(false);
        }
        if has_lease { Some(true) } else { self.is_down(now).then_some(false) }
    }

    /// Whether the Raft group has promised that no other server takes over yet.
    #[inline]
    pub fn has_lease(&self, now: Duration) -> bool {
        (now.as_micros() as u64) < self.lease_until.load(Ordering::SeqCst)
    }

    /// Whether this server has been without the majority for its timeout.
    pub fn is_down(&self, now: Duration) -> bool {
        now.as_micros() as u64 >= self.down_from.load(Ordering::SeqCst)
    }

    pub(crate) fn set_lease(&self, now: Duration, until: Duration, down_from: Duration) {
        let had_lease = self.has_lease(now);
        self.down_from.store(down_from.as_micros() as u64, Ordering::SeqCst);
        self.lease_until.store(until.as_micros() as u64, Ordering::SeqCst);
        if !had_lease {
            self.views.send_modify(|_| {});
        }
    }

    pub(crate) fn shorten_lease(&self, until: Duration) {
        self.lease_until.fetch_min(until.as_micros() as u64, Ordering::SeqCst);
    }

    /// Calls must not overlap.
    pub(crate) fn show(&self, view: View) {
        let view = Arc::new(view);
        let mut earlier = lock(&self.earlier);
        earlier.retain(|lane| lane.strong_count() > 0);
        self.tenure.store(view.tenure, Ordering::SeqCst);
        for lane in &self.lanes {
            earlier.push(Arc::downgrade(&lane.swap(Arc::new(Lane(Arc::clone(&view))))));
        }
        self.views.send_replace(view);
    }

    /// Whether a move or a succession waits for running commands.
    pub fn is_draining(&self) -> bool {
        self.draining.is_urged()
    }

    /// Completes when all passes of earlier views are given back.
    pub(crate) async fn drained(&self) {
        let _urge = self.draining.urge();
        let earlier = lock(&self.earlier).clone();
        while earlier.iter().any(|lane| lane.strong_count() > 0) {
            tokio::time::sleep(DRAIN_PERIOD).await;
        }
        // What their commands have written is visible from here on.
        std::sync::atomic::fence(Ordering::Acquire);
    }
}
