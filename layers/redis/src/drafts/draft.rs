//! [`Draft`]: the head and the pages that a command has read, with its changes to them.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::HashMap;
use std::hash::BuildHasherDefault;
use std::mem::take;
use std::ops::{Deref, DerefMut, Range};
use std::sync::Arc;

use ferrokit_engine::{CommitTicket, EditBatch};
use ferrokit_work::{Purpose, Reservation};

use super::Description;
use super::buffer::{Buffer, Change, Finger, KEPT_PAGE_BYTES_MAX, Trace};
use super::resident::Residency;
use super::size::Size;
use crate::concurrency::key_name::NameHasher;
use crate::layout::header::Header;
use crate::layout::pages::PageNumber;
use crate::listeners::events::{Event, Subkeys};

/// Up to this many pages are searched one by one.
const SEARCHED_PAGES: usize = 8;
/// Pages that were only read are dropped when they are so many.
const READ_PAGES_MAX: usize = 16;
/// Those of a collection up to this size stay, because a command of many elements would read each often.
const SMALL_COLLECTION_BYTES: usize = 64 << 10;
const SMALL_COLLECTION_PAGES: usize = 256;
/// A draft with more buffers, or with a larger head, is not used again.
const KEPT_BUFFERS_MAX: usize = 320;
const KEPT_HEAD_BYTES_MAX: usize = 64 << 10;
/// The reservation is renewed after so many copied bytes, or after a 32nd of it.
const UNRESERVED_BYTES: usize = 256 << 10;
/// A changed page is also in the commit's batch, and in the engine's log.
const COPIES_OF_CHANGES: usize = 2;
/// An element or a page of this length takes a way on which it is copied less often.
pub(crate) const UNCOPIED_BYTES_MIN: usize = 64 << 10;

thread_local! {
    static SPARE: Cell<Option<Box<Draft>>> = const { Cell::new(None) };
}

/// Where a draft has the elements of a node or a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    /// In a section of the head.
    Section(usize),
    /// In the page with this index.
    Page(usize),
}

/// The bytes of a new page, while a batch shares them.
pub(crate) struct LentPage {
    pub(crate) number: PageNumber,
    pub(crate) bytes: Arc<Vec<u8>>,
}

/// The state of a collection between its opening and its commit.
#[derive(Debug, Default)]
pub(crate) struct Draft {
    pub(crate) header: Header,
    /// The head still begins with its old header, of this length.
    pub(crate) header_len: usize,
    pub(crate) head: Buffer,
    /// The size of the collection when it was opened.
    pub(crate) size_before: Size,
    /// The number of each page. `buffers` may have more entries, which are spare.
    numbers: Vec<PageNumber>,
    pub(crate) buffers: Vec<Buffer>,
    /// The most buffers that were in use.
    used_buffers: usize,
    /// The indexes of the pages, if there are more than [`SEARCHED_PAGES`].
    indexes: HashMap<PageNumber, usize, BuildHasherDefault<NameHasher>>,
    pub(crate) events: Vec<(Event, Subkeys)>,
    pub(crate) description: Description,
    /// The nodes that were allocated.
    pub(crate) allocations: usize,
    /// Whether an element was added, whatever else was removed.
    pub(crate) has_added: bool,
    revision: u64,
    /// The bytes that were put into pages and sections.
    copied_bytes: usize,
    memory: Reservation,
    /// The value of `copied_bytes` when `memory` was renewed.
    reserved_at: usize,
    /// The pages that earlier writes have left.
    pub(crate) resident: Option<Residency>,
    /// Buffers for the commit: its batch, and the edits that it writes behind.
    pub(crate) batch: EditBatch,
    pub(crate) behind: EditBatch,
}

impl Draft {
    /// Returns a draft without pages, usually with the buffers of an earlier one.
    #[inline]
    pub(crate) fn take() -> Box<Self> {
        SPARE.try_with(Cell::take).ok().flatten().unwrap_or_default()
    }

