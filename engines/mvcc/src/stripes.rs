//! [`Stripes`]: locks for keys, held across waits. Each key hashes to one of a fixed number.
//!
//! A stripe also tells views the timestamp of its last tracked commit. A view that is not older
//! reads the stripe's keys from the inner engine without any lock.
//!
//! A read that waits for a running commit never takes the stripe. So a scan or a watch that its
//! task no longer polls holds up no writer.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicU8, AtomicU64};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use ferrokit_engine::{Error, ErrorKind, Result};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64;

use crate::timestamps::Timestamp;

const FREE: u8 = 0;
const HELD: u8 = 1;
/// Held, and the queue may have waiters.
const CONTENDED: u8 = 2;
/// Set beside a timestamp until the inner engine has answered the commit's write.
const APPLYING: u64 = 1 << 63;
/// A holder usually needs less time than it takes to suspend and wake a task.
const SPINS: usize = 64;

pub(crate) type Indexes = SmallVec<[u32; 4]>;

/// A fixed number of fair locks: a released stripe goes to the task that has waited longest.
pub(crate) struct Stripes {
    stripes: Box<[Stripe]>,
    queues: Box<[Mutex<Queue>]>,
    max_waiters: usize,
}

#[derive(Default)]
struct Stripe {
    state: AtomicU8,
    /// Only the holder changes it.
    last_commit: AtomicU64,
}

#[derive(Default)]
struct Queue {
    /// The waiter that the stripe was handed to, until it is polled and takes it.
    granted: Option<u64>,
    next_waiter: u64,
    waiters: VecDeque<(u64, Waker)>,
    /// The reads that wait for the next release.
    readers: VecDeque<(u64, Waker)>,
}

/// The held stripes. Dropping it hands each to the first waiter in its queue.
pub(crate) struct StripeGuard<'s> {
    owner: &'s Stripes,
    held: Indexes,
}

impl Stripes {
    /// Creates `stripes` stripes, and one more for the wrapper's own entries.
    pub(crate) fn new(stripes: usize, max_waiters: usize) -> Self {
        let queues = (0..=stripes).map(|_| Mutex::default()).collect();
        Self { stripes: (0..=stripes).map(|_| Stripe::default()).collect(), queues, max_waiters }
    }

    /// The stripe of a key. It is the same in all keyspaces, so that a swap does not change it.
    #[inline]
    pub(crate) fn of(&self, key: &[u8]) -> u32 {
        (((xxh3_64(key) >> 32) * u64::from(self.meta())) >> 32) as u32
    }

    /// The stripes of all keys.
    pub(crate) fn all(&self) -> Indexes {
        (0..self.meta()).collect()
    }

    /// The stripe of the wrapper's own entries, the last in the lock order.
    pub(crate) fn meta(&self) -> u32 {
        self.stripes.len() as u32 - 1
    }

    /// Whether the inner engine has the keys of a stripe exactly as a view at `at` sees them.
    #[inline]
    pub(crate) fn is_current(&self, index: u32, at: Timestamp) -> bool {
        self.stripes[index as usize].last_commit.load(Acquire) <= at
    }

    /// Whether a commit up to `at` has not reached the inner engine yet.
    #[inline]
    pub(crate) fn is_applying(&self, index: u32, at: Timestamp) -> bool {
        let commit = self.stripes[index as usize].last_commit.load(Acquire);
        commit & APPLYING != 0 && commit & !APPLYING <= at
    }

    /// Waits until the inner engine has the commits up to `at` of these stripes.
    pub(crate) async fn settle(&self, indexes: std::ops::Range<u32>, at: Timestamp) -> Result<()> {
        for index in indexes {
            let is_still_applying = |_| {
                std::hint::spin_loop();
                self.is_applying(index, at)
            };
            if self.is_applying(index, at) && (0..SPINS).all(is_still_applying) {
                let mut wait = ReadWait { owner: self, index, at, reader: None };
                poll_fn(|cx| wait.poll(cx)).await?;
            }
        }
        Ok(())
    }

