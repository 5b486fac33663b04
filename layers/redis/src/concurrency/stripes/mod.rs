//! [`Stripes`]: the locks of keys, and the watches on them.
//!
//! The hash of a key selects its stripe. The engine makes a write of one key atomic; the write only
//! has to wait if a [claim](super::claims) holds that key. While the engine answers at once, this
//! takes two atomic additions to the stripe's word. Such a write *runs unnamed*.
//!
//! Locks that are held across an await are stored with the name of their key, in the stripe's
//! [`NamedLocks`]. These are claims, and writes that wait for the engine. So no write waits for
//! another key that shares its stripe. Reads take no locks: changes of several keys are one batch
//! of the engine, and become visible together.
//!
//! The word of a stripe:
//!
//! | bits | |
//! |---|---|
//! | 0-13 | the number of unnamed writes |
//! | 14-33 | the number of writes that wait for the engine, and of batches |
//! | 34 | a claim holds keys: a write must look for its own key among them |
//! | 35 | a claim waits for the unnamed writes |
//! | 36 | some keys are watched |
//! | 37-63 | a version that counts the writes, for reads of several keys |
//!
//! # Lock order
//! The mutex `state` of one stripe. No other lock is taken under it, and it is never held across an
//! await.

mod waiters;
mod writes;

use std::collections::HashMap;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use ferrokit_engine::KeyspaceId;
use ferrokit_primitives::{lock, prefetch};
use smallvec::SmallVec;

pub(crate) use self::waiters::Turn;
use self::waiters::Waiters;
pub(crate) use self::writes::{BatchWrite, KeyWrite};
use super::key_name::{KeyHash, KeyName};
use super::named_locks::{ClaimId, NamedLocks, Obstacle, Part, Patience, UnnamedWrites};

/// The number of stripes, which [`KeyHash::stripe`] selects from.
pub(crate) const STRIPES: usize = 1024;

const RUNNING_ONE: u64 = 1;
const RUNNING_MASK: u64 = (1 << 14) - 1;
const WRITING_ONE: u64 = 1 << 14;
const WRITING_MASK: u64 = ((1 << 20) - 1) << 14;
const HELD: u64 = 1 << 34;
const AWAITED: u64 = 1 << 35;
const WATCHED: u64 = 1 << 36;
const VERSION_ONE: u64 = 1 << 37;
const VERSION_MASK: u64 = !(VERSION_ONE - 1);

/// Set when a watched key has changed.
#[derive(Debug, Default)]
pub(crate) struct WatchFlag(AtomicBool);

impl WatchFlag {
    pub(crate) fn is_touched(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    pub(crate) fn clear(&self) {
        self.0.store(false, Ordering::Release);
    }

    pub(crate) fn touch(&self) {
        self.0.store(true, Ordering::Release);
    }
}

type WatchedKeys = HashMap<(KeyspaceId, Box<[u8]>), Vec<Arc<WatchFlag>>>;

#[derive(Default)]
struct StripeState {
    locks: NamedLocks,
    waiters: Waiters,
    /// Boxed, because few stripes have watched keys and a stripe should be small.
    watched: Option<Box<WatchedKeys>>,
}

#[derive(Default)]
#[repr(align(128))]
pub(crate) struct Stripe {
    word: AtomicU64,
    state: Mutex<StripeState>,
}

// A lock then touches one pair of cache lines, which processors fetch together.
const _: () = assert!(size_of::<Stripe>() == 128 || !cfg!(target_os = "linux"));

/// The locks of all keys of a store.
pub(crate) struct Stripes {
    stripes: Arc<[Stripe]>,
    last_claim: AtomicU64,
    /// Whether claims [wait in line](waiters).
    pub(crate) has_lines: bool,
}

impl Stripes {
    pub(crate) fn new() -> Self {
        let stripes = (0..STRIPES).map(|_| Stripe::default()).collect();
        Self { stripes, last_claim: AtomicU64::new(0), has_lines: false }
    }

    /// The number for a new claim.
    pub(crate) fn next_claim(&self) -> ClaimId {
        ClaimId::MIN.saturating_add(self.last_claim.fetch_add(1, Ordering::Relaxed))
    }

    pub(crate) fn stripe(&self, index: usize) -> &Stripe {
        &self.stripes[index]
    }