    /// Keeps the buffers for the thread's next command.
    pub(super) fn give_back(mut self: Box<Self>) {
        if self.buffers.len() > KEPT_BUFFERS_MAX || self.head.bytes.capacity() > KEPT_HEAD_BYTES_MAX
        {
            return;
        }
        for buffer in self.buffers.iter_mut().take(self.used_buffers) {
            if buffer.bytes.capacity() > KEPT_PAGE_BYTES_MAX {
                *buffer = Buffer::default();
            }
        }
        self.used_buffers = 0;
        self.resident = None;
        self.numbers.clear();
        self.indexes.clear();
        self.events.clear();
        self.description.give_up();
        self.allocations = 0;
        self.has_added = false;
        self.copied_bytes = 0;
        self.memory.release();
        self.reserved_at = 0;
        // While the thread ends, the draft is just dropped.
        let _ = SPARE.try_with(|spare| spare.set(Some(self)));
    }

    /// Counts the changes of the contents, and the events.
    #[inline]
    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    /// Like [`revision`](Self::revision), without the events.
    #[inline]
    pub(crate) fn changes(&self) -> u64 {
        self.revision - self.events.len() as u64
    }

    /// At least the bytes of the head and the pages, without a look at each.
    #[inline]
    pub(crate) fn used_bytes(&self) -> usize {
        self.head.bytes.len() + self.copied_bytes
    }

    #[inline]
    pub(crate) fn add_event(&mut self, event: Event, fields: Subkeys) {
        self.revision += 1;
        self.events.push((event, fields));
    }

    #[inline]
    pub(crate) fn bytes(&self, place: Place) -> &[u8] {
        match place {
            Place::Section(index) => {
                &self.head.bytes[self.start_of(index)..][..self.header.sections[index].len]
            }
            Place::Page(index) => &self.buffers[index].bytes,
        }
    }

    /// Whether this is a page that the commit writes whole.
    #[inline]
    pub(crate) fn is_replaced(&self, place: Place) -> bool {
        matches!(place, Place::Page(index) if self.buffers[index].change == Change::Replaced)
    }

    pub(crate) fn splice(&mut self, place: Place, range: Range<usize>, inserted: &[u8]) {
        self.revision += 1;
        self.copied_bytes += inserted.len();
        match place {
            Place::Section(index) => {
                let start = self.start_of(index);
                let len = &mut self.header.sections[index].len;
                *len = *len - range.len() + inserted.len();
                self.head.splice(start + range.start..start + range.end, inserted);
            }
            Place::Page(index) => self.buffers[index].splice(range, inserted),
        }
    }

    /// Like a splice of the same length, within the value of an element.
    pub(crate) fn overwrite(&mut self, place: Place, start: usize, bytes: &[u8]) {
        self.revision += 1;
        match place {
            Place::Section(index) => self.head.overwrite(self.start_of(index) + start, bytes),
            Place::Page(index) => self.buffers[index].overwrite(start, bytes),
        }
    }

    /// Returns the bytes of a place, and what earlier searches of them have left.
    #[inline]
    pub(crate) fn searched(&mut self, place: Place) -> (&[u8], &mut Vec<u16>, &mut Trace) {
        match place {
            Place::Section(index) => {
                let start = self.start_of(index);
                let head = &mut self.head;
                if usize::from(head.trace.section) != index {
                    head.forget_searches();
                    head.trace.section = index as u8;
                }
                let bytes = &head.bytes[start..][..self.header.sections[index].len];
                (bytes, &mut head.starts, &mut head.trace)
            }
            Place::Page(index) => {
                let Buffer { bytes, starts, trace, .. } = &mut self.buffers[index];
                (bytes, starts, trace)
            }
        }
    }

