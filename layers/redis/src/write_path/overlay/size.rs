//! [`Size`]: how much an overlay holds, and the bounds of that.

use ferrokit_engine::Error;
use ferrokit_protocol::refusal::{Refusal, Result};
use ferrokit_work::Purpose;

use super::{Committed, Overlay, PendingWrite};
use crate::listeners::events::Event;
use crate::store::Store;

/// Beyond this, the pages of new collections go to the engine.
const NEW_PAGE_BYTES_MAX: usize = 2 << 20;
/// Beyond this, values that were only read are not copied.
const COPIED_BYTES_MAX: usize = 64 << 20;
const EVENT_BYTES_MAX: usize = 256 << 20;
/// The writes may exceed a batch by up to this, because a later command may delete some of them.
const SPARE_BYTES_MAX: usize = 64 << 20;
/// Below these, the engine's limits are not looked at before the commit.
const NOTABLE_BYTES: usize = 1 << 20;
const NOTABLE_WRITES: usize = 1 << 10;
/// A write is in the overlay, in the commit's batch and in the engine's log.
const COPIES_OF_WRITES: usize = 3;
/// An entry and its index, in tables that grow by doubling.
const BYTES_PER_ENTRY: usize = 3 * size_of::<PendingWrite>();

/// The size of an overlay, or of one of its entries.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Size {
    /// The writes of the commit's batch, and their bytes as the engine counts them.
    writes: usize,
    bytes: usize,
    /// Those bytes without the parts of edited values that only the engine has.
    held_bytes: usize,
    new_page_bytes: usize,
    copied_bytes: usize,
    event_bytes: usize,
}

impl Size {
    pub(super) fn add_event(&mut self, key: &[u8]) {
        self.event_bytes += size_of::<(Event, Box<[u8]>)>() + key.len();
    }

    pub(super) fn is_notable(&self) -> bool {
        self.writes > NOTABLE_WRITES
            || self.bytes + self.new_page_bytes + self.event_bytes > NOTABLE_BYTES
    }

    /// The most that the commit adds to the data.
    pub(super) fn written_bytes(&self) -> usize {
        self.held_bytes + self.new_page_bytes
    }

    #[inline]
    fn memory_bytes(&self) -> usize {
        let of_writes = COPIES_OF_WRITES * self.held_bytes + BYTES_PER_ENTRY * self.writes;
        of_writes + self.new_page_bytes + self.copied_bytes + self.event_bytes
    }

    pub(super) fn has_many_new_pages(&self) -> bool {
        self.new_page_bytes > NEW_PAGE_BYTES_MAX
    }

    pub(super) fn forget_new_pages(&mut self) {
        self.new_page_bytes = 0;
    }

    pub(super) fn exceeds_batch(&self, store: &Store) -> bool {
        let limits = store.engine().capabilities();
        self.writes > limits.max_batch_ops || self.bytes > limits.max_batch_bytes
    }

    /// Refuses a transaction that must not grow any further.
    pub(super) fn check(&self, store: &Store, committed: Committed) -> Result<()> {
        let limits = store.engine().capabilities();
        let spare_bytes = limits.max_batch_bytes.min(SPARE_BYTES_MAX);
        if self.writes > limits.max_batch_ops
            || self.bytes > limits.max_batch_bytes.saturating_add(spare_bytes)
        {
            return Err(too_large(store, committed));
        }
        if self.event_bytes > EVENT_BYTES_MAX {
            let why = format!(
                "its keyspace notifications take more than {EVENT_BYTES_MAX} bytes. {}",
                what_remains(committed)
            );
            return Err(Error::invalid("transaction", why).into());
        }
        Ok(())
    }
}

pub(super) fn too_large(store: &Store, committed: Committed) -> Refusal {
    let limits = store.engine().capabilities();
    let why = format!(
        "it writes more than the engine can commit at once, which is {} bytes in {} keys or pages. \
         {}",
        limits.max_batch_bytes,
        limits.max_batch_ops,
        what_remains(committed)
    );
    Error::invalid("transaction", why).into()
}

fn what_remains(committed: Committed) -> &'static str {
    match committed {
        Committed::FirstPart => {
            "Nothing was written after its last swap or large flush; use smaller steps"
        }
        Committed::Nothing => "Nothing was written; use smaller steps",
    }
}

impl Overlay {
    pub(crate) fn has_room_for_copies(&self) -> bool {
        self.size.copied_bytes < COPIED_BYTES_MAX
    }

    /// Brings the overlay's size up to date with one entry.
    pub(super) fn count_size(&mut self, index: usize) {
        let new = self.size_of(&self.entries[index]);
        let old = std::mem::replace(&mut self.entries[index].size, new);
        let size = &mut self.size;
        size.writes = size.writes + new.writes - old.writes;
        size.bytes = size.bytes + new.bytes - old.bytes;
        size.held_bytes = size.held_bytes + new.held_bytes - old.held_bytes;
        size.new_page_bytes = size.new_page_bytes + new.new_page_bytes - old.new_page_bytes;
        size.copied_bytes = size.copied_bytes + new.copied_bytes - old.copied_bytes;
        // Without memory, the transaction ends at its next pause or at its commit.
        _ = self.memory.cover(Purpose::Transactions, size.memory_bytes());
    }

    fn size_of(&self, entry: &PendingWrite) -> Size {
        let value_len =
            entry.value.as_deref().map(<[u8]>::len).or(entry.edit.as_ref().map(|it| it.len));
        let bytes = entry.name.key.len() + value_len.unwrap_or(0);
        let held_bytes = bytes + size_of::<PendingWrite>();
        if entry.stamp.is_none() {
            Size { copied_bytes: held_bytes, ..Size::default() }
        } else if self.is_unreachable(entry) {
            Size { new_page_bytes: held_bytes, ..Size::default() }
        } else {
            let splices_len =
                entry.edit.as_ref().map_or(0, |it| it.edit.splices().as_bytes().len());
            let kept_len = entry.value.as_deref().map_or(splices_len, <[u8]>::len);
            Size {
                writes: 1,
                bytes,
                held_bytes: entry.name.key.len() + kept_len,
                ..Size::default()
            }
        }
    }
}
