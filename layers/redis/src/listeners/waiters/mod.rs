//! [`Waiter`]: a caller that waits until a key has something for it, as BLPOP and XREAD do.
//!
//! Each key has a queue of waiters in the order of their arrival. A write of the key begins a
//! *round*: one waiter after the other gets its *turn*, and tries its command again. A waiter takes
//! its element itself, so one that gives up loses nothing. A round leaves out the waiters for which
//! an earlier one has found that there is nothing. A write that can serve no waiter, such as XACK or
//! EXPIRE, begins no round.
//!
//! A writer can [wait](crate::Store::waiters_served) for the rounds that it has caused. Its next command
//! then finds the waiters served, as in Redis.
//!
//! Lock order: `queues` is a leaf.

mod line;

use std::collections::{BTreeMap, HashMap};
use std::future::poll_fn;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};

use ferrokit_engine::KeyspaceId;
use ferrokit_primitives::lock;

use self::line::Line;
pub(crate) use self::line::{Finding, Want};
use super::events::ClientId;
use crate::concurrency::key_name::{KeyHash, KeyName};
use crate::concurrency::stripes::STRIPES;
use crate::layout::value::Type;

/// What a waiter waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Awaited {
    /// A write that leaves a key with this type.
    Type(Type),
    /// Any write of a key, also its removal.
    AnyWrite,
}

/// Numbers waiters in the order of their arrival.
type Arrival = u64;

/// The waiters of one key.
#[derive(Default)]
struct Queue {
    line: Line,
    /// Whether a write or a waiter has come since this round began.
    needs_round: bool,
    /// The writers that wait for this round, and for the next.
    writers: Writers,
    later_writers: Writers,
}

impl Queue {
    /// Whether a write has come during a round that only a newcomer has caused. What it brought
    /// belongs to the next round, which begins with the first waiter.
    fn owes_first_waiter(&self) -> bool {
        self.writers.is_empty() && !self.later_writers.is_empty()
    }
}

/// Clients that have written, each with the last waiter that had arrived by then.
type Writers = BTreeMap<ClientId, Arrival>;

#[derive(Default)]
struct Queues {
    by_key: HashMap<KeyName, Queue>,
    last_arrival: Arrival,
    wakers: HashMap<Arrival, Waker>,
    /// Waiters that have a turn, but let an earlier waiter of another key go first.
    deferring: Vec<Waker>,
    /// For each writer, the rounds that are not over, and its task if it waits for them.
    open_rounds: HashMap<ClientId, (usize, Option<Waker>)>,
    /// The key for which a waiting client is trying its command.
    trying: HashMap<ClientId, KeyName>,
    /// The turns that waiters have taken.
    wake_ups: u64,
}

/// The waiters of all keys of a store.
pub(crate) struct Waiters {
    queues: Mutex<Queues>,
    /// These counts keep writers of other keys away from the mutex.
    waiters: AtomicUsize,
    by_stripe: Box<[AtomicU32]>,
    writers_in_rounds: AtomicUsize,
}

impl Queues {
    /// Begins a round, or asks for another after the running one.
    fn signal(&mut self, name: &KeyName, writer: ClientId) {
        // A served BLMOVE writes its destination. The clients whose writes have served it then wait
        // for that round too.
        let mut writers = vec![(writer, self.last_arrival)];
        if let Some(cause) =
            self.trying.get(&writer).filter(|key| *key != name).and_then(|key| self.by_key.get(key))
        {
            let causes = cause.writers.iter().filter(|(_, last)| cause.line.turn() <= Some(**last));
            writers.extend(causes.map(|(writer, last)| (*writer, *last)));
        }
        let Some(queue) = self.by_key.get_mut(name) else { return };
        for (writer, last) in writers {
            if queue.later_writers.insert(writer, last).is_none() {
                self.open_rounds.entry(writer).or_default().0 += 1;
            }
        }
        queue.needs_round = true;
        if queue.line.turn().is_none() {
            self.give_turn(name);
        }
    }

