//! The retry loop of all operations.
//!
//! An operation is a series of attempts, each inside an epoch. An attempt that cannot go on returns
//! an [`Interrupt`]. Short waits, such as for a latch, happen on the spot ([`Store::attempt`]). For
//! a device or the upkeep job, the operation becomes pending ([`Store::retry`]).

use ferrokit_engine::{Error, ErrorKind, Op, Result, block_on};

use super::Store;
use super::cold::answers::ColdAnswers;
use super::tiers::Tiers;
use super::upkeep::paging::LentFrames;
use crate::epoch::Guard;
use crate::interrupt::{Attempt, Interrupt};
use crate::primitive::Backoff;

/// How often a write compacts the memory before it gives up, because other writes take the frames.
const COMPACTIONS_MAX: u32 = 64;
/// How often a write waits for space on the device before it is refused.
const SPACE_WAITS_MAX: u32 = 4;

/// What a pending operation keeps between its attempts.
struct Retries {
    answers: ColdAnswers,
    /// Memory for a large batch.
    frames: Option<LentFrames>,
    space_waits: u32,
}

impl Store {
    /// Runs an operation that needs a single epoch.
    #[inline]
    pub(crate) fn run<'a, T: Send + 'a>(
        &'a self,
        operation: &'static str,
        mut body: impl FnMut(&Guard<'_>, &ColdAnswers) -> Attempt<T> + Send + 'a,
    ) -> Op<'a, T> {
        self.retry(operation, move |answers| self.attempt(operation, |guard| body(guard, answers)))
    }