    /// Returns the bytes of a leaf, and its finger if it is a page.
    #[inline]
    pub(crate) fn leaf(&mut self, place: Place) -> (&[u8], Option<&mut Finger>) {
        match place {
            Place::Section(_) => (self.bytes(place), None),
            Place::Page(index) => {
                let Buffer { bytes, trace, .. } = &mut self.buffers[index];
                (bytes, Some(&mut trace.finger))
            }
        }
    }

    /// Like [`overwrite`](Self::overwrite), for a few bytes that are known to differ.
    #[inline]
    pub(crate) fn write(&mut self, place: Place, start: usize, bytes: &[u8]) {
        self.revision += 1;
        match place {
            Place::Section(index) => self.head.write(self.start_of(index) + start, bytes),
            Place::Page(index) => self.buffers[index].write(start, bytes),
        }
    }

    pub(crate) fn append(&mut self, place: Place, inserted: &[u8]) {
        let len = self.bytes(place).len();
        self.splice(place, len..len, inserted);
    }

    /// Removes and returns the bytes from an offset on.
    pub(crate) fn split_off(&mut self, place: Place, start: usize) -> Vec<u8> {
        let rest = self.bytes(place)[start..].to_vec();
        self.splice(place, start..start + rest.len(), &[]);
        rest
    }

    /// The offset of a section's content in the head.
    #[inline]
    pub(crate) fn start_of(&self, section: usize) -> usize {
        self.header.sections[..section].iter().fold(self.header_len, |start, it| start + it.len)
    }

    #[inline]
    pub(crate) fn index_of(&self, number: PageNumber) -> Option<usize> {
        match self.numbers.len() {
            ..=SEARCHED_PAGES => self.numbers.iter().position(|it| *it == number),
            _ => self.indexes.get(&number).copied(),
        }
    }

    /// Gives a page its bytes.
    pub(crate) fn set_page(&mut self, number: PageNumber, bytes: &[u8], change: Change) -> Place {
        let index = self.index_of(number).unwrap_or_else(|| self.add_page(number));
        self.revision += u64::from(change != Change::None);
        self.copied_bytes += bytes.len();
        self.buffers[index].reset(bytes, change);
        self.reserve_if_grown();
        Place::Page(index)
    }

    /// Replaces a page. Owned bytes are not copied.
    pub(crate) fn move_into_page(&mut self, number: PageNumber, bytes: Cow<'_, [u8]>) {
        let Cow::Owned(owned) = bytes else {
            self.set_page(number, &bytes, Change::Replaced);
            return;
        };
        if let Place::Page(index) = self.set_page(number, &[], Change::Replaced) {
            self.copied_bytes += owned.len();
            self.buffers[index].bytes = owned;
            self.reserve_if_grown();
        }
    }

    #[inline]
    fn reserve_if_grown(&mut self) {
        if self.copied_bytes - self.reserved_at > UNRESERVED_BYTES.max(self.memory.bytes() / 32) {
            self.reserve();
        }
    }

    /// Pages that were read first and changed afterwards have yet to reserve the copies of their commit.
    #[inline]
    pub(crate) fn reserve_for_commit(&mut self) {
        if self.copied_bytes > UNRESERVED_BYTES / (1 + COPIES_OF_CHANGES) {
            self.reserve();
        }
    }

    /// Without memory, the command ends at its next pause or at its commit.
    #[cold]
    fn reserve(&mut self) {
        self.reserved_at = self.copied_bytes;
        let changed: usize = self.changed_pages().map(|(_, page)| page.bytes.len()).sum();
        let directory = self.numbers.capacity() * size_of::<PageNumber>()
            + self.indexes.capacity() * size_of::<(PageNumber, usize)>();
        let bytes = self.held_bytes() + directory + COPIES_OF_CHANGES * changed;
        self.memory.shrink_to(bytes);
        _ = self.memory.cover(Purpose::Values, bytes);
    }

