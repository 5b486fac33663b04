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
    /// The round ends behind this waiter, however many arrive meanwhile.
    last_of_round: Arrival,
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
            let causes = cause.writers.iter().filter(|(_, last)| cause.turn <= Some(**last));
            writers.extend(causes.map(|(writer, last)| (*writer, *last)));
        }
        let Some(queue) = self.by_key.get_mut(name) else { return };
        for (writer, last) in writers {
            if queue.later_writers.insert(writer, last).is_none() {
                self.open_rounds.entry(writer).or_default().0 += 1;
            }
        }
        queue.needs_round = true;
        if queue.turn.is_none() {
            self.pass_turn(name, true);
        }
    }

    /// Gives the turn to the next waiter that may have a use for it.
    fn pass_turn(&mut self, name: &KeyName, may_exist: bool) {
        let Some(queue) = self.by_key.get_mut(name) else { return };
        let mut later = queue.turn.into_iter().flat_map(|turn| queue.waiters.range(turn + 1..));
        let next = later.find(|(_, awaited)| may_exist || **awaited == Awaited::AnyWrite);
        queue.turn = next.map(|(arrival, _)| *arrival).filter(|next| *next <= queue.last_of_round);
        while queue.turn.is_none() {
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
            (queue.turn, queue.last_of_round) =
                (queue.waiters.keys().next().copied(), self.last_arrival);
        }
        wake(queue.turn.and_then(|turn| self.wakers.remove(&turn)));
        wake(self.deferring.drain(..));
    }
}

fn wake(wakers: impl IntoIterator<Item = Waker>) {
    wakers.into_iter().for_each(Waker::wake);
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

    /// Completes when the waiters that a client's writes have woken have had their turns. The
    /// client must hold no lock and no [`Waiter`].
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
                match queue.turn {
                    Some(_) => queue.needs_round = true,
                    None => (queue.turn, queue.last_of_round) = (Some(arrival), arrival),
                }
                all.by_stripe[name.hash.stripe()].fetch_add(1, Ordering::Relaxed);
                names.push(name);
            }
        }
        drop(queues);
        // This empty write orders the waiter and each real write of its keys: either the first turn
        // sees the write, or the writer sees the counts.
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
            let mut queues = self.all.queues();
            if queues.by_key.get(name).is_some_and(Queue::owes_first_waiter) {
                drop(queues);
                self.pass(index, true);
                continue;
            }
            queues.trying.insert(self.client, name.clone());
            self.tried = Some(index);
            return Ok(());
        }
    }

    /// Returns the index of a key whose turn this waiter has, once no earlier waiter has the turn
    /// of another.
    async fn next_turn(&self) -> usize {
        poll_fn(|cx| {
            let mut queues = self.all.queues();
            let turns = self
                .names
                .iter()
                .enumerate()
                .filter_map(|(index, name)| Some((queues.by_key.get(name)?.turn?, index)));
            let has_turn = turns.clone().any(|(turn, _)| turn == self.arrival);
            match turns.min() {
                Some((turn, index)) if turn == self.arrival => return Poll::Ready(index),
                // The command would take from any of its keys, also what is due to that waiter.
                _ if has_turn => queues.deferring.push(cx.waker().clone()),
                _ => _ = queues.wakers.insert(self.arrival, cx.waker().clone()),
            }
            Poll::Pending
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

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::Context;

    use ferrokit_storage::sim::SimMachine;

    use super::*;
    use crate::End;

    #[test]
    fn a_write_before_the_first_try_of_a_newcomer_goes_to_the_earlier_waiter() {
        let (host, mut tally) = (SimMachine::new(1).host(), Tally::default());
        let store = Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &host.env);
        let mut db = store.db(KeyspaceId(0), ClientId(1), &mut tally);
        let has_turn = |waiter: &mut Waiter| {
            pin!(waiter.turn(&store)).poll(&mut Context::from_waker(Waker::noop())).is_ready()
        };
        let mut earlier = db.wait_for(&[b"k"], Awaited::Type(Type::List));
        assert!(!has_turn(&mut earlier));
        let mut newcomer = db.wait_for(&[b"k"], Awaited::Type(Type::List));
        host.wait(db.list_push(b"k", End::Back, &[b"job"], false)).unwrap();
        assert!(!has_turn(&mut newcomer));
        assert!(has_turn(&mut earlier));
    }
}
