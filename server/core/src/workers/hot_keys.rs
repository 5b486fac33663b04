//! [`HotKeys`]: the collections that several commands of one round use, and the work they share.
//!
//! Writers of such a key take part in one [`CombinedWrite`], whichever connection they come from.
//! Each connection then lets the other ready ones run. The first that continues commits for all.
//! So a busy key is locked, read and written once in a round, and two workers pass it between them
//! once in a round.
//!
//! The puts of strings that come one to a connection share such a write too, whatever their keys.
//!
//! Readers pass on their copies of the pages, as a [`KeptRead`].

use std::cell::{Cell, OnceCell, RefCell};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::{ClientId, CombinedWrite, Ending, KeptRead, Refusal};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::commands::Services;

/// Keys that share a slot displace each other, and are then served as any other key.
const SLOTS: usize = 16;

/// The hot keys of one tenant on one worker.
#[derive(Default)]
pub(crate) struct HotKeys {
    round: Rc<Cell<u64>>,
    writes: [WriteSlot; SLOTS],
    reads: [ReadSlot; SLOTS],
    puts: WriteSlot,
}

/// The hash of a key, and the round in which a command has used it.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
struct Use {
    hash: u64,
    round: u64,
}

impl HotKeys {
    /// Those of another tenant on the same worker.
    pub(crate) fn with_same_rounds(&self) -> Self {
        Self { round: Rc::clone(&self.round), ..Self::default() }
    }

    pub(crate) fn begin_round(&self) {
        self.round.set(self.round.get() + 1);
    }

    /// Notes a write of a collection. Its key is hot if an earlier write has come in this round, or
    /// is still running.
    #[inline]
    pub(crate) fn note_write(&self, keyspace: KeyspaceId, key: &[u8]) -> Heat<'_> {
        let this = self.use_of(keyspace, key);
        self.writes[this.hash as usize % SLOTS].note(this)
    }

    /// Like [`note_write`](Self::note_write), for a put of strings. All count as one key.
    #[inline]
    pub(crate) fn note_put(&self) -> Heat<'_> {
        self.puts.note(Use { hash: 1, round: self.round.get() })
    }

    /// Notes a read of a collection. Lends what the last one has kept, if the key is hot.
    #[inline]
    pub(crate) fn note_read(&self, keyspace: KeyspaceId, key: &[u8]) -> Option<ReadLoan<'_>> {
        let this = self.use_of(keyspace, key);
        let slot = &self.reads[this.hash as usize % SLOTS];
        if slot.last.replace(this) != this {
            // So nothing is used that an earlier round has kept.
            slot.kept.take().into_iter().for_each(|mut kept| kept.clear());
            return None;
        }
        Some(ReadLoan { slot, began: this, kept: Some(slot.kept.take().unwrap_or_default()) })
    }

    #[inline]
    fn use_of(&self, keyspace: KeyspaceId, key: &[u8]) -> Use {
        Use { hash: xxh3_64_with_seed(key, keyspace.0.into()), round: self.round.get() }
    }
}

/// Whether a write can be combined with others.
pub(crate) enum Heat<'h> {
    Alone,
    /// It runs by itself. Until it is dropped, later writes of its key are hot.
    First {
        _running: FirstWrite<'h>,
    },
    Hot(&'h WriteSlot),
}

impl<'h> Heat<'h> {
    #[inline]
    pub(crate) fn slot(&self) -> Option<&'h WriteSlot> {
        match self {
            Self::Hot(slot) => Some(slot),
            Self::Alone | Self::First { .. } => None,
        }
    }
}

/// Keeps a slot for the key of a write that runs by itself.
pub(crate) struct FirstWrite<'h>(&'h WriteSlot);

impl Drop for FirstWrite<'_> {
    #[inline]
    fn drop(&mut self) {
        self.0.has_first.set(false);
    }
}

#[derive(Default)]
struct ReadSlot {
    last: Cell<Use>,
    kept: Cell<Option<Box<KeptRead>>>,
}

/// A kept read that one command has.
pub(crate) struct ReadLoan<'h> {
    slot: &'h ReadSlot,
    began: Use,
    kept: Option<Box<KeptRead>>,
}

impl ReadLoan<'_> {
    #[inline]
    pub(crate) fn kept(&mut self) -> &mut KeptRead {
        self.kept.get_or_insert_default()
    }
}

impl Drop for ReadLoan<'_> {
    #[inline]
    fn drop(&mut self) {
        if self.slot.last.get() == self.began {
            self.slot.kept.set(self.kept.take());
        }
    }
}

/// The place of one combined write at a time.
#[derive(Default)]
pub(crate) struct WriteSlot {
    last: Cell<Use>,
    /// A [`FirstWrite`] exists.
    has_first: Cell<bool>,
    /// The write is open, or lent.
    is_busy: Cell<bool>,
    is_lent: Cell<bool>,
    write: Cell<Option<Box<CombinedWrite>>>,
    /// Where the participants of the open write find its ending.
    ending: RefCell<Rc<OnceCell<Ending>>>,
    /// The connections that wait for the end of a loan.
    waiters: RefCell<Vec<Waker>>,
}