    /// The stripes, for a lock that outlives a borrow of them.
    pub(crate) fn share(&self) -> Arc<[Stripe]> {
        Arc::clone(&self.stripes)
    }

    fn of(&self, hash: KeyHash) -> &Stripe {
        self.stripe(hash.stripe())
    }

    /// Loads the stripes of some keys into the processor's cache.
    pub(crate) fn prefetch(&self, hashes: &[KeyHash]) {
        hashes.iter().for_each(|hash| prefetch(&self.of(*hash).word));
    }

    /// Begins a write of one key. Waits while a claim holds the key.
    #[inline]
    pub(crate) async fn write<'s>(
        &'s self,
        keyspace: KeyspaceId,
        key: &'s [u8],
        hash: KeyHash,
    ) -> KeyWrite<'s> {
        let stripe = self.of(hash);
        let is_named = !stripe.try_run();
        if is_named {
            let name = KeyName::with_hash(hash, keyspace, key);
            poll_fn(|cx| stripe.poll_write(&name, cx)).await;
        }
        KeyWrite { stripe, keyspace, key, hash, is_named, is_modified: true, is_told: false }
    }

    /// Begins a write of one key, unless a claim holds a key of its stripe.
    #[inline]
    pub(crate) fn try_write<'s>(
        &'s self,
        keyspace: KeyspaceId,
        key: &'s [u8],
        hash: KeyHash,
    ) -> Option<KeyWrite<'s>> {
        let stripe = self.of(hash);
        let is_named = false;
        let write = || KeyWrite {
            stripe,
            keyspace,
            key,
            hash,
            is_named,
            is_modified: true,
            is_told: false,
        };
        stripe.try_run().then(write)
    }

    /// Registers a batch that writes these keys, so that a read of several keys does not mix old
    /// and new values.
    pub(crate) fn write_batch<'k>(
        &self,
        keys: impl Iterator<Item = (KeyspaceId, &'k [u8])>,
    ) -> BatchWrite<'_> {
        self.write_in(keys.map(|(of, key)| KeyHash::of(of, key).stripe() as u16).collect())
    }

    /// Like [`write_batch`](Self::write_batch), by the holder of the keys' claim. It touches their
    /// watches first: even a write that fails may have taken effect.
    #[inline]
    pub(crate) fn write_claimed<'k>(
        &self,
        keys: impl IntoIterator<Item = (KeyHash, KeyspaceId, &'k [u8])>,
    ) -> BatchWrite<'_> {
        let touch = |(hash, keyspace, key)| {
            self.of(hash).touch(keyspace, key);
            hash.stripe() as u16
        };
        self.write_in(keys.into_iter().map(touch).collect())
    }

    /// Like [`write_batch`](Self::write_batch), for all keys.
    pub(crate) fn write_all(&self) -> BatchWrite<'_> {
        self.write_in((0..STRIPES as u16).collect())
    }

    fn write_in(&self, stripes: SmallVec<[u16; 12]>) -> BatchWrite<'_> {
        for index in &stripes {
            self.stripe(usize::from(*index)).word.fetch_add(WRITING_ONE, Ordering::AcqRel);
        }
        BatchWrite { all: self, stripes }
    }

    /// The version of a key's stripe. `None` while a key of the stripe is being written.
    #[inline]
    pub(crate) fn version(&self, hash: KeyHash) -> Option<u64> {
        let word = self.of(hash).word.load(Ordering::Acquire);
        (word & (RUNNING_MASK | WRITING_MASK) == 0).then_some(word & VERSION_MASK)
    }

    /// Sets `flag` when the key changes from now on. The caller must hold the key by a claim, or be
    /// its only writer: a write that is already running would not see the watch.
    pub(crate) fn watch(&self, keyspace: KeyspaceId, key: &[u8], flag: &Arc<WatchFlag>) {
        let stripe = self.of(KeyHash::of(keyspace, key));
        let mut state = lock(&stripe.state);
        state
            .watched
            .get_or_insert_default()
            .entry((keyspace, key.into()))
            .or_default()
            .push(Arc::clone(flag));
        stripe.word.fetch_or(WATCHED, Ordering::AcqRel);
    }

    /// Ends a watch.
    pub(crate) fn unwatch(&self, keyspace: KeyspaceId, key: &[u8], flag: &Arc<WatchFlag>) {
        let stripe = self.of(KeyHash::of(keyspace, key));
        let mut state = lock(&stripe.state);
        let of_key = (keyspace, key.into());
        let Some(watched) = &mut state.watched else { return };
        if let Some(flags) = watched.get_mut(&of_key) {
            flags.retain(|it| !Arc::ptr_eq(it, flag));
            if flags.is_empty() {
                watched.remove(&of_key);
            }
        }
        if watched.is_empty() {
            state.watched = None;
            stripe.word.fetch_and(!WATCHED, Ordering::AcqRel);
        }
    }

    /// The watched keys of a keyspace.
    pub(crate) fn watched_keys(&self, keyspace: KeyspaceId) -> Vec<Box<[u8]>> {
        let mut keys = Vec::new();
        for stripe in &*self.stripes {
            if stripe.word.load(Ordering::Acquire) & WATCHED != 0 {
                let state = lock(&stripe.state);
                let watched = state.watched.iter().flat_map(|watched| watched.keys());
                let of_keyspace = watched.filter(|(of, _)| *of == keyspace);
                keys.extend(of_keyspace.map(|(_, key)| key.clone()));
            }
        }
        keys
    }

    /// Marks the watches on a key as touched. Called before the key's lock is released.
    pub(crate) fn touch(&self, keyspace: KeyspaceId, key: &[u8]) {
        self.of(KeyHash::of(keyspace, key)).touch(keyspace, key);
    }
}

