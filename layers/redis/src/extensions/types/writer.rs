//! [`ValueWriter`]: a value of a module's type that is open for changes.

use std::ops::{Deref, DerefMut, Range};

use ferrokit_protocol::refusal::{Refusal, Result};

use super::reader::ValueReader;
use crate::collection::sections::{STATE, TABLE, TREE};
use crate::collection::{Collection, Deque, End};
use crate::layout::element::Element;
use crate::layout::header::Encoding;
use crate::listeners::events::{Event, EventClass};

const OUT_OF_RANGE: Refusal = Refusal::text("ERR index out of range");
const INCOMPLETE: Refusal = Refusal::text("ERR a change of the value has failed; none is stored");

/// A value whose key is locked. It is also a [`ValueReader`], which sees the changes so far.
///
/// [`commit`](Self::commit) stores the changes as one write. Dropping the writer discards them.
/// The `async` methods fail with the engine's errors.
pub struct ValueWriter<'c> {
    reader: ValueReader<'c>,
    /// The changes that have begun and not succeeded. Such a change may leave a structure half
    /// updated, so it forbids the commit.
    incomplete_changes: usize,
    is_marked_modified: bool,
}

impl<'c> ValueWriter<'c> {
    pub(super) fn new(mut collection: Box<Collection<'c>>) -> Self {
        // Only a table of this encoding leaves the head when it grows.
        collection.set_encoding(Encoding::Large);
        Self {
            reader: ValueReader::new(collection),
            incomplete_changes: 0,
            is_marked_modified: false,
        }
    }

    /// Makes the commit count as a change even if no byte differs, as a SET of the same value does.
    pub fn mark_modified(&mut self) {
        self.is_marked_modified = true;
    }

    /// Replaces the state. Only the bytes that differ are logged, if its length stays or it grows
    /// or shrinks in one place.
    pub fn set_state(&mut self, state: &[u8]) {
        self.reader.collection.set_note(STATE, state);
    }

    /// Stores an entry in the table, and returns whether its key is new.
    pub async fn table_put(&mut self, key: &[u8], value: &[u8]) -> Result<bool> {
        let is_new = TABLE.put(self.begin_addition().await, key, value).await?;
        self.end_change(is_new)
    }

    /// Overwrites pieces of an entry in the table, without a look at its other bytes. Each has its
    /// offset within the entry's value. Fails if there is no such entry, or a piece does not lie
    /// within it.
    pub async fn table_overwrite(
        &mut self,
        key: &[u8],
        pieces: &[(usize, impl AsRef<[u8]> + Sync)],
    ) -> Result<()> {
        let collection = self.begin_addition().await;
        let (place, entry) = TABLE.place_of_value(collection, key).await?.ok_or(OUT_OF_RANGE)?;
        for (offset, bytes) in pieces {
            let bytes = bytes.as_ref();
            let start = entry.start.saturating_add(*offset);
            if start.saturating_add(bytes.len()) > entry.end {
                return Err(OUT_OF_RANGE);
            }
            collection.overwrite(place, start, bytes);
        }
        self.end_change(())
    }

    /// Removes a key from the table, and returns whether it existed.
    pub async fn table_remove(&mut self, key: &[u8]) -> Result<bool> {
        let existed = TABLE.remove(self.begin_change().await, key).await?;
        self.end_change(existed)
    }

    /// Stores an entry in the tree, and returns whether its key is new.
    pub async fn tree_put(&mut self, key: &[u8], value: &[u8]) -> Result<bool> {
        let is_new = TREE.put(self.begin_addition().await, key, value).await?;
        self.end_change(is_new)
    }

    /// Removes a key from the tree, and returns whether it existed.
    pub async fn tree_remove(&mut self, key: &[u8]) -> Result<bool> {
        let existed = TREE.remove(self.begin_change().await, key).await?;
        self.end_change(existed)
    }

    /// Removes the entries with these ranks, as far as the tree has them. A large range costs only
    /// the height of the tree.
    pub async fn tree_remove_range(&mut self, ranks: Range<usize>) -> Result<()> {
        TREE.remove_range(self.begin_change().await, ranks).await?;
        self.end_change(())
    }

