//! Claims: locks on several keys, or on all, that their holder keeps across awaits. Transactions
//! use them.
//!
//! A claim takes all its keys or none, and holds nothing while it waits. So a task that holds a
//! claim can write any other keys and claim them, whatever other claims wait for. A deadlock needs
//! a task that waits for its own keys, or two tasks that wait for each other's.
//!
//! A claim of many keys could starve. So a later claim gives way to an older one that wants the
//! same keys, for a limited number of polls. Beyond that it goes ahead, because the older claim may
//! be waiting for the very task that gives way. A claim asks for this only after it has lost its
//! keys to others several times: on a key that many clients write, all would give way all the time.

use std::future::poll_fn;
use std::sync::Arc;

use ferrokit_engine::KeyspaceId;
use ferrokit_primitives::compiled_once;

use super::key_name::KeyName;
use super::named_locks::{ClaimId, Obstacle, Part, Patience};
use super::pace::give_way;
use super::stripes::{STRIPES, Stripe, Stripes, Turn};

/// How many times a claim gives way to older ones.
const TURNS_GIVEN: usize = 64;
/// How many times a claim waits for a release before later ones give way to it.
const WAITS_UNANNOUNCED: usize = 3;
/// The id of each claim that others do not give way to. A number of its own would make all threads
/// write one counter.
const UNANNOUNCED: ClaimId = ClaimId::MAX;
/// Comparing so many keys costs less than a hash.
const SEARCHED_KEYS_MAX: usize = 4;

/// The keys that a claim locks.
#[derive(Debug, Clone)]
pub(crate) enum Claimed {
    /// This key. It needs no allocation.
    One(KeyName),
    /// These keys, ascending and without duplicates.
    Keys(Vec<KeyName>),
    /// All keys of all databases.
    All,
}

impl Claimed {
    pub(crate) fn of(mut names: Vec<KeyName>) -> Self {
        names.sort_unstable();
        names.dedup();
        Self::Keys(names)
    }

    pub(crate) fn covers(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        match self {
            Self::One(only) => only.is(keyspace, key),
            Self::Keys(names) if names.len() <= SEARCHED_KEYS_MAX => {
                names.iter().any(|name| name.is(keyspace, key))
            }
            Self::Keys(names) => names.binary_search(&KeyName::new(keyspace, key)).is_ok(),
            Self::All => true,
        }
    }

    /// Splits the keys by stripe, in the order of the stripes.
    fn parts<'a>(&'a self, all: &'a Stripes) -> impl Iterator<Item = (&'a Stripe, Part<'a>)> {
        let (names, stripes) = match self {
            Self::One(name) => (std::slice::from_ref(name), 0),
            Self::Keys(names) => (names.as_slice(), 0),
            Self::All => ([].as_slice(), STRIPES),
        };
        let of_names =
            names.chunk_by(|a, b| a.hash.stripe() == b.hash.stripe()).filter_map(|names| {
                Some((all.stripe(names.first()?.hash.stripe()), Part::Keys(names)))
            });
        of_names.chain((0..stripes).map(|index| (all.stripe(index), Part::Whole)))
    }
}

/// A lock on several keys. Dropping it releases them.
pub(crate) struct Claim<'s> {
    all: &'s Stripes,
    id: ClaimId,
    keys: Claimed,
    /// Whether the claim holds its keys.
    is_held: bool,
    /// Whether the stripes have the claim on record as waiting.
    is_wanting: bool,
}

/// The claim of one key, for a holder that cannot borrow the store. Dropping it releases the key.
pub(crate) struct OwnedClaim {
    stripes: Arc<[Stripe]>,
    name: KeyName,
}

impl OwnedClaim {
    #[inline]
    pub(crate) fn name(&self) -> &KeyName {
        &self.name
    }
}

impl Drop for OwnedClaim {
    fn drop(&mut self) {
        self.stripes[self.name.hash.stripe()].release(Part::Keys(std::slice::from_ref(&self.name)));
    }
}

