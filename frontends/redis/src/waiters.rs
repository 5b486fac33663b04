//! [`Waiter`]: a caller that waits until a key has something for it, as BLPOP and XREAD do.
//!
//! Each key has a queue of waiters in the order of their arrival. A write of the key begins a
//! *round*: one waiter after the other gets its *turn*, and tries its command again. A waiter takes
//! its element itself, so one that gives up loses nothing.
//!
//! A writer can [wait](Store::waiters_served) for the rounds that it has caused. Its next command
//! then finds the waiters served, as in Redis.
//!
//! Lock order: `queues` is a leaf.

use std::collections::{BTreeMap, HashMap};
use std::future::poll_fn;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

use ferrokit_engine::KeyspaceId;

use crate::db::{Db, Tally};
use crate::events::ClientId;
use crate::key_name::{KeyHash, KeyName};
use crate::refusal::Result;
use crate::store::Store;
use crate::stripes::STRIPES;
use crate::value::Type;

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
    waiters: BTreeMap<Arrival, Awaited>,
    /// The waiter whose turn it is, during a round.
    turn: Option<Arrival>,
    /// The clients whose writes this round answers.
    writers: Vec<ClientId>,
    /// The clients that have written since this round began. They need another.
    later_writers: Vec<ClientId>,
}

#[derive(Default)]
struct Queues {
    by_key: HashMap<KeyName, Queue>,
    last_arrival: Arrival,
    wakers: HashMap<Arrival, Waker>,
    /// For each writer, the rounds that are not over, and its task if it waits for them.
    open_rounds: HashMap<ClientId, (usize, Option<Waker>)>,
    /// The key for which a waiting client is trying its command.
    trying: HashMap<ClientId, KeyName>,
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
        // The write of a served BLMOVE is a consequence of the write that has served it.
        let cause = self.trying.get(&writer).and_then(|key| self.by_key.get(key));
        let writers = [cause.map_or(&[][..], |queue| &queue.writers), &[writer]].concat();
        let Some(queue) = self.by_key.get_mut(name) else { return };
        for writer in writers {
            if !queue.later_writers.contains(&writer) {
                queue.later_writers.push(writer);
                self.open_rounds.entry(writer).or_default().0 += 1;
            }
        }
        if queue.turn.is_none() {
            self.pass_turn(name, true);
        }
    }

    /// Gives the turn to the next waiter that may have a use for it.
    fn pass_turn(&mut self, name: &KeyName, may_exist: bool) {
        let Some(queue) = self.by_key.get_mut(name) else { return };
        let mut later = queue.turn.into_iter().flat_map(|turn| queue.waiters.range(turn + 1..));
        let next = later.find(|(_, awaited)| may_exist || **awaited == Awaited::AnyWrite);
        queue.turn = next.map(|(arrival, _)| *arrival);
        while queue.turn.is_none() && !(queue.writers.is_empty() && queue.later_writers.is_empty())
        {
            for writer in
                std::mem::replace(&mut queue.writers, std::mem::take(&mut queue.later_writers))
            {
                match self.open_rounds.get_mut(&writer) {
                    Some((rounds @ 2.., _)) => *rounds -= 1,
                    _ => self
                        .open_rounds
                        .remove(&writer)
                        .and_then(|it| it.1)
                        .into_iter()
                        .for_each(Waker::wake),
                }
            }
            queue.turn = queue.waiters.keys().next().copied().filter(|_| !queue.writers.is_empty());
        }
        queue.turn.and_then(|turn| self.wakers.remove(&turn)).into_iter().for_each(Waker::wake);
    }
}

impl Waiters {
    pub(crate) fn new() -> Self {
        Self {
            queues: Mutex::default(),
            waiters: AtomicUsize::new(0),
            by_stripe: (0..STRIPES).map(|_| AtomicU32::new(0)).collect(),
            writers_in_rounds: AtomicUsize::new(0),
        }
    }

    fn queues(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut Queues)) {
        let mut queues = self.queues();
        change(&mut queues);
        self.writers_in_rounds.store(queues.open_rounds.len(), Ordering::Release);
    }

    /// Tells the waiters of a key that it was written. The write has ended in the key's stripe.
    #[inline]
    pub(crate) fn signal(&self, keyspace: KeyspaceId, key: &[u8], writer: ClientId) {
        if self.waiters.load(Ordering::Relaxed) > 0 {
            self.signal_if_awaited(keyspace, key, writer);
        }
    }

    #[cold]
    fn signal_if_awaited(&self, keyspace: KeyspaceId, key: &[u8], writer: ClientId) {
        let hash = KeyHash::of(keyspace, key);
        if self.by_stripe[hash.stripe()].load(Ordering::Relaxed) > 0 {
            self.change(|queues| queues.signal(&KeyName::with_hash(hash, keyspace, key), writer));
        }
    }

    /// Tells all waiters that databases were emptied or swapped.
    pub(crate) fn signal_all(&self, writer: ClientId) {
        self.change(|queues| {
            let names: Vec<KeyName> = queues.by_key.keys().cloned().collect();
            names.iter().for_each(|name| queues.signal(name, writer));
        });
    }
}