    #[inline]
    pub(crate) fn try_lock(&self, index: u32) -> Option<StripeGuard<'_>> {
        self.try_take(index)
            .then(|| StripeGuard { owner: self, held: Indexes::from_buf_and_len([index; 4], 1) })
    }

    pub(crate) async fn lock_one(&self, index: u32) -> Result<StripeGuard<'_>> {
        self.lock(Indexes::from_slice(&[index])).await
    }

    /// Locks the stripes in rising order. Fails with `Busy` if too many tasks wait for one.
    pub(crate) async fn lock(&self, mut indexes: Indexes) -> Result<StripeGuard<'_>> {
        indexes.sort_unstable();
        indexes.dedup();
        let mut guard = StripeGuard { owner: self, held: Indexes::with_capacity(indexes.len()) };
        for index in indexes {
            if !self.try_take(index) && !self.spin(index) {
                let mut wait = Wait { owner: self, index, waiter: None };
                poll_fn(|cx| wait.poll(cx)).await?;
            }
            guard.held.push(index);
        }
        Ok(guard)
    }

    #[inline]
    fn try_take(&self, index: u32) -> bool {
        self.stripes[index as usize].state.compare_exchange(FREE, HELD, Acquire, Relaxed).is_ok()
    }

    fn spin(&self, index: u32) -> bool {
        (0..SPINS).any(|_| {
            std::hint::spin_loop();
            self.stripes[index as usize].state.load(Relaxed) == FREE && self.try_take(index)
        })
    }

    fn queue(&self, index: u32) -> MutexGuard<'_, Queue> {
        self.queues[index as usize].lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[inline]
    fn release(&self, index: u32) {
        let Stripe { state, last_commit } = &self.stripes[index as usize];
        last_commit.store(last_commit.load(Relaxed) & !APPLYING, Release);
        if state.compare_exchange(HELD, FREE, Release, Relaxed).is_err() {
            self.hand_over(index);
        }
    }

    #[cold]
    fn hand_over(&self, index: u32) {
        let mut queue = self.queue(index);
        let next = queue.waiters.pop_front();
        let readers = std::mem::take(&mut queue.readers);
        match next {
            None => self.stripes[index as usize].state.store(FREE, Release),
            Some((waiter, _)) => queue.granted = Some(waiter),
        }
        drop(queue);
        next.into_iter().chain(readers).for_each(|(_, waker)| waker.wake());
    }
}

impl StripeGuard<'_> {
    /// Tells views that a commit is about to write keys of these stripes.
    pub(crate) fn announce(&self, timestamp: Timestamp) {
        for index in &self.held {
            let commit = &self.owner.stripes[*index as usize].last_commit;
            // A prepared transaction may commit below the timestamp of another key of the stripe.
            commit.store(timestamp.max(commit.load(Relaxed) & !APPLYING) | APPLYING, Release);
        }
    }
}

impl Drop for StripeGuard<'_> {
    #[inline]
    fn drop(&mut self) {
        self.held.iter().for_each(|index| self.owner.release(*index));
    }
}

/// A place in the queue of a stripe. Dropping it leaves the queue.
struct Wait<'s> {
    owner: &'s Stripes,
    index: u32,
    waiter: Option<u64>,
}

impl Wait<'_> {
    /// Takes the stripe if it is free or was handed to this waiter. Otherwise joins its queue.
    fn poll(&mut self, cx: &Context<'_>) -> Poll<Result<()>> {
        let mut queue = self.owner.queue(self.index);
        let Some(waiter) = self.waiter else {
            if self.owner.stripes[self.index as usize].state.swap(CONTENDED, AcqRel) == FREE {
                return Poll::Ready(Ok(()));
            }
            if queue.waiters.len() >= self.owner.max_waiters {
                return Poll::Ready(Err(busy("too many writers wait for this key")));
            }
            let waiter = *self.waiter.insert(queue.next_waiter);
            queue.next_waiter += 1;
            queue.waiters.push_back((waiter, cx.waker().clone()));
            return Poll::Pending;
        };
        if queue.granted == Some(waiter) {
            queue.granted = None;
            self.waiter = None;
            return Poll::Ready(Ok(()));
        }
        if let Ok(place) = queue.waiters.binary_search_by_key(&waiter, |(queued, _)| *queued) {
            queue.waiters[place].1.clone_from(cx.waker());
        }
        Poll::Pending
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        let Some(waiter) = self.waiter else { return };
        let mut queue = self.owner.queue(self.index);
        if queue.granted == Some(waiter) {
            queue.granted = None;
            drop(queue);
            self.owner.release(self.index);
        } else {
            queue.waiters.retain(|(queued, _)| *queued != waiter);
        }
    }
}

/// A wait until a stripe has no running commit up to `at`. Dropping it leaves the queue.
struct ReadWait<'s> {
    owner: &'s Stripes,
    index: u32,
    at: Timestamp,
    reader: Option<u64>,
}

impl ReadWait<'_> {
    fn poll(&mut self, cx: &Context<'_>) -> Poll<Result<()>> {
        let mut queue = self.owner.queue(self.index);
        let Some(reader) = self.reader else {
            // The release of a contended stripe looks at the queue.
            let state = &self.owner.stripes[self.index as usize].state;
            if state.compare_exchange(HELD, CONTENDED, AcqRel, Acquire) == Err(FREE)
                || !self.owner.is_applying(self.index, self.at)
            {
                return Poll::Ready(Ok(()));
            }
            if queue.readers.len() >= self.owner.max_waiters {
                return Poll::Ready(Err(busy("too many readers wait for this key")));
            }
            let reader = *self.reader.insert(queue.next_waiter);
            queue.next_waiter += 1;
            queue.readers.push_back((reader, cx.waker().clone()));
            return Poll::Pending;
        };
        let Ok(place) = queue.readers.binary_search_by_key(&reader, |(queued, _)| *queued) else {
            self.reader = None;
            return Poll::Ready(Ok(()));
        };
        queue.readers[place].1.clone_from(cx.waker());
        Poll::Pending
    }
}