    /// Adds an element at an end of the deque.
    pub async fn deque_push(&mut self, end: End, element: &[u8]) -> Result<()> {
        Deque::push(self.begin_addition().await, end, Element::new(&[], element)).await?;
        self.end_change(())
    }

    /// Removes and returns the element at an end of the deque.
    pub async fn deque_pop(&mut self, end: End) -> Result<Option<Vec<u8>>> {
        let mut popped = None;
        let mut keep = |element: &[u8]| popped = Some(element.to_vec());
        Deque::pop(self.begin_change().await, end, 1, &mut keep).await?;
        self.end_change(popped)
    }

    /// Inserts an element into the deque before an index. Fails if that is above the length.
    pub async fn deque_insert(&mut self, index: usize, element: &[u8]) -> Result<()> {
        if index > self.deque_len() {
            return Err(OUT_OF_RANGE);
        }
        Deque::insert(self.begin_addition().await, index, element).await?;
        self.end_change(())
    }

    /// Removes the elements with these indexes, as far as the deque has them. A large range costs
    /// only the height of its tree.
    pub async fn deque_remove_range(&mut self, indexes: Range<usize>) -> Result<()> {
        Deque::remove_range(self.begin_change().await, indexes).await?;
        self.end_change(())
    }

    /// Stores the changes, and keeps the key's expiry. A value whose parts are all empty is
    /// removed.
    ///
    /// If anything has changed, the key counts as modified, for WATCH and client-side caches.
    /// `event` is the name of its keyspace event, whose class is [`EventClass::MODULE`].
    ///
    /// # Errors
    /// An earlier change has failed or was cancelled; the engine's errors.
    pub async fn commit(self, event: &'static str) -> Result<()> {
        let is_marked_modified = self.is_marked_modified;
        let mut collection = self.into_collection()?;
        // An event would count as a change, and touch the key's watches.
        if is_marked_modified || collection.is_changed() || collection.is_empty() {
            collection.notify(Event::new(EventClass::MODULE, event));
        }
        collection.commit().await
    }

    /// Like [`commit`](Self::commit), but removes the key. That takes the same time at any size.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn delete(mut self, event: &'static str) -> Result<()> {
        self.reader.collection.clear();
        self.incomplete_changes = 0;
        self.commit(event).await
    }

    /// Returns the collection for its commit.
    pub(super) fn into_collection(self) -> Result<Box<Collection<'c>>> {
        if self.incomplete_changes > 0 { Err(INCOMPLETE) } else { Ok(self.reader.collection) }
    }

    /// Moves the pages of a new value to the engine, if it has grown too large to hold. No reader
    /// sees them before the commit. Call it now and then while filling a value of any size.
    pub async fn write_ahead(&mut self) -> Result<()> {
        self.begin_change().await.write_ahead().await?;
        self.end_change(())
    }

    /// Like [`write_ahead`](Self::write_ahead), for any value whose pages in memory exceed
    /// `bytes_max`. The first such call on a changed value copies all its pages. A call costs the
    /// number of pages in memory.
    pub async fn spill(&mut self, bytes_max: usize) -> Result<()> {
        self.begin_change().await.spill(bytes_max).await?;
        self.end_change(())
    }

    async fn begin_addition(&mut self) -> &mut Collection<'c> {
        self.reader.collection.note_addition();
        self.begin_change().await
    }

    async fn begin_change(&mut self) -> &mut Collection<'c> {
        self.incomplete_changes += 1;
        self.reader.paced().await
    }

    fn end_change<T>(&mut self, outcome: T) -> Result<T> {
        self.incomplete_changes -= 1;
        Ok(outcome)
    }
}

impl<'c> Deref for ValueWriter<'c> {
    type Target = ValueReader<'c>;

    fn deref(&self) -> &Self::Target {
        &self.reader
    }
}

impl DerefMut for ValueWriter<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.reader
    }
}