impl Store {
    /// Whether a write has woken waiters that have not had their turn yet.
    #[inline]
    pub fn is_serving_waiters(&self) -> bool {
        self.waiters.writers_in_rounds.load(Ordering::Acquire) > 0
    }

    /// Completes when the waiters that a client's writes have woken have had their turns. The client
    /// must hold no lock and no [`Waiter`].
    pub async fn waiters_served(&self, writer: ClientId) {
        poll_fn(|cx| match self.waiters.queues().open_rounds.get_mut(&writer) {
            Some((_, waker)) => {
                *waker = Some(cx.waker().clone());
                Poll::Pending
            }
            None => Poll::Ready(()),
        })
        .await;
    }

    /// Returns how many keys have waiters, and how many of them have one for any write.
    pub fn awaited_keys(&self) -> (usize, usize) {
        let queues = self.waiters.queues();
        let for_any_write =
            |queue: &&Queue| queue.waiters.values().any(|it| *it == Awaited::AnyWrite);
        (queues.by_key.len(), queues.by_key.values().filter(for_any_write).count())
    }
}

impl Db<'_> {
    /// Whether the waiters of one of these keys are being served. A caller that is ready to wait
    /// should then queue behind them, instead of trying at once.
    pub fn has_earlier_waiters(&self, keys: &[&[u8]]) -> bool {
        self.store.is_serving_waiters() && {
            let queues = self.store.waiters.queues();
            let mut awaited =
                keys.iter().filter_map(|key| queues.by_key.get(&KeyName::new(self.keyspace, key)));
            awaited.any(|queue| queue.turn.is_some())
        }
    }

    /// Joins the queues of these keys.
    pub fn wait_for(&self, keys: &[&[u8]], awaited: Awaited) -> Waiter {
        let all = Arc::clone(&self.store.waiters);
        let (mut queues, mut names) = (all.queues(), Vec::new());
        queues.last_arrival += 1;
        let arrival = queues.last_arrival;
        all.waiters.fetch_add(1, Ordering::Relaxed);
        for name in keys.iter().map(|key| KeyName::new(self.keyspace, key)) {
            let queue = queues.by_key.entry(name.clone()).or_default();
            if queue.waiters.insert(arrival, awaited).is_none() {
                // The key may have been written since the caller last tried.
                queue.turn.get_or_insert(arrival);
                all.by_stripe[name.hash.stripe()].fetch_add(1, Ordering::Relaxed);
                names.push(name);
            }
        }
        drop(queues);
        // Either the first turn sees a write, or the write ends after this and sees the counts.
        drop(self.store.stripes.write_batch(keys.iter().map(|key| (self.keyspace, *key))));
        Waiter { all, names, arrival, awaited, client: self.client, tried: None }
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
    /// Completes when the caller should try its command. Later waiters wait until it calls this
    /// again, or drops the waiter. It is safe to cancel.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn turn(&mut self, store: &Store) -> Result<()> {
        if let Some(index) = self.tried.take() {
            self.pass(index, true);
        }
        loop {
            let index = self.next_turn().await;
            let (name, mut tally) = (&self.names[index], Tally::default());
            if let Awaited::Type(kind) = self.awaited {
                let info =
                    store.db(name.keyspace, self.client, &mut tally).key_info(&name.key).await?;
                if info.is_none_or(|info| info.kind != Some(kind)) {
                    self.pass(index, info.is_some());
                    continue;
                }
            }
            self.all.queues().trying.insert(self.client, name.clone());
            self.tried = Some(index);
            return Ok(());
        }
    }

    /// Returns the index of a key whose turn this waiter has.
    async fn next_turn(&self) -> usize {
        poll_fn(|cx| {
            let mut queues = self.all.queues();
            let has_turn =
                |name| queues.by_key.get(name).is_some_and(|it| it.turn == Some(self.arrival));
            self.names.iter().position(has_turn).map_or_else(
                || {
                    queues.wakers.insert(self.arrival, cx.waker().clone());
                    Poll::Pending
                },
                Poll::Ready,
            )
        })
        .await
    }

    fn pass(&self, index: usize, may_exist: bool) {
        self.all.change(|queues| {
            queues.trying.remove(&self.client);
            queues.pass_turn(&self.names[index], may_exist);
        });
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
                queue.waiters.remove(&self.arrival);
                let is_empty = queue.waiters.is_empty();
                if queue.turn == Some(self.arrival) {
                    queues.pass_turn(name, true);
                }
                if is_empty {
                    queues.by_key.remove(name);
                }
            }
        });
    }
}