impl Stripe {
    /// Begins an unnamed write. Fails while a claim holds keys of the stripe.
    #[inline]
    fn try_run(&self) -> bool {
        let before = self.word.fetch_add(RUNNING_ONE, Ordering::AcqRel);
        if before & HELD == 0 {
            return true;
        }
        self.end_run(0);
        false
    }

    /// Ends an unnamed write, and adds `more` to the word.
    #[inline]
    fn end_run(&self, more: u64) {
        let before = self.word.fetch_add(more.wrapping_sub(RUNNING_ONE), Ordering::AcqRel);
        if before & AWAITED != 0 && before & RUNNING_MASK == RUNNING_ONE {
            self.settle();
        }
    }

    /// Tells the waiting claims that no unnamed write is running, if that is still true. If another
    /// one runs, it does this at its own end.
    #[cold]
    fn settle(&self) {
        let waiters = {
            let mut state = lock(&self.state);
            if self.word.load(Ordering::Acquire) & RUNNING_MASK != 0 {
                return;
            }
            self.word.fetch_and(!AWAITED, Ordering::AcqRel);
            state.locks.settle();
            std::mem::take(&mut state.waiters)
        };
        waiters.wake();
    }

    /// Begins a named write. Waits while a claim holds the key.
    #[cold]
    fn poll_write(&self, name: &KeyName, cx: &Context<'_>) -> Poll<()> {
        let mut state = lock(&self.state);
        if state.locks.is_held(name) {
            state.waiters.add(cx);
            return Poll::Pending;
        }
        state.locks.begin_write(name.clone());
        self.word.fetch_add(WRITING_ONE, Ordering::AcqRel);
        Poll::Ready(())
    }

    /// Turns an unnamed write into a named one.
    #[cold]
    fn name_write(&self, name: KeyName) {
        lock(&self.state).locks.begin_write(name);
        self.end_run(WRITING_ONE);
    }

    /// Ends a named write, and adds `more` to the word.
    #[cold]
    fn end_named_write(&self, name: &KeyName, more: u64) {
        let waiters = {
            let mut state = lock(&self.state);
            self.word.fetch_add(more.wrapping_sub(WRITING_ONE), Ordering::AcqRel);
            let is_awaited = state.locks.end_write(name);
            if is_awaited { std::mem::take(&mut state.waiters) } else { Waiters::default() }
        };
        waiters.wake();
    }

    /// Gives keys to a claim. Returns whether the writes to them have ended.
    pub(crate) fn take(
        &self,
        part: Part<'_>,
        claim: ClaimId,
        patience: Patience,
    ) -> Result<bool, Obstacle> {
        let mut state = lock(&self.state);
        if let Some(obstacle) = state.locks.obstacle(part, claim, patience) {
            return Err(obstacle);
        }
        // A write that begins after this finds the mark, and looks for its key among those held.
        let before = self.word.fetch_or(HELD, Ordering::AcqRel);
        let unnamed_writes = match before & RUNNING_MASK {
            0 => UnnamedWrites::Ended,
            _ => UnnamedWrites::Running,
        };
        Ok(state.locks.take(part, unnamed_writes))
    }

