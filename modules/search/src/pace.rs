//! [`Pace`]: lets other clients run during a query, and ends it at its timeout.

use std::collections::BinaryHeap;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_fulltext::Task;
use ferrokit_module::env::{Clock, Env};
use ferrokit_module::work::Holding;
use ferrokit_module::{Refusal, Result, pace};
use ferrokit_primitives::pace::Pacer;

use crate::refusals::{self, TIMEOUT, refusal};

/// The work of a step that takes about 0.1 ms. One row or one key is 1.
pub(crate) const STEP: usize = 32;
/// The bytes of a row leave out the spare room of its lists, and the keys by which it is sorted.
const RESERVED_PER_BYTE: usize = 2;

pub(crate) struct Pace {
    clock: Arc<dyn Clock>,
    deadline: Option<Duration>,
    pacer: Pacer<STEP>,
    has_timed_out: bool,
    memory: Holding,
}

impl Pace {
    /// A timeout of zero is none.
    pub(crate) fn new(clock: &Arc<dyn Clock>, timeout: Duration) -> Self {
        let deadline = (!timeout.is_zero()).then(|| clock.monotonic().saturating_add(timeout));
        Self {
            clock: Arc::clone(clock),
            deadline,
            pacer: Pacer::default(),
            has_timed_out: false,
            memory: Holding::default(),
        }
    }

    /// For work without a deadline, such as that on rows that are at hand.
    pub(crate) fn unhurried(env: &Env) -> Self {
        Self::new(&env.clock, Duration::ZERO)
    }

    pub(crate) fn has_timed_out(&self) -> bool {
        self.has_timed_out
    }

    /// Lets what remains of a query finish, after its timeout.
    pub(crate) fn lift(&mut self) {
        self.deadline = None;
    }

    /// Keeps the memory of rows with so many bytes reserved, until the query ends. A cursor's rows
    /// outlast that, and have a limit of their own.
    pub(crate) fn hold(&mut self, bytes: usize) -> Result<()> {
        Ok(self.memory.raise_to(RESERVED_PER_BYTE * bytes)?)
    }

    /// Counts work that has been done.
    pub(crate) async fn after(&mut self, work: usize) -> Result<()> {
        let Some(done) = self.pacer.count(work) else { return Ok(()) };
        pace::note_work(done);
        pace::pause(&*self.clock).await;
        if self.deadline.is_some_and(|deadline| self.clock.monotonic() >= deadline) {
            self.has_timed_out = true;
            return Err(TIMEOUT);
        }
        Ok(())
    }

    pub(crate) async fn run<T>(
        &mut self,
        mut task: Task<'_, ferrokit_fulltext::Result<T>>,
    ) -> Result<T> {
        loop {
            match task.step() {
                Some(outcome) => return outcome.map_err(of_text),
                None => self.after(STEP).await?,
            }
        }
    }
}

pub(crate) fn of_text(error: ferrokit_fulltext::Error) -> Refusal {
    match error {
        ferrokit_fulltext::Error::TooComplex => refusals::COMPLEX_TEXT_QUERY,
        _ => refusal!("ERR {error}"),
    }
}

/// Keeps the least items of those that it is offered. Unlike a sort, it can pause.
pub(crate) struct Least<T> {
    items: BinaryHeap<T>,
    len_max: usize,
}

impl<T: Ord> Least<T> {
    pub(crate) fn new(len_max: usize) -> Self {
        Self { items: BinaryHeap::new(), len_max }
    }

    /// Returns the item that has lost its place, if any has.
    pub(crate) fn offer(&mut self, item: T) -> Option<T> {
        if self.items.len() < self.len_max {
            self.items.push(item);
            return None;
        }
        match self.items.peek_mut() {
            Some(mut greatest) if item < *greatest => Some(std::mem::replace(&mut *greatest, item)),
            _ => Some(item),
        }
    }

    /// Takes the items, in ascending order.
    pub(crate) async fn take(&mut self, pace: &mut Pace) -> Result<Vec<T>> {
        let mut sorted = Vec::with_capacity(self.items.len());
        while let Some(greatest) = self.items.pop() {
            sorted.push(greatest);
            pace.after(1).await?;
        }
        sorted.reverse();
        Ok(sorted)
    }
}