impl WriteSlot {
    #[inline]
    fn note(&self, this: Use) -> Heat<'_> {
        if self.is_busy.get() || self.has_first.get() {
            return if self.last.get().hash == this.hash { Heat::Hot(self) } else { Heat::Alone };
        }
        if self.last.replace(this) == this {
            return Heat::Hot(self);
        }
        self.has_first.set(true);
        Heat::First { _running: FirstWrite(self) }
    }

    /// Lends the write for one command. Waits while another command has it.
    #[inline]
    pub(crate) async fn lend(&self) -> WriteLoan<'_> {
        self.wait_until(|| !self.is_lent.get()).await;
        self.lend_now()
    }

    #[inline]
    fn lend_now(&self) -> WriteLoan<'_> {
        self.is_lent.set(true);
        self.is_busy.set(true);
        WriteLoan { slot: self, write: Some(self.write.take().unwrap_or_default()), ending: None }
    }

    /// All of them, so that they take part before the first one commits.
    #[cold]
    fn wake_waiters(&self) {
        self.waiters.borrow_mut().drain(..).for_each(Waker::wake);
    }

    #[inline]
    fn wait_until(&self, is_over: impl Fn() -> bool) -> impl Future<Output = ()> {
        poll_fn(move |cx| {
            if is_over() {
                return Poll::Ready(());
            }
            let mut waiters = self.waiters.borrow_mut();
            if !waiters.iter().any(|waiter| waiter.will_wake(cx.waker())) {
                waiters.push(cx.waker().clone());
            }
            Poll::Pending
        })
    }
}

/// A combined write that one command has.
pub(crate) struct WriteLoan<'h> {
    slot: &'h WriteSlot,
    write: Option<Box<CombinedWrite>>,
    ending: Option<Ending>,
}

impl<'h> WriteLoan<'h> {
    #[inline]
    pub(crate) fn write(&mut self) -> &mut CombinedWrite {
        self.write.get_or_insert_default()
    }

    fn discard(mut self) {
        self.write = None;
        self.ending = Some(Ending::Discarded);
    }

    /// Ends the loan after a command. If that has taken part in the write, and its connection is
    /// no participant yet, it becomes one.
    #[inline]
    pub(crate) fn give_back(mut self, is_participant: bool) -> Option<Participant<'h>> {
        self.ending = self.write().take_ending();
        let has_taken_part = self.ending.is_some() || self.write().is_open();
        let slot = self.slot;
        (has_taken_part && !is_participant).then(|| {
            let ending = slot.ending.borrow();
            Participant {
                slot,
                is_first: Rc::strong_count(&ending) == 1,
                ending: Rc::clone(&ending),
            }
        })
    }
}

impl Drop for WriteLoan<'_> {
    #[inline]
    fn drop(&mut self) {
        let slot = self.slot;
        if std::thread::panicking() && self.write().is_open() {
            // There may be no participant yet that would release the key.
            self.write = None;
            self.ending =
                Some(Ending::Failed(Refusal::text("ERR a command on this key has failed")));
        }
        if let Some(ending) = self.ending.take().or_else(|| self.write().take_ending()) {
            slot.ending.take().get_or_init(|| ending);
        }
        slot.is_busy.set(self.write().is_open());
        slot.write.set(self.write.take());
        slot.is_lent.set(false);
        if !slot.waiters.borrow().is_empty() {
            slot.wake_waiters();
        }
    }
}

/// A connection whose commands have taken part in a combined write.
pub(crate) struct Participant<'h> {
    slot: &'h WriteSlot,
    /// It has begun the write.
    pub is_first: bool,
    ending: Rc<OnceCell<Ending>>,
}

impl<'h> Participant<'h> {
    /// Borrows the write for further commands, unless it has ended or another command has it.
    #[inline]
    pub(crate) fn try_borrow(&self) -> Option<WriteLoan<'h>> {
        (!self.has_ended() && !self.slot.is_lent.get()).then(|| self.slot.lend_now())
    }

    /// Whether the write lies in this slot, and goes on.
    #[inline]
    pub(crate) fn continues_in(&self, slot: &WriteSlot) -> bool {
        std::ptr::eq(self.slot, slot) && !self.has_ended()
    }

    #[inline]
    pub(crate) fn has_ended(&self) -> bool {
        self.ending.get().is_some()
    }

    /// Returns the ending of the write. Commits it, unless another participant has done so.
    ///
    /// A pause may have begun since its commands were admitted. They must then be admitted again.
    pub(crate) async fn finish(self, services: &Services, client: ClientId) -> Ending {
        loop {
            self.slot.wait_until(|| self.has_ended() || !self.slot.is_lent.get()).await;
            if let Some(ending) = self.ending.get() {
                return ending.clone();
            }
            let mut loan = self.slot.lend_now();
            if services.clients.pause.may_be_on() {
                loan.discard();
                continue;
            }
            // Boxed, since it would make every connection larger.
            loan.ending = Some(Box::pin(loan.write().commit(services.store(), client)).await);
        }
    }
}

impl Drop for Participant<'_> {
    /// If the task of the only participant has panicked, the key must not stay locked.
    fn drop(&mut self) {
        if !self.has_ended() && !self.slot.is_lent.get() {
            self.slot.lend_now().discard();
        }
    }
}
