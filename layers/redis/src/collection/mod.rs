//! [`Collection`]: a list, hash, set, sorted set, stream, array or value of a module that one
//! command has opened.
//!
//! The value under the collection's key is its *head*. A head has a few *sections*, each a
//! [`Table`], a [`Tree`] or a note. A section that outgrows the head moves its elements to *pages*,
//! which are values of their own. The crate's `docs/collections.md` has the reasons.
//!
//! A command opens the collection, works on a [draft](Draft) through tables and trees, and
//! commits the differences as one write. Dropping a collection without a commit changes nothing.
//! Commands on a busy key can share one draft: writers as a [`CombinedWrite`](crate::CombinedWrite), readers as a
//! [`KeptRead`](crate::KeptRead).
//!
//! # Lock order
//! The claim of the key, then the latch of the pages. A reader takes only the latch.

mod combined;
mod commit;
mod compaction;
pub(crate) mod deque;
mod describing;
mod detached;
mod growth;
pub(crate) mod head;
mod kept_read;
mod loading;
mod open;
mod pages;
pub mod read_ahead;
mod read_head;
mod relocation;
mod resident;
mod rewriting;
pub(crate) mod scored;
pub(crate) mod sections;
mod shared;
mod snapshot;
mod table;
#[cfg(test)]
mod tests;
mod tree;
mod write_ahead;

use std::ops::Range;
use std::sync::Arc;

use async_lock::RwLockReadGuard;
use ferrokit_engine::UnixMillis;
use ferrokit_protocol::refusal::Result;

pub(crate) use self::deque::Deque;
pub use self::deque::End;
pub(crate) use self::describing::StepSink;
pub(crate) use self::detached::free_some;
pub(crate) use self::loading::are_surely_distinct;
pub(crate) use self::open::Peeked;
use self::sections::STATE;
pub(crate) use self::table::{LongValues, page_of};
pub(crate) use self::tree::Tree;
pub(crate) use self::write_ahead::ADDED_AT_ONCE;
use crate::concurrency::claims::Claim;
use crate::concurrency::key_name::KeyHash;
use crate::concurrency::pace;
use crate::db::Db;
use crate::drafts::{Change, Draft, LentDraft, Place, Sharing, Size};
use crate::layout::header::{CollectionId, Encoding, Header};
use crate::layout::kind::Kind;
use crate::layout::type_name::KeyType;
use crate::layout::value::Type;
use crate::listeners::events::{Event, Subkeys};
use crate::store::Snapshot;
use crate::store::Store;

/// A collection that is open for one command. An absent key is opened as an empty collection.
///
/// It lies in a box, since every future that passed it on would copy it.
pub(crate) struct Collection<'c> {
    db: Db<'c>,
    key: &'c [u8],
    hash: KeyHash,
    kind: Kind,
    exists: bool,
    /// The expiry after the commit.
    pub(crate) expire_at: Option<UnixMillis>,
    draft: LentDraft,
    has_new_id: bool,
    /// The pages of the value that this collection replaces, or those that it has given up.
    replaced_id: Option<CollectionId>,
    /// The type of that value, if the commit has to tell of its replacement.
    pub(crate) replaced_type: Option<KeyType>,
    /// Whether the reclaimer has yet to learn of detached subtrees.
    has_detached_now: bool,
    /// Whether the id names a [copy](relocation) of the pages, which only this command knows.
    is_relocated: bool,
    /// The number of pages at which the draft's memory is measured next.
    measured_at_pages: usize,
    /// Keeps writers from changing the pages while a reader outside a transaction uses them.
    latch: Option<RwLockReadGuard<'c, ()>>,
    /// Takes the place of the latch in a long read.
    snapshot: Option<Arc<Snapshot>>,
    /// Keeps other writers away, unless a transaction does.
    claim: Option<Claim<'c>>,
    sharing: Sharing<'c>,
    /// Whether the commit has left the changes to a combined write.
    is_left_to_combined: bool,
}

impl Drop for Collection<'_> {
    #[inline]
    fn drop(&mut self) {
        match std::mem::take(&mut self.sharing) {
            // Before the claim, so that the next writer finds the pages free.
            Sharing::None => self.draft.resident = None,
            Sharing::Combined(combined) => self.leave_combined(combined),
            Sharing::Read(kept) => self.keep_read(kept),
        }
    }
}

impl<'c> Collection<'c> {
    #[inline]
    fn new(db: Db<'c>, key: &'c [u8], kind: Kind) -> Box<Self> {
        let hash = KeyHash::of(db.keyspace, key);
        Self::with_draft(db, key, hash, kind, Draft::take())
    }

    #[inline]
    fn with_draft(
        db: Db<'c>,
        key: &'c [u8],
        hash: KeyHash,
        kind: Kind,
        draft: Box<Draft>,
    ) -> Box<Self> {
        let memory = Box::new_uninit();
        let collection = Self {
            db,
            key,
            hash,
            kind,
            exists: false,
            expire_at: None,
            draft: LentDraft::new(draft),
            has_new_id: false,
            replaced_id: None,
            replaced_type: None,
            has_detached_now: false,
            is_relocated: false,
            measured_at_pages: relocation::MEASURED_AFTER_PAGES,
            latch: None,
            snapshot: None,
            claim: None,
            sharing: Sharing::None,
            is_left_to_combined: false,
        };
        Box::write(memory, collection)
    }