    /// Waits until the writes to the keys of a claim have ended.
    pub(crate) fn poll_quiet(&self, part: Part<'_>, cx: &Context<'_>) -> Poll<()> {
        let mut state = lock(&self.state);
        let mut others = Waiters::default();
        if self.word.fetch_or(AWAITED, Ordering::AcqRel) & RUNNING_MASK == 0 {
            self.word.fetch_and(!AWAITED, Ordering::AcqRel);
            if state.locks.settle() {
                // The write that they wait for has ended, and will not wake them again.
                others = std::mem::take(&mut state.waiters);
            }
        }
        let is_quiet = state.locks.are_quiet(part);
        if !is_quiet {
            state.waiters.add(cx);
        }
        drop(state);
        others.wake();
        if is_quiet { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Waits until no other claim holds one of these keys.
    pub(crate) fn poll_released(
        &self,
        part: Part<'_>,
        claim: ClaimId,
        cx: &Context<'_>,
    ) -> Poll<()> {
        let mut state = lock(&self.state);
        if state.locks.obstacle(part, claim, Patience::GoesAhead).is_none() {
            return Poll::Ready(());
        }
        state.waiters.add(cx);
        Poll::Pending
    }

    /// Releases the keys of a claim.
    pub(crate) fn release(&self, part: Part<'_>) {
        let waiters = {
            let mut state = lock(&self.state);
            state.locks.release(part);
            if !state.locks.are_held() {
                self.word.fetch_and(!HELD, Ordering::AcqRel);
            }
            let StripeState { locks, waiters, .. } = &mut *state;
            waiters.take_released(locks)
        };
        waiters.wake();
    }

    /// Registers a claim as waiting for keys.
    pub(crate) fn want(&self, part: Part<'_>, claim: ClaimId) {
        lock(&self.state).locks.want(part, claim);
    }

    /// Removes a claim from the waiting ones.
    pub(crate) fn stop_wanting(&self, part: Part<'_>, claim: ClaimId) {
        lock(&self.state).locks.stop_wanting(part, claim);
    }

    #[inline]
    fn touch(&self, keyspace: KeyspaceId, key: &[u8]) {
        if self.word.load(Ordering::Acquire) & WATCHED != 0 {
            self.touch_watchers(keyspace, key);
        }
    }

    #[cold]
    fn touch_watchers(&self, keyspace: KeyspaceId, key: &[u8]) {
        let state = lock(&self.state);
        let flags = state.watched.as_ref().and_then(|all| all.get(&(keyspace, key.into())));
        flags.into_iter().flatten().for_each(|flag| flag.touch());
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;
    use std::task::{Wake, Waker};

    use super::*;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn name(key: &[u8]) -> KeyName {
        KeyName::with_hash(KeyHash::of(KeyspaceId(0), key), KeyspaceId(0), key)
    }

    #[test]
    fn a_claim_that_sees_the_last_write_end_wakes_other_claims() {
        let stripe = Stripe::default();
        let first = [name(b"first")];
        let second = [name(b"second")];
        let first = Part::Keys(&first);
        let second = Part::Keys(&second);
        assert!(stripe.try_run());
        assert_eq!(stripe.take(first, ClaimId::MIN, Patience::GoesAhead).ok(), Some(false));
        assert_eq!(stripe.take(second, ClaimId::MAX, Patience::GoesAhead).ok(), Some(false));
        let wakes = Arc::new(Wakes::default());
        let waker = Waker::from(Arc::clone(&wakes));
        assert!(stripe.poll_quiet(first, &Context::from_waker(&waker)).is_pending());
        // The write has ended, but its thread has not woken any task yet.
        let before = stripe.word.fetch_sub(RUNNING_ONE, Ordering::AcqRel);
        assert_ne!(before & AWAITED, 0);
        assert!(stripe.poll_quiet(second, &Context::from_waker(Waker::noop())).is_ready());
        assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
        assert!(stripe.poll_quiet(first, &Context::from_waker(&waker)).is_ready());
        stripe.settle();
        assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
    }
}