    /// Wakes the waiter whose turn has come. At the end of a round it begins the next, if needed.
    fn give_turn(&mut self, name: &KeyName) {
        let Some(queue) = self.by_key.get_mut(name) else { return };
        while queue.line.turn().is_none() {
            for writer in std::mem::take(&mut queue.writers).into_keys() {
                match self.open_rounds.get_mut(&writer) {
                    Some((rounds @ 2.., _)) => *rounds -= 1,
                    _ => wake(self.open_rounds.remove(&writer).and_then(|(_, waker)| waker)),
                }
            }
            if !std::mem::take(&mut queue.needs_round) {
                break;
            }
            queue.writers = std::mem::take(&mut queue.later_writers);
            queue.line.begin_round(self.last_arrival);
        }
        wake(queue.line.turn().and_then(|turn| self.wakers.remove(&turn)));
        wake(self.deferring.drain(..));
    }
}

fn wake(wakers: impl IntoIterator<Item = Waker>) {
    wakers.into_iter().for_each(Waker::wake);
}

impl Default for Waiters {
    fn default() -> Self {
        Self {
            queues: Mutex::default(),
            waiters: AtomicUsize::new(0),
            by_stripe: (0..STRIPES).map(|_| AtomicU32::new(0)).collect(),
            writers_in_rounds: AtomicUsize::new(0),
        }
    }
}

impl Waiters {
    fn change(&self, change: impl FnOnce(&mut Queues)) {
        let mut queues = lock(&self.queues);
        change(&mut queues);
        self.writers_in_rounds.store(queues.open_rounds.len(), Ordering::Release);
    }

    /// Whether a key may have waiters.
    #[inline]
    pub(crate) fn may_await(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        self.waiters.load(Ordering::Relaxed) > 0
            && self.by_stripe[KeyHash::of(keyspace, key).stripe()].load(Ordering::Relaxed) > 0
    }

    /// Tells the waiters of a key that it was written. The write has ended in the key's stripe.
    #[inline]
    pub(crate) fn signal(&self, keyspace: KeyspaceId, key: &[u8], writer: ClientId) {
        if self.may_await(keyspace, key) {
            self.signal_awaited(&KeyName::new(keyspace, key), writer);
        }
    }

    #[cold]
    fn signal_awaited(&self, name: &KeyName, writer: ClientId) {
        self.change(|queues| queues.signal(name, writer));
    }

    /// Tells the waiters of a database, or of all, that it was emptied or swapped.
    pub(crate) fn signal_all(&self, keyspace: Option<KeyspaceId>, writer: ClientId) {
        let is_affected = |name: &&KeyName| keyspace.is_none_or(|it| it == name.keyspace);
        self.change(|queues| {
            let names: Vec<KeyName> = queues.by_key.keys().filter(is_affected).cloned().collect();
            names.iter().for_each(|name| queues.signal(name, writer));
        });
    }

    #[inline]
    pub(crate) fn are_being_served(&self) -> bool {
        self.writers_in_rounds.load(Ordering::Acquire) > 0
    }

    pub(crate) async fn served(&self, writer: ClientId) {
        poll_fn(|cx| match lock(&self.queues).open_rounds.get_mut(&writer) {
            Some((_, waker)) => {
                *waker = Some(cx.waker().clone());
                Poll::Pending
            }
            None => Poll::Ready(()),
        })
        .await;
    }

    pub(crate) fn wake_ups(&self) -> u64 {
        lock(&self.queues).wake_ups
    }

    pub(crate) fn awaited_keys(&self) -> (usize, usize) {
        let queues = lock(&self.queues);
        let for_any_write = |queue: &&Queue| queue.line.has_waiter_for_any_write();
        (queues.by_key.len(), queues.by_key.values().filter(for_any_write).count())
    }

    /// Whether a waiter has the turn on one of these keys.
    pub(crate) fn have_turn_on(&self, keyspace: KeyspaceId, keys: &[&[u8]]) -> bool {
        let queues = lock(&self.queues);
        let mut awaited =
            keys.iter().filter_map(|key| queues.by_key.get(&KeyName::new(keyspace, key)));
        awaited.any(|queue| queue.line.turn().is_some())
    }