    /// Calls `body` outside any epoch until it succeeds or fails. The answer is ready unless the
    /// first call is interrupted.
    #[inline]
    pub(crate) fn retry<'a, T: Send + 'a>(
        &'a self,
        operation: &'static str,
        mut body: impl FnMut(&mut ColdAnswers) -> Attempt<T> + Send + 'a,
    ) -> Op<'a, T> {
        let mut answers = ColdAnswers::default();
        match body(&mut answers) {
            Ok(result) => Op::ok(result),
            Err(interrupt) => self.retry_later(operation, interrupt, answers, body),
        }
    }

    #[cold]
    fn retry_later<'a, T: Send + 'a>(
        &'a self,
        operation: &'static str,
        interrupt: Interrupt,
        answers: ColdAnswers,
        mut body: impl FnMut(&mut ColdAnswers) -> Attempt<T> + Send + 'a,
    ) -> Op<'a, T> {
        match interrupt {
            Interrupt::Failed(error) => Op::err(error),
            Interrupt::OutOfSpace(error) if self.journal().is_none() => Op::err(error),
            mut interrupt => Op::pending(async move {
                let mut retries = Retries { answers, frames: None, space_waits: 0 };
                loop {
                    self.wait(operation, interrupt, &mut retries).await?;
                    match body(&mut retries.answers) {
                        Ok(result) => return Ok(result),
                        Err(next) => interrupt = next,
                    }
                }
            }),
        }
    }

    /// Waits until another attempt is worth making.
    async fn wait(
        &self,
        operation: &'static str,
        interrupt: Interrupt,
        retries: &mut Retries,
    ) -> Result<()> {
        match interrupt {
            Interrupt::Again => Ok(()),
            Interrupt::NoFrames { words } => {
                // A loan that is too small would keep the operation from taking a larger one.
                retries.frames.take_if(|loan| !loan.covers(words));
                retries.frames = self.wait_for_frames(words).await?.or(retries.frames.take());
                Ok(())
            }
            Interrupt::IndexFull => self.wait_for_growth().await,
            Interrupt::Cold(requests) => {
                self.serve_requests(operation, requests, &mut retries.answers).await
            }
            Interrupt::Claimed { id } => {
                self.long_values.readers.wait_while_claimed(id).await;
                Ok(())
            }
            Interrupt::Expired(keys) => self.expire_for_write(keys).await,
            Interrupt::ReadExpired(keys) => {
                retries.answers.note_expiry_tried(&keys);
                self.expire_for_read(keys).await
            }
            Interrupt::OutOfSpace(error) if retries.space_waits < SPACE_WAITS_MAX => {
                retries.space_waits += 1;
                self.wait_for_device_space(error).await
            }
            Interrupt::OutOfSpace(error) | Interrupt::Failed(error) => Err(error),
        }
    }

    /// Runs an operation of the upkeep job. The job does the work itself that other callers wait
    /// for.
    ///
    /// # Errors
    /// Those of `body`, of cold reads, and of flushing pages.
    pub(crate) fn run_in_job<T>(
        &self,
        tiers: &Tiers,
        operation: &'static str,
        mut body: impl FnMut(&Guard<'_>, &ColdAnswers) -> Attempt<T>,
    ) -> Result<T> {
        self.run_past_damage_in_job(tiers, operation, |guard, answers| {
            // The job drops records by its answers, so it must not guess.
            match answers.cuts().next() {
                Some(cut) => Err(Interrupt::Failed(cut.clone())),
                None => body(guard, answers),
            }
        })
    }

    /// As [`run_in_job`](Self::run_in_job), but a key behind the damage of a chain counts as lost,
    /// as it does for a caller's put.
    pub(crate) fn run_past_damage_in_job<T>(
        &self,
        tiers: &Tiers,
        operation: &'static str,
        mut body: impl FnMut(&Guard<'_>, &ColdAnswers) -> Attempt<T>,
    ) -> Result<T> {
        let mut answers = ColdAnswers::default();
        loop {
            match self.attempt(operation, |guard| body(guard, &answers)) {
                Ok(result) => return Ok(result),
                Err(Interrupt::NoFrames { .. }) => self.free_frames_in_job(tiers)?,
                Err(Interrupt::IndexFull) => {
                    self.move_pages(tiers)?;
                    self.grow_if_wanted(tiers)?;
                }
                Err(Interrupt::Cold(requests)) => {
                    block_on(self.read_records(requests, &mut answers))?;
                }
                Err(Interrupt::Expired(keys)) => {
                    for (physical, key) in keys {
                        self.expire_in_job(tiers, physical, &key)?;
                    }
                    answers.clear();
                }
                Err(other) => return Err(other.into_error(operation)),
            }
        }
    }

    /// Calls `body` inside an epoch, and again after each interrupt that this thread can deal with
    /// at once.
    ///
    /// # Errors
    /// The other interrupts; never `Again`.
    #[inline]
    pub(crate) fn attempt<T>(
        &self,
        operation: &'static str,
        mut body: impl FnMut(&Guard<'_>) -> Attempt<T>,
    ) -> Attempt<T> {
        let mut backoff = Backoff::default();
        let mut compactions = 0;
        loop {
            let guard = self.epochs.enter();
            let interrupt = match body(&guard) {
                Ok(result) => return Ok(result),
                Err(interrupt) => interrupt,
            };
            drop(guard);
            match interrupt {
                Interrupt::Again => backoff.wait(),
                other => self.resolve_now(operation, other, &mut compactions)?,
            }
        }
    }

    /// Frees frames, removes expired keys or grows the index on this thread, if no job takes part in
    /// that. Otherwise returns the interrupt.
    #[cold]
    fn resolve_now(
        &self,
        operation: &'static str,
        interrupt: Interrupt,
        compactions: &mut u32,
    ) -> Attempt<()> {
        match interrupt {
            Interrupt::NoFrames { words } if self.tiers.is_none() => {
                if *compactions == COMPACTIONS_MAX {
                    let message = "other writes took the space as it was freed; try again";
                    return Err(Error::new(ErrorKind::Busy, operation, message).into());
                }
                *compactions += 1;
                Ok(self.compact_for_write(operation, words)?)
            }
            Interrupt::NoFrames { words } if self.is_replaying() => {
                Ok(self.free_frames_at_opening(operation, words)?)
            }
            Interrupt::Expired(mut keys) if self.tiers.is_none() => {
                Ok(self.expire_at_once(&mut keys)?)
            }
            Interrupt::IndexFull if self.grow_index()? => Ok(()),
            other => Err(other),
        }
    }
}