    /// The resident pages, unless the collection has got another id since it was opened.
    #[inline]
    pub(crate) fn residency(&self) -> Option<&Residency> {
        self.resident.as_ref().filter(|it| it.id == self.header.id)
    }

    /// Copies a page that the draft does not have, if it is resident.
    #[inline]
    pub(crate) fn copy_resident(&mut self, number: PageNumber) -> Option<Place> {
        let resident = self.resident.as_ref().filter(|it| it.id == self.header.id)?;
        let index = self.numbers.len();
        if index == self.buffers.len() {
            self.buffers.push(Buffer::default());
        }
        self.used_buffers = self.used_buffers.max(index + 1);
        if !resident.copy_page(number, &mut self.buffers[index]) {
            return None;
        }
        self.add_page(number);
        self.copied_bytes += self.buffers[index].bytes.len();
        self.reserve_if_grown();
        Some(Place::Page(index))
    }

    /// Leaves a page that was just read from the engine to later writes.
    #[inline]
    pub(crate) fn offer_resident(&self, place: Place, ticket: CommitTicket) {
        if let (Some(resident), Place::Page(index)) = (self.residency(), place) {
            resident.offer(self.numbers[index], &self.buffers[index], ticket);
        }
    }

    /// Returns the index of a buffer for a page that the draft does not have.
    #[inline]
    fn add_page(&mut self, number: PageNumber) -> usize {
        let index = self.numbers.len();
        self.numbers.push(number);
        self.used_buffers = self.used_buffers.max(self.numbers.len());
        match index {
            ..SEARCHED_PAGES => {}
            SEARCHED_PAGES => self.indexes.extend(self.numbers.iter().copied().zip(0..)),
            _ => _ = self.indexes.insert(number, index),
        }
        if index == self.buffers.len() {
            self.buffers.push(Buffer::default());
        }
        index
    }

    /// Drops pages that were only read, if there are many. Earlier [places](Place) become invalid.
    #[inline]
    pub(crate) fn trim(&mut self) {
        let Some(start) = self.numbers.len().checked_sub(READ_PAGES_MAX) else { return };
        if self.numbers.len() <= SMALL_COLLECTION_PAGES && self.is_of_small_collection() {
            return;
        }
        let is_changed = |index: &usize| self.buffers[*index].change != Change::None;
        if (start..self.numbers.len()).rfind(is_changed).is_none() {
            let kept = (0..start).rfind(is_changed).map_or(0, |last| last + 1);
            if kept <= SEARCHED_PAGES {
                self.indexes.clear();
            } else {
                self.numbers[kept..].iter().for_each(|number| _ = self.indexes.remove(number));
            }
            self.numbers.truncate(kept);
            // Spare buffers are in no reservation, and pages that were written ahead leave many.
            self.buffers.truncate(kept + KEPT_BUFFERS_MAX);
        }
    }

    /// Whether each page is read from the engine only once.
    #[inline]
    pub(crate) fn is_of_small_collection(&self) -> bool {
        self.header.paged_bytes() <= SMALL_COLLECTION_BYTES
    }

    /// The number of pages, changed or only read.
    #[inline]
    pub(crate) fn page_count(&self) -> usize {
        self.numbers.len()
    }

    /// The memory of the pages and their edits, with an allowance for each one's index.
    pub(crate) fn held_bytes(&self) -> usize {
        let pages = &self.buffers[..self.numbers.len()];
        pages.iter().map(|page| page.capacity() + 2 * size_of::<Buffer>()).sum()
    }

    /// Drops all pages with their changes. Earlier [places](Place) become invalid.
    pub(crate) fn drop_pages(&mut self) {
        self.numbers.clear();
        self.indexes.clear();
        self.buffers.clear();
        self.resident = None;
        self.memory.release();
    }