    /// Adds a waiter to the queue of each key. `want` gets the index of a key.
    pub(crate) fn enqueue(
        self: &Arc<Self>,
        client: ClientId,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
        awaited: Awaited,
        want: &dyn Fn(usize) -> Want,
    ) -> Waiter {
        let all = Arc::clone(self);
        let mut queues = lock(&all.queues);
        let mut names = Vec::new();
        queues.last_arrival += 1;
        let arrival = queues.last_arrival;
        all.waiters.fetch_add(1, Ordering::Relaxed);
        for (index, key) in keys.iter().enumerate() {
            let name = KeyName::new(keyspace, key);
            let queue = queues.by_key.entry(name.clone()).or_default();
            if queue.line.has(arrival) {
                // A key that is given twice may have two ids, and no other waiter stands for both.
                queue.line.remove(arrival);
                queue.line.add(arrival, Want::of(awaited));
                continue;
            }
            // The key may have been written since the caller last tried.
            queue.needs_round |= queue.line.turn().is_some();
            queue.line.add(arrival, want(index));
            all.by_stripe[name.hash.stripe()].fetch_add(1, Ordering::Relaxed);
            names.push(name);
        }
        drop(queues);
        Waiter { all, names, arrival, awaited, client, tried: None }
    }
}

/// A place in the queues of some keys. Dropping it leaves them.
///
/// Later waiters of these keys depend on it: its owner must keep polling [`turn`](Self::turn).
pub struct Waiter {
    all: Arc<Waiters>,
    names: Vec<KeyName>,
    arrival: Arrival,
    awaited: Awaited,
    client: ClientId,
    /// The key whose turn the caller is using.
    tried: Option<usize>,
}

impl Waiter {
    /// Returns the index of a key whose turn this waiter has, once no earlier waiter has the turn
    /// of another.
    pub(crate) async fn next_turn(&self) -> usize {
        poll_fn(|cx| {
            let mut queues = lock(&self.all.queues);
            let turns =
                self.names.iter().enumerate().filter_map(|(index, name)| {
                    Some((queues.by_key.get(name)?.line.turn()?, index))
                });
            let has_turn = turns.clone().any(|(turn, _)| turn == self.arrival);
            match turns.min() {
                Some((turn, index)) if turn == self.arrival => {
                    queues.wake_ups += 1;
                    return Poll::Ready(index);
                }
                // The command would take from any of its keys, also what is due to that waiter.
                _ if has_turn => queues.deferring.push(cx.waker().clone()),
                _ => _ = queues.wakers.insert(self.arrival, cx.waker().clone()),
            }
            Poll::Pending
        })
        .await
    }

    pub(crate) fn pass(&self, index: usize, finding: Finding) {
        self.all.change(|queues| {
            queues.trying.remove(&self.client);
            let name = &self.names[index];
            queues.by_key.get_mut(name).into_iter().for_each(|queue| queue.line.end_turn(finding));
            queues.give_turn(name);
        });
    }

    pub(crate) fn awaited(&self) -> Awaited {
        self.awaited
    }

    pub(crate) fn client(&self) -> ClientId {
        self.client
    }

    pub(crate) fn key_at(&self, index: usize) -> &KeyName {
        &self.names[index]
    }

    /// Keeps the turn on a key for the caller's command. Returns `false` and passes the turn on if
    /// the key's last write belongs to an earlier waiter.
    pub(crate) fn begin_try(&mut self, index: usize) -> bool {
        let name = &self.names[index];
        let mut queues = lock(&self.all.queues);
        if queues.by_key.get(name).is_some_and(Queue::owes_first_waiter) {
            drop(queues);
            self.pass(index, Finding::Inconclusive);
            return false;
        }
        queues.trying.insert(self.client, name.clone());
        self.tried = Some(index);
        true
    }

    /// Passes on the turn in which the caller's command has found nothing.
    pub(crate) fn end_try(&mut self) {
        if let Some(index) = self.tried.take() {
            self.pass(index, Finding::NothingToTake);
        }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.all.waiters.fetch_sub(1, Ordering::Relaxed);
        self.all.change(|queues| {
            queues.wakers.remove(&self.arrival);
            queues.trying.remove(&self.client);
            for name in &self.names {
                self.all.by_stripe[name.hash.stripe()].fetch_sub(1, Ordering::Relaxed);
                let Some(queue) = queues.by_key.get_mut(name) else { continue };
                let had_turn = queue.line.turn() == Some(self.arrival);
                queue.line.remove(self.arrival);
                let is_empty = queue.line.is_empty();
                if had_turn {
                    queues.give_turn(name);
                }
                if is_empty {
                    queues.by_key.remove(name);
                }
            }
        });
    }
}
