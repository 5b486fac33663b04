//! [`ValueReader`]: a value of a module's type that is open for reading.

use std::ops::{ControlFlow, Range};

use ferrokit_engine::UnixMillis;
use ferrokit_protocol::refusal::Result;

use crate::collection::sections::{STATE, TABLE, TREE};
use crate::collection::{Collection, Deque, End};
use crate::db::VisitBytes;
use crate::layout::element::Element;

/// Receives the keys of a table or a tree with their values.
pub type VisitEntry<'a, T = ()> = dyn FnMut(&[u8], &[u8]) -> T + Send + 'a;

/// A value as of one moment. An absent key is an empty value.
///
/// Writers of a large value wait while a reader has it open, so do not keep it beyond one command.
/// The `async` methods fail with the engine's errors.
pub struct ValueReader<'c> {
    pub(super) collection: Box<Collection<'c>>,
    /// The calls so far. A command of many calls pauses between some of them.
    calls: usize,
}

impl<'c> ValueReader<'c> {
    pub(super) fn new(collection: Box<Collection<'c>>) -> Self {
        Self { collection, calls: 0 }
    }

    /// Whether the key existed when the value was opened.
    pub fn exists(&self) -> bool {
        self.collection.exists()
    }

    /// When the key expires, if ever.
    pub fn expire_at(&self) -> Option<UnixMillis> {
        self.collection.expire_at
    }

    /// The time for this command; see [`Db::now`](crate::Db::now).
    pub fn now(&self) -> UnixMillis {
        self.collection.now()
    }

    /// A random number from the store's environment.
    pub fn random(&self) -> u64 {
        self.collection.random()
    }

    /// The bytes that the value takes in the engine, without the keys of its pages.
    pub fn stored_bytes(&self) -> usize {
        self.collection.stored_bytes()
    }

    /// Lets the key's writers commit, while this reader goes on seeing the value as it is now. They
    /// keep the former pages for it, and its reads fail once those exceed 256 MiB. This has no
    /// effect on a writer, or within a transaction.
    pub fn admit_writers(&mut self) {
        self.collection.admit_writers();
    }

    /// Frees the pages that were read, if they are more than `count_max` and none is changed.
    pub fn forget_pages(&mut self, count_max: usize) {
        self.collection.forget_pages(count_max);
    }

    /// The state.
    pub fn state(&self) -> &[u8] {
        self.collection.note(STATE)
    }

    /// The number of keys in the table.
    pub fn table_len(&self) -> usize {
        TABLE.len(&self.collection)
    }

    /// Returns the value of a key in the table.
    pub async fn table_get(&mut self, key: &[u8]) -> Result<Option<&[u8]>> {
        TABLE.get(self.paced().await, key).await
    }

    /// Visits about `count` entries of the table from a cursor on, and returns the next cursor; 0 is
    /// the start and the end. An entry that stays throughout a scan is visited at least once. With
    /// `usize::MAX` one step visits each entry once.
    pub async fn table_scan(
        &mut self,
        cursor: u64,
        count: usize,
        visit: &mut VisitEntry<'_>,
    ) -> Result<u64> {
        let mut visit = |entry: Element<'_>| visit(entry.key, entry.value);
        TABLE.scan(self.paced().await, cursor, count, &mut visit).await
    }

    /// The number of keys in the tree.
    pub fn tree_len(&self) -> usize {
        TREE.len(&self.collection)
    }

    /// Returns the value of a key in the tree.
    pub async fn tree_get(&mut self, key: &[u8]) -> Result<Option<&[u8]>> {
        TREE.get(self.paced().await, key).await
    }

    /// Returns how many keys of the tree are less than `key`. That is the rank of `key`, or of the
    /// first key behind it.
    pub async fn tree_rank(&mut self, key: &[u8]) -> Result<usize> {
        let (rank, _) = TREE.rank(self.paced().await, key).await?;
        Ok(rank)
    }

    /// Visits the entries with these ranks, as far as the tree has them, beginning at one end.
    pub async fn tree_visit(
        &mut self,
        ranks: Range<usize>,
        from: End,
        visit: &mut VisitEntry<'_, ControlFlow<()>>,
    ) -> Result<()> {
        let mut visit = |entry: Element<'_>| visit(entry.key, entry.value);
        TREE.visit(self.paced().await, ranks, from, &mut visit).await.map(drop)
    }

    /// The number of elements in the deque.
    pub fn deque_len(&self) -> usize {
        Deque::len(&self.collection)
    }

    /// Returns the element of the deque with an index, counted from the front.
    pub async fn deque_get(&mut self, index: usize) -> Result<Option<&[u8]>> {
        if index >= self.deque_len() {
            return Ok(None);
        }
        Ok(Some(Deque::at(self.paced().await, index).await?.value))
    }

    /// Visits the elements with these indexes, as far as the deque has them, beginning at one end.
    pub async fn deque_visit(
        &mut self,
        indexes: Range<usize>,
        from: End,
        visit: &mut VisitBytes<'_, ControlFlow<()>>,
    ) -> Result<()> {
        let mut visit = |element: Element<'_>| visit(element.value);
        Deque::visit(self.paced().await, indexes, from, &mut visit).await.map(drop)
    }

    /// Counts a call, and returns the collection for it.
    pub(super) async fn paced(&mut self) -> &mut Collection<'c> {
        self.collection.pace(self.calls).await;
        self.calls += 1;
        &mut self.collection
    }
}