impl Drop for ReadWait<'_> {
    fn drop(&mut self) {
        if let Some(reader) = self.reader {
            self.owner.queue(self.index).readers.retain(|(queued, _)| *queued != reader);
        }
    }
}

#[cold]
fn busy(message: &'static str) -> Error {
    Error::new(ErrorKind::Busy, "mvcc.lock", message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::Pin;
    use std::sync::Arc;

    type Locking<'a> = Pin<Box<dyn Future<Output = Result<StripeGuard<'a>>> + Send + 'a>>;

    fn lock(stripes: &Stripes, indexes: Vec<u32>) -> Locking<'_> {
        Box::pin(stripes.lock(indexes.into()))
    }

    fn poll<'a>(future: &mut Locking<'a>) -> Poll<Result<StripeGuard<'a>>> {
        future.as_mut().poll(&mut Context::from_waker(Waker::noop()))
    }

    fn taken(poll: Poll<Result<StripeGuard<'_>>>) -> StripeGuard<'_> {
        match poll {
            Poll::Ready(guard) => guard.unwrap(),
            Poll::Pending => panic!("still waiting"),
        }
    }

    #[test]
    fn a_stripe_goes_to_the_longest_waiter() {
        let stripes = Stripes::new(4, 8);
        let first = taken(poll(&mut lock(&stripes, vec![1, 1])));
        let mut second = lock(&stripes, vec![1]);
        let mut third = lock(&stripes, vec![0, 1]);
        assert!(poll(&mut second).is_pending() && poll(&mut third).is_pending());
        drop(first);
        assert!(poll(&mut third).is_pending(), "the second was there before");
        assert!(
            poll(&mut lock(&stripes, vec![1])).is_pending(),
            "a new task does not overtake waiters"
        );
        drop(taken(poll(&mut second)));
        drop(taken(poll(&mut third)));
        drop(taken(poll(&mut lock(&stripes, vec![0, 1, 2, 3, 4]))));
    }

    #[test]
    fn a_waiter_that_gives_up_passes_the_stripe_on() {
        let stripes = Stripes::new(4, 8);
        let first = taken(poll(&mut lock(&stripes, vec![2])));
        let mut second = lock(&stripes, vec![2]);
        let mut third = lock(&stripes, vec![2]);
        assert!(poll(&mut second).is_pending() && poll(&mut third).is_pending());
        drop(first);
        // The stripe was handed to this waiter, which is dropped before it is polled again.
        drop(second);
        let held = taken(poll(&mut third));
        let mut fourth = lock(&stripes, vec![1, 2]);
        assert!(poll(&mut fourth).is_pending());
        // This waiter is dropped in the queue while it holds another stripe.
        drop(fourth);
        drop(taken(poll(&mut lock(&stripes, vec![1]))));
        drop(held);
        drop(taken(poll(&mut lock(&stripes, vec![2]))));
    }

    #[test]
    fn a_release_wakes_the_readers_and_their_number_is_bounded() {
        struct Woken(AtomicU8);
        impl std::task::Wake for Woken {
            fn wake(self: Arc<Self>) {
                self.0.fetch_add(1, Relaxed);
            }
        }
        let stripes = Stripes::new(1, 1);
        let woken = Arc::new(Woken(AtomicU8::new(0)));
        let waker = Waker::from(Arc::clone(&woken));
        let mut idle = Context::from_waker(Waker::noop());
        let mut cx = Context::from_waker(&waker);
        let held = taken(poll(&mut lock(&stripes, vec![0])));
        held.announce(5);
        let [mut dropped, mut refused, mut kept] =
            [(); 3].map(|()| Box::pin(stripes.settle(0..1, 5)));
        assert!(dropped.as_mut().poll(&mut cx).is_pending());
        assert!(matches!(refused.as_mut().poll(&mut cx), Poll::Ready(Err(_))));
        drop(dropped);
        assert!(kept.as_mut().poll(&mut idle).is_pending());
        assert!(kept.as_mut().poll(&mut cx).is_pending());
        drop(held);
        assert_eq!(woken.0.load(Relaxed), 1);
        assert!(matches!(kept.as_mut().poll(&mut cx), Poll::Ready(Ok(()))));
    }

    #[test]
    fn a_queue_is_bounded() {
        let stripes = Stripes::new(1, 1);
        let _held = taken(poll(&mut lock(&stripes, vec![0])));
        let mut waiting = lock(&stripes, vec![0]);
        assert!(poll(&mut waiting).is_pending());
        let Poll::Ready(Err(error)) = poll(&mut lock(&stripes, vec![0])) else {
            panic!("one too many")
        };
        assert_eq!(error.kind(), ErrorKind::Busy);
    }
}
