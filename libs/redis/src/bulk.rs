//! Bulk loads: many writes that need not be durable before the last one is.

use ferrokit_engine::{Checkpoint, Durability, Op, WriteOptions};

use crate::store::Store;

impl Store {
    fn flusher(&self) -> Option<&dyn Checkpoint> {
        self.own_engine().as_checkpoint().filter(|it| it.can_flush())
    }

    /// The options of such writes. They skip the log if the engine can flush them.
    pub(crate) fn bulk_options(&self) -> WriteOptions {
        let unlogged = WriteOptions::with_durability(Durability::Memory).applied();
        if self.flusher().is_some() { unlogged } else { self.logged(&unlogged) }
    }

    /// Makes the writes of a bulk load as durable as logged ones, and tells the followers.
    pub fn flush_bulk_load(&self) -> Op<'_, ()> {
        self.followers.note_gap(None);
        self.note_changed_records();
        self.flusher().map_or(Op::Ready(Ok(())), Checkpoint::flush)
    }
}
