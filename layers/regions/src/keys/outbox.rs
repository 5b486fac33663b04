//! [`Outbox`]: the entry that a commit adds to the log, and the buffers that its keys share.

use std::cell::Cell;
use std::mem::take;

use ferrokit_engine::WriteBatch;
use ferrokit_redis::{Result, Store};

use super::loading::Slots;
use crate::log::Log;
use crate::views::Operation;

/// Larger buffers are not kept for the thread's next commit.
const KEPT_BYTES_MAX: usize = 64 << 10;
const KEPT_ELEMENTS_MAX: usize = 1024;

thread_local! {
    static SPARE: Cell<Outbox> = Cell::default();
}

#[derive(Default)]
pub(super) struct Outbox {
    /// The reserved number in the log.
    pub(super) number: Option<u64>,
    /// The encoded deltas.
    pub(super) commit: Vec<u8>,
    pub(super) scratch: Vec<u8>,
    pub(super) operations: Vec<Operation>,
    /// The cells of the key that is open.
    pub(super) slots: Slots,
}

/// Ends the number of an outbox if its commit fails or is dropped.
pub(super) struct Reservation<'l> {
    log: &'l Log,
    pub(super) outbox: Outbox,
}

impl<'l> Reservation<'l> {
    pub(super) fn new(log: &'l Log) -> Self {
        Self { log, outbox: SPARE.try_with(Cell::take).unwrap_or_default() }
    }

    /// Adds the entry to a batch, if there is one.
    pub(super) fn add_to(&mut self, store: &Store, batch: &mut WriteBatch) -> Result<()> {
        if self.outbox.commit.is_empty() {
            self.end(false);
        }
        match self.outbox.number {
            Some(number) => self.log.add_to(store, number, &mut self.outbox.commit, batch),
            None => Ok(()),
        }
    }

    pub(super) fn end(&mut self, is_written: bool) {
        self.outbox.commit.clear();
        if let Some(number) = self.outbox.number.take() {
            self.log.end(number, is_written);
        }
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.end(false);
        let Outbox { commit, scratch, operations, slots, .. } = &mut self.outbox;
        slots.clear();
        if commit.capacity().max(scratch.capacity()) <= KEPT_BYTES_MAX
            && operations.capacity().max(slots.list.capacity()) <= KEPT_ELEMENTS_MAX
        {
            // While the thread ends, the buffers are just dropped.
            let _ = SPARE.try_with(|spare| spare.set(take(&mut self.outbox)));
        }
    }
}