    /// Moves the head and the pages to another draft, and leaves those of an empty collection.
    pub(crate) fn take_contents(&mut self) -> Box<Self> {
        let contents = Self {
            header: take(&mut self.header),
            header_len: take(&mut self.header_len),
            head: take(&mut self.head),
            numbers: take(&mut self.numbers),
            buffers: take(&mut self.buffers),
            used_buffers: take(&mut self.used_buffers),
            indexes: take(&mut self.indexes),
            memory: take(&mut self.memory),
            ..Self::default()
        };
        self.head.change = Change::Replaced;
        self.resident = None;
        self.revision += 1;
        Box::new(contents)
    }

    /// Takes out the long pages that are written whole. They count as unchanged until
    /// [`end_lending`](Self::end_lending).
    #[inline]
    pub(crate) fn lend_long_pages(&mut self) -> Vec<LentPage> {
        if self.copied_bytes < UNCOPIED_BYTES_MIN {
            return Vec::new();
        }
        (0..self.numbers.len()).filter_map(|index| self.lend_if_long(index)).collect()
    }

    /// The same for one page, whose index is below [`page_count`](Self::page_count).
    pub(crate) fn lend_if_long(&mut self, index: usize) -> Option<LentPage> {
        let page = &mut self.buffers[index];
        let is_long = page.change == Change::Replaced && page.bytes.len() >= UNCOPIED_BYTES_MIN;
        is_long.then(|| LentPage { number: self.numbers[index], bytes: Arc::new(take(page).bytes) })
    }

    /// Takes lent pages back, unless the engine has all changes now. Its log may then still hold
    /// them, so the draft [drops its pages](Self::drop_pages) instead of copying these.
    #[inline]
    pub(crate) fn end_lending(&mut self, pages: Vec<LentPage>, is_written: bool) {
        if is_written && !pages.is_empty() {
            self.drop_pages();
            return;
        }
        for LentPage { number, bytes } in pages {
            if let Some(index) = self.index_of(number) {
                self.buffers[index].bytes = Arc::unwrap_or_clone(bytes);
                self.buffers[index].change = Change::Replaced;
            }
        }
    }

    /// The page at an index below [`page_count`](Self::page_count).
    pub(crate) fn page_at(&self, index: usize) -> (PageNumber, &Buffer) {
        (self.numbers[index], &self.buffers[index])
    }

    pub(crate) fn is_changed(&self) -> bool {
        self.head.change != Change::None || self.changed_pages().next().is_some()
    }

    /// The changed pages. New ones are in ascending order.
    pub(crate) fn changed_pages(&self) -> impl Iterator<Item = (PageNumber, &Buffer)> + Clone {
        self.numbers.iter().copied().zip(&self.buffers).filter(|(_, it)| it.change != Change::None)
    }
}

/// A draft that goes back to its thread when it is dropped.
pub(crate) struct LentDraft(Option<Box<Draft>>);

impl LentDraft {
    #[inline]
    pub(crate) fn new(draft: Box<Draft>) -> Self {
        Self(Some(draft))
    }

    /// Takes the draft away. Only the drop may follow.
    #[inline]
    pub(crate) fn take(&mut self) -> Option<Box<Draft>> {
        self.0.take()
    }
}

impl Deref for LentDraft {
    type Target = Draft;

    #[inline]
    fn deref(&self) -> &Draft {
        self.0.as_deref().expect("the draft is taken only at the end")
    }
}

impl DerefMut for LentDraft {
    #[inline]
    fn deref_mut(&mut self) -> &mut Draft {
        self.0.as_deref_mut().expect("the draft is taken only at the end")
    }
}

impl Drop for LentDraft {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Draft::give_back);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::pages::PageKind;

    #[test]
    fn pages_that_are_dropped_give_their_memory_back() {
        let mut draft = Draft::default();
        for number in 0..5000 {
            draft.set_page(PageNumber(PageKind::Node, number), &[0; 100], Change::None);
        }
        draft.trim();
        assert_eq!(draft.page_count(), 0);
        assert!(draft.buffers.len() <= KEPT_BUFFERS_MAX);
    }
}