impl Stripes {
    /// Locks keys. Waits until no other claim holds one of them and their writes have ended.
    pub(crate) fn claim(&self, keys: Claimed) -> impl Future<Output = Claim<'_>> {
        compiled_once(async move {
            let mut claim =
                Claim { all: self, id: UNANNOUNCED, keys, is_held: false, is_wanting: false };
            let mut turns_left = TURNS_GIVEN;
            let mut waits = 0;
            let mut ticket = None;
            let mut turn = None;
            let is_quiet = loop {
                let patience =
                    if turns_left > 0 { Patience::GivesWay } else { Patience::GoesAhead };
                let taken = claim.try_take(patience);
                drop(turn.take());
                match taken {
                    Ok(is_quiet) => break is_quiet,
                    Err((_, Obstacle::Wanted)) => {
                        turns_left -= 1;
                        give_way().await;
                    }
                    Err((index, Obstacle::Held)) => {
                        if waits >= WAITS_UNANNOUNCED {
                            claim.want();
                        }
                        waits += 1;
                        turn = claim.released(index, &mut ticket).await;
                    }
                }
            };
            claim.stop_wanting();
            if !is_quiet {
                claim.quiet().await;
            }
            claim
        })
    }

    /// Locks keys if [`claim`](Self::claim) would not have to wait.
    #[inline]
    pub(crate) fn claim_at_once(&self, keys: Claimed) -> Option<Claim<'_>> {
        let mut claim =
            Claim { all: self, id: UNANNOUNCED, keys, is_held: false, is_wanting: false };
        matches!(claim.try_take(Patience::GivesWay), Ok(true)).then_some(claim)
    }

    /// Locks keys if no other claim holds one of them.
    pub(crate) async fn try_claim(&self, keys: Claimed) -> Option<Claim<'_>> {
        let mut claim =
            Claim { all: self, id: UNANNOUNCED, keys, is_held: false, is_wanting: false };
        if !claim.try_take(Patience::GoesAhead).ok()? {
            claim.quiet().await;
        }
        Some(claim)
    }
}

impl<'s> Claim<'s> {
    /// Whether the claim includes a key.
    pub(crate) fn covers(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        self.keys.covers(keyspace, key)
    }

    /// Whether the claim includes all keys.
    pub(crate) fn is_of_all(&self) -> bool {
        matches!(self.keys, Claimed::All)
    }

    /// The keys that it names.
    pub(crate) fn keys(&self) -> &[KeyName] {
        match &self.keys {
            Claimed::One(name) => std::slice::from_ref(name),
            Claimed::Keys(names) => names,
            Claimed::All => &[],
        }
    }

    /// Passes the key on, if the claim holds just one.
    pub(crate) fn take_owned(&mut self) -> Option<OwnedClaim> {
        let Claimed::One(name) = &self.keys else { return None };
        let is_held = std::mem::take(&mut self.is_held);
        is_held.then(|| OwnedClaim { stripes: self.all.share(), name: name.clone() })
    }

    /// Takes all keys or none. Returns whether the writes to these keys have ended. The error says
    /// which stripe had an obstacle.
    fn try_take(&mut self, patience: Patience) -> Result<bool, (usize, Obstacle)> {
        if let Claimed::One(name) = &self.keys {
            let stripe = self.all.stripe(name.hash.stripe());
            let taken = stripe.take(Part::Keys(std::slice::from_ref(name)), self.id, patience);
            self.is_held = taken.is_ok();
            return taken.map_err(|obstacle| (0, obstacle));
        }
        let mut are_quiet = true;
        for (index, (stripe, part)) in self.keys.parts(self.all).enumerate() {
            match stripe.take(part, self.id, patience) {
                Ok(is_quiet) => are_quiet &= is_quiet,
                Err(obstacle) => {
                    let taken = self.keys.parts(self.all).take(index);
                    taken.for_each(|(stripe, part)| stripe.release(part));
                    return Err((index, obstacle));
                }
            }
        }
        self.is_held = true;
        Ok(are_quiet)
    }

    async fn quiet(&self) {
        for (stripe, part) in self.keys.parts(self.all) {
            poll_fn(|cx| stripe.poll_quiet(part, cx)).await;
        }
    }