    fn clear_head(&mut self) {
        self.draft.size_before = Size::default();
        self.draft.head.reset(&[], Change::Replaced);
        self.draft.header = Header::default();
        self.draft.header_len = 0;
    }

    /// The work of a commit that comes before its write.
    #[inline]
    async fn prepare_commit(&mut self) -> Result<()> {
        if self.has_detached() {
            self.settle_detached().await?;
        }
        self.write_ahead_of_commit().await?;
        self.fit_into_batch().await?;
        if self.has_detached_now {
            self.announce_detached();
        }
        Ok(())
    }

    /// Whether nothing keeps the key in existence. The note of a stream does, and so does the state
    /// of a module's value.
    pub(crate) fn is_empty(&self) -> bool {
        let sections = &self.draft.header.sections;
        sections.iter().all(|it| it.count == 0)
            && match self.kind {
                Kind::Builtin(Type::Stream) => sections.iter().all(|it| it.len == 0),
                Kind::Builtin(_) | Kind::Array => true,
                Kind::Module(_) => sections[STATE].len == 0,
            }
    }

    /// Whether the key existed when the collection was opened.
    pub(crate) fn exists(&self) -> bool {
        self.exists
    }

    pub(crate) fn kind(&self) -> Kind {
        self.kind
    }

    /// The bytes of the head, and of the elements in pages.
    pub(crate) fn stored_bytes(&self) -> usize {
        self.draft.head.bytes.len() + self.draft.header.paged_bytes()
    }

    /// The pages of its trees, in use or free.
    pub(crate) fn node_count(&self) -> u64 {
        self.draft.header.nodes.into()
    }

    /// Makes the commit remove the key. Nothing but the commit may follow.
    pub(crate) fn clear(&mut self) {
        self.draft.description.is_cleared = true;
        self.draft.header.sections = Default::default();
        self.draft.header.detached = 0;
        self.draft.header.deadline = None;
    }

    pub(crate) fn key(&self) -> &'c [u8] {
        self.key
    }

    /// See [`Db::is_shared`].
    #[inline]
    pub(crate) fn has_shared_key(&self) -> bool {
        self.db.is_shared(self.key)
    }

    /// The earliest expiry of a hash's fields.
    #[inline]
    pub(crate) fn deadline(&self) -> Option<UnixMillis> {
        self.draft.header.deadline
    }

    /// It is written with the change of a section that must go with it.
    pub(crate) fn set_deadline(&mut self, deadline: Option<UnixMillis>) {
        self.draft.header.deadline = deadline;
    }

    pub(crate) fn store(&self) -> &'c Store {
        self.db.store
    }

    /// See [`Db::now`].
    pub(crate) fn now(&self) -> UnixMillis {
        self.db.now()
    }

    /// See [`Db::timestamp`].
    pub(crate) fn timestamp(&self) -> UnixMillis {
        self.db.timestamp()
    }

    pub(crate) fn encoding(&self) -> Encoding {
        self.draft.header.encoding
    }

    pub(crate) fn set_encoding(&mut self, encoding: Encoding) {
        let draft = &mut *self.draft;
        if std::mem::replace(&mut draft.header.encoding, encoding) != encoding
            && draft.head.change == Change::None
        {
            draft.head.change = Change::Edited;
        }
    }

    /// Returns a note: a section with a few bytes whose meaning the type defines.
    pub(crate) fn note(&self, section: usize) -> &[u8] {
        self.draft.bytes(Place::Section(section))
    }

    /// Replaces a note. If its length stays, only the changed bytes are logged.
    pub(crate) fn set_note(&mut self, section: usize, bytes: &[u8]) {
        let len = self.note(section).len();
        self.splice_note(section, 0..len, bytes);
    }

    /// Replaces a part of a note.
    pub(crate) fn splice_note(&mut self, section: usize, range: Range<usize>, bytes: &[u8]) {
        self.draft.splice(Place::Section(section), range, bytes);
    }

    /// Overwrites bytes of a value that a table has [located](table::Table::place_of_value).
    #[inline]
    pub(crate) fn overwrite(&mut self, place: Place, start: usize, bytes: &[u8]) {
        self.draft.overwrite(place, start, bytes);
    }

    /// Sends an event after the commit. The key then counts as modified, even if no byte differs.
    pub(crate) fn notify(&mut self, event: Event) {
        self.draft.add_event(event, Subkeys::new());
    }

    /// Like [`notify`](Self::notify), for an event that concerns some fields.
    pub(crate) fn notify_about(&mut self, event: Event, fields: Subkeys) {
        self.draft.add_event(event, fields);
    }

    pub(crate) fn random(&self) -> u64 {
        self.db.store.env().random.next_u64()
    }

    /// Returns a random number below `bound`.
    pub(crate) fn random_below(&self, bound: usize) -> usize {
        ((u128::from(self.random()) * bound as u128) >> 64) as usize
    }

    /// Lets other tasks run, if a command has worked on many elements. A command of a few elements
    /// never pauses, because it would keep the key's other writers waiting.
    #[inline]
    pub(crate) async fn pace(&self, elements_done: usize) {
        if elements_done % PACE == PACE - 1 {
            pace::note_work(PACE);
            self.db.store.pause().await;
        }
    }
}

/// Elements or pages between two pauses.
const PACE: usize = 64;
