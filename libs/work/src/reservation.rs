//! [`Reservation`]: the right to the memory of one buffer.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::current::{check, with_current};
use crate::pool::{Purpose, Share};
use crate::stoppable::is_stoppable;
use crate::work::{Stop, Work};

/// So much needs no reservation, so that a small command touches nothing that is shared.
pub const FREE_BYTES: usize = 32 << 10;
/// A reservation grows in steps of this size.
const STEP_BYTES: usize = 32 << 10;
const WAIT_TIME_MAX: Duration = Duration::from_secs(5);
const FIRST_PAUSE: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(64);

/// Memory that is reserved until this is dropped. It belongs to the work that was current when it
/// first grew.
#[derive(Debug, Default)]
pub struct Reservation(Option<Box<Charge>>);

#[derive(Debug)]
struct Charge {
    work: Arc<Work>,
    share: Arc<Share>,
    purpose: Purpose,
    bytes: usize,
}

impl Charge {
    fn of_current(purpose: Purpose) -> Option<Box<Self>> {
        Self::of(with_current(Arc::clone)?, purpose)
    }

    fn of(work: Arc<Work>, purpose: Purpose) -> Option<Box<Self>> {
        Some(Box::new(Self { share: work.share()?, work, purpose, bytes: 0 }))
    }

    /// What it lacks of `bytes`, in whole steps.
    fn lack(&self, bytes: usize) -> usize {
        let lack = bytes.saturating_sub(self.bytes);
        lack.checked_next_multiple_of(STEP_BYTES).unwrap_or(usize::MAX)
    }

    fn try_grow(&mut self, bytes: usize) -> bool {
        let lack = self.lack(bytes);
        let of_client = self.work.held_bytes().saturating_add(lack);
        let seems_to_fit =
            self.share.reserved().saturating_add(lack) <= self.share.limit_for(of_client);
        self.share.pool().renew_reading(if seems_to_fit { lack } else { 0 });
        self.grow_within(bytes, self.share.limit_for(of_client))
    }

    fn grow_within(&mut self, bytes: usize, limit: usize) -> bool {
        let lack = self.lack(bytes);
        let is_added = self.share.try_add(self.purpose, lack, limit);
        if is_added {
            self.bytes += lack;
            self.work.held.fetch_add(lack, Relaxed);
        }
        is_added
    }

    fn could_grow(&self, bytes: usize) -> bool {
        self.share.could_hold(self.work.held_bytes().saturating_add(self.lack(bytes)))
    }

    fn refuse(&self) -> Result<(), Stop> {
        self.share.note_refusal();
        Err(Stop::NO_MEMORY)
    }

    fn shrink_to(&mut self, bytes: usize) {
        let surplus = self.bytes.saturating_sub(bytes);
        self.bytes -= surplus;
        self.share.subtract(self.purpose, surplus);
        self.work.held.fetch_sub(surplus, Relaxed);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

impl Reservation {
    /// An empty one that belongs to the current work, for memory that other tasks will add.
    pub fn of_current(purpose: Purpose) -> Self {
        Self(Charge::of_current(purpose))
    }

    /// The same for any work.
    pub fn of(work: &Arc<Work>, purpose: Purpose) -> Self {
        Self(Charge::of(Arc::clone(work), purpose))
    }

    /// The bytes that are reserved.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |charge| charge.bytes)
    }

    #[inline]
    fn covers(&self, bytes: usize) -> bool {
        bytes <= FREE_BYTES || bytes <= self.bytes()
    }

    /// Grows to `bytes` in all. Without room, it stops the operation, which then cannot commit. An
    /// operation that is not [stoppable](is_stoppable) overdraws its share instead.
    ///
    /// # Errors
    /// [`Stop::NO_MEMORY`]. A caller that ignores it is dropped at its next pause.
    #[inline]
    pub fn cover(&mut self, purpose: Purpose, bytes: usize) -> Result<(), Stop> {
        if self.covers(bytes) { Ok(()) } else { self.grow_or_stop(purpose, bytes) }
    }

    #[cold]
    fn grow_or_stop(&mut self, purpose: Purpose, bytes: usize) -> Result<(), Stop> {
        let Some(charge) = self.charge(purpose) else { return Ok(()) };
        if charge.try_grow(bytes) || !is_stoppable() && charge.grow_within(bytes, usize::MAX) {
            return Ok(());
        }
        if charge.work.requested_stop().is_some() {
            return Err(Stop::NO_MEMORY);
        }
        charge.work.stop(Stop::NO_MEMORY);
        charge.refuse()
    }

    /// Like [`cover`](Self::cover), for a caller that handles a refusal by itself. It neither stops
    /// the operation nor overdraws.
    ///
    /// # Errors
    /// [`Stop::NO_MEMORY`].
    #[inline]
    pub fn try_cover(&mut self, purpose: Purpose, bytes: usize) -> Result<(), Stop> {
        if self.covers(bytes) { Ok(()) } else { self.grow_or_refuse(purpose, bytes) }
    }

    #[cold]
    fn grow_or_refuse(&mut self, purpose: Purpose, bytes: usize) -> Result<(), Stop> {
        let Some(charge) = self.charge(purpose) else { return Ok(()) };
        if charge.try_grow(bytes) { Ok(()) } else { charge.refuse() }
    }

    /// Like [`try_cover`](Self::try_cover), for another task than the one that [made](Self::of_current)
    /// it. That task never pays.
    ///
    /// # Errors
    /// [`Stop::NO_MEMORY`].
    pub fn try_cover_if_owned(&mut self, bytes: usize) -> Result<(), Stop> {
        let purpose = self.0.as_ref().map(|charge| charge.purpose);
        purpose.map_or(Ok(()), |purpose| self.try_cover(purpose, bytes))
    }

    /// Like [`try_cover`](Self::try_cover), but waits a few seconds for others to release memory.
    ///
    /// # Errors
    /// [`Stop::NO_MEMORY`], at once if the pool is too small; the stop of the operation.
    pub async fn cover_patiently<F: Future<Output = ()>>(
        &mut self,
        purpose: Purpose,
        bytes: usize,
        sleep: impl Fn(Duration) -> F,
    ) -> Result<(), Stop> {
        if self.covers(bytes) {
            return Ok(());
        }
        let Some(charge) = self.charge(purpose) else { return Ok(()) };
        let mut waited = Duration::ZERO;
        let mut pause = FIRST_PAUSE;
        while !charge.try_grow(bytes) {
            if waited >= WAIT_TIME_MAX || !charge.could_grow(bytes) {
                return charge.refuse();
            }
            check()?;
            sleep(pause).await;
            waited += pause;
            pause = PAUSE_MAX.min(2 * pause);
        }
        Ok(())
    }

    /// Releases what exceeds `bytes`.
    #[inline]
    pub fn shrink_to(&mut self, bytes: usize) {
        match &mut self.0 {
            Some(_) if bytes <= FREE_BYTES => self.0 = None,
            Some(charge) if bytes.saturating_add(STEP_BYTES) <= charge.bytes => {
                charge.shrink_to(bytes);
            }
            _ => {}
        }
    }

    /// Releases all.
    #[inline]
    pub fn release(&mut self) {
        self.0 = None;
    }

    /// `None` if there is no current work, or that has no share.
    fn charge(&mut self, purpose: Purpose) -> Option<&mut Charge> {
        if self.0.is_none() {
            self.0 = Charge::of_current(purpose);
        }
        self.0.as_deref_mut()
    }
}