    /// Waits until the obstacle in one stripe is gone. The claim keeps its ticket for later waits.
    async fn released(&self, index: usize, ticket: &mut Option<ClaimId>) -> Option<Turn<'s>> {
        match self.keys.parts(self.all).nth(index)? {
            (_, Part::Keys(keys)) if self.all.has_lines => {
                let ticket = *ticket.get_or_insert_with(|| self.all.next_claim());
                Some(self.all.stripe(keys.first()?.hash.stripe()).turn(keys, ticket).await)
            }
            (stripe, part) => {
                poll_fn(|cx| stripe.poll_released(part, self.id, cx)).await;
                None
            }
        }
    }

    fn want(&mut self) {
        if self.id == UNANNOUNCED {
            self.id = self.all.next_claim();
        }
        self.is_wanting = true;
        self.keys.parts(self.all).for_each(|(stripe, part)| stripe.want(part, self.id));
    }

    fn stop_wanting(&mut self) {
        if std::mem::take(&mut self.is_wanting) {
            self.keys.parts(self.all).for_each(|(stripe, part)| stripe.stop_wanting(part, self.id));
        }
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.stop_wanting();
        if self.is_held {
            self.keys.parts(self.all).for_each(|(stripe, part)| stripe.release(part));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
    use std::task::{Context, Poll, Wake, Waker};

    use ferrokit_engine::{Op, block_on};

    use super::*;
    use crate::concurrency::key_name::KeyHash;

    const DB0: KeyspaceId = KeyspaceId(0);

    /// Keys of two stripes, so that most keys share a stripe with keys of other claims.
    fn neighbours(count: usize) -> Vec<Vec<u8>> {
        let is_near = |key: &Vec<u8>| KeyHash::of(DB0, key).stripe() < 2;
        (0_u32..).map(|number| number.to_be_bytes().to_vec()).filter(is_near).take(count).collect()
    }

    /// Writes that run, writes that wait, and claims of some keys or of all, some of which are
    /// dropped midway. No claim may overlap another claim or a write on one of its keys, and all
    /// must finish.
    #[test]
    fn a_claim_holds_its_keys_exclusively() {
        check_exclusion(&Stripes::new());
        check_exclusion(&with_lines());
    }

    fn with_lines() -> Stripes {
        let mut locks = Stripes::new();
        locks.has_lines = true;
        locks
    }

    #[derive(Default)]
    struct Woken(AtomicBool);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    /// A claim that is polled by hand.
    struct Waiting<'s>(Pin<Box<dyn Future<Output = Claim<'s>> + 's>>, Arc<Woken>);

    impl<'s> Waiting<'s> {
        fn on(locks: &'s Stripes, keys: &[&[u8]]) -> Self {
            let mut waiting = Self(Box::pin(locks.claim(claimed(keys))), Arc::default());
            assert!(waiting.poll().is_none());
            waiting
        }

        fn poll(&mut self) -> Option<Claim<'s>> {
            self.1.0.store(false, Ordering::Relaxed);
            let waker = Waker::from(Arc::clone(&self.1));
            match self.0.as_mut().poll(&mut Context::from_waker(&waker)) {
                Poll::Ready(claim) => Some(claim),
                Poll::Pending => None,
            }
        }

        fn is_woken(&self) -> bool {
            self.1.0.load(Ordering::Relaxed)
        }
    }

    fn claimed(keys: &[&[u8]]) -> Claimed {
        Claimed::of(keys.iter().map(|key| KeyName::new(DB0, key)).collect())
    }

    #[test]
    fn a_release_wakes_one_claim_of_a_line_and_that_keeps_its_place_if_it_comes_too_late() {
        let locks = with_lines();
        let holder = locks.claim_at_once(claimed(&[b"key"])).unwrap();
        let [mut first, second] = [(); 2].map(|()| Waiting::on(&locks, &[b"key"]));
        drop(holder);
        assert!(first.is_woken() && !second.is_woken());
        let quicker = locks.claim_at_once(claimed(&[b"key"])).unwrap();
        assert!(first.poll().is_none());
        drop(quicker);
        assert!(first.is_woken() && !second.is_woken());
        let claim = first.poll().unwrap();
        assert!(!second.is_woken());
        drop(claim);
        assert!(second.is_woken());
    }

    #[test]
    fn a_woken_claim_that_does_not_take_its_key_wakes_the_next() {
        let keys = neighbours(12);
        // The other key lies in the same stripe, or in another one.
        for other in &keys[1..] {
            let locks = with_lines();
            let key = &keys[0][..];
            let holder = locks.claim_at_once(claimed(&[key])).unwrap();
            let dropped = Waiting::on(&locks, &[key]);
            let mut blocked = Waiting::on(&locks, &[key, other]);
            let mut last = Waiting::on(&locks, &[key]);
            let _of_other = locks.claim_at_once(claimed(&[other])).unwrap();
            drop(holder);
            assert!(dropped.is_woken());
            drop(dropped);
            assert!(blocked.is_woken() && blocked.poll().is_none());
            assert!(last.is_woken() && last.poll().is_some());
        }
    }

    #[test]
    fn without_lines_a_claim_that_is_not_polled_holds_up_no_other() {
        let locks = Stripes::new();
        let holder = locks.claim_at_once(claimed(&[b"key"])).unwrap();
        let waiting = [(); 2].map(|()| Waiting::on(&locks, &[b"key"]));
        drop(holder);
        assert!(waiting.iter().all(Waiting::is_woken));
    }

    fn check_exclusion(locks: &Stripes) {
        const WRITERS: i64 = 1;
        const CLAIM: i64 = 1 << 32;
        let keys = neighbours(8);
        let keys = &keys;
        let users: &Vec<AtomicI64> = &keys.iter().map(|_| AtomicI64::new(0)).collect();
        let claims = &AtomicUsize::new(0);
        let steps = ferrokit_testing::effort(2000, 20_000);
        let write = async |random: u64| {
            let index = random as usize % keys.len();
            let key = &keys[index];
            let mut write = locks.write(DB0, key, KeyHash::of(DB0, key)).await;
            let body = async move {
                assert!(users[index].fetch_add(WRITERS, Ordering::SeqCst) < CLAIM);
                if random & 0x100 != 0 {
                    give_way().await;
                }
                users[index].fetch_sub(WRITERS, Ordering::SeqCst);
                Ok(())
            };
            let waits = random & 0x300 != 0;
            let answer = if waits { Op::pending(body) } else { Op::Ready(body.await) };
            write.answer(answer).await.unwrap();
        };
        let claim = async |random: u64| {
            let chosen: Vec<usize> = match random & 0xF00 {
                0 => (0..keys.len()).collect(),
                _ => (0..keys.len()).filter(|index| random >> index & 1 == 1).collect(),
            };
            let names = chosen.iter().map(|index| KeyName::new(DB0, &keys[*index])).collect();
            let claimed = if random & 0xF00 == 0 { Claimed::All } else { Claimed::of(names) };
            let claim = locks.claim(claimed).await;
            for index in &chosen {
                assert_eq!(users[*index].fetch_add(CLAIM, Ordering::SeqCst), 0);
            }
            give_way().await;
            for index in &chosen {
                users[*index].fetch_sub(CLAIM, Ordering::SeqCst);
            }
            claims.fetch_add(1, Ordering::Relaxed);
            drop(claim);
        };
        std::thread::scope(|scope| {
            for seed in 1..=4_u64 {
                scope.spawn(move || {
                    let mut random = seed;
                    for _ in 0..steps {
                        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(seed);
                        let chance = random >> 32;
                        if chance & 0x3000 == 0 {
                            // Drops the claim after one or two polls.
                            let mut given_up = std::pin::pin!(claim(chance));
                            let mut cx = Context::from_waker(Waker::noop());
                            let _either = given_up.as_mut().poll(&mut cx);
                        } else if chance & 0x3000 == 0x1000 {
                            block_on(claim(chance));
                        } else {
                            block_on(write(chance));
                        }
                    }
                });
            }
        });
        assert!(claims.load(Ordering::Relaxed) >= steps * 3 / 4);
        assert!(users.iter().all(|users| users.load(Ordering::SeqCst) == 0));
        // No lock may be left.
        for key in keys {
            assert!(locks.version(KeyHash::of(DB0, key)).is_some());
        }
        assert!(block_on(locks.try_claim(Claimed::All)).is_some());
    }
}
