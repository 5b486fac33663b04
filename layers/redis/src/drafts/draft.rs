//! [`Draft`]: the head and the pages that a command has read, with its changes to them.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::HashMap;
use std::hash::BuildHasherDefault;
use std::mem::take;
use std::ops::{Deref, DerefMut, Range};
use std::sync::Arc;

use ferrokit_engine::{Edit, EditBatch, Splices};
use ferrokit_work::{Purpose, Reservation};

use super::Description;
use super::resident::{self, ResidentPages};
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
/// The buffer of a longer page is not used again.
const KEPT_PAGE_BYTES_MAX: usize = 8 << 10;
/// Equal bytes between two changes are written along, up to what another splice would cost.
const GAP_BYTES_MAX: usize = 3;
/// A shorter range is logged whole if its length changes.
const COMPARED_BYTES_MIN: usize = 128;
/// The reservation is renewed after so many copied bytes, or after a 32nd of it.
const UNRESERVED_BYTES: usize = 256 << 10;
/// A changed page is also in the commit's batch, and in the engine's log.
const COPIES_OF_CHANGES: usize = 2;
/// An element or a page of this length takes a way on which it is copied less often.
pub(crate) const UNCOPIED_BYTES_MIN: usize = 64 << 10;

thread_local! {
    static SPARE: Cell<Option<Box<Draft>>> = const { Cell::new(None) };
}

/// How a buffer differs from what is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Change {
    #[default]
    None,
    Edited,
    Replaced,
    Removed,
}

/// The copy of a stored value.
#[derive(Debug, Default)]
pub(crate) struct Buffer {
    pub(crate) bytes: Vec<u8>,
    pub(crate) change: Change,
    edit: Edit,
}

impl Buffer {
    pub(crate) fn reset(&mut self, bytes: &[u8], change: Change) {
        self.bytes.clear();
        self.bytes.extend_from_slice(bytes);
        self.edit.clear();
        self.change = change;
    }

    /// The edit that leads from the stored value to the bytes, if it is shorter than they are.
    pub(crate) fn splices(&self) -> Option<Splices<'_>> {
        let splices = self.edit.splices();
        let is_edit = matches!(self.change, Change::None | Change::Edited);
        (is_edit && splices.as_bytes().len() < self.bytes.len()).then_some(splices)
    }

    /// Replaces a range. Only the bytes that differ enter the edit, if the length stays or a long
    /// range grows or shrinks in one place.
    pub(crate) fn splice(&mut self, range: Range<usize>, inserted: &[u8]) {
        if range.len() == inserted.len() {
            return self.overwrite(range.start, inserted);
        }
        let shorter = range.len().min(inserted.len());
        if shorter < COMPARED_BYTES_MIN || self.change == Change::Replaced {
            return self.resize(range, inserted);
        }
        let kept = common_suffix_len(&self.bytes[range.clone()], inserted);
        let (front, gained) = inserted[..inserted.len() - kept].split_at(shorter - kept);
        self.overwrite(range.start, front);
        self.resize(range.start + front.len()..range.end - kept, gained);
    }

    fn resize(&mut self, range: Range<usize>, inserted: &[u8]) {
        self.record(range.clone(), inserted);
        let len = self.bytes.len();
        let end = range.start + inserted.len();
        let new_len = len - range.len() + inserted.len();
        if new_len > self.bytes.capacity() && new_len <= KEPT_PAGE_BYTES_MAX {
            // Doubling any other capacity could make the buffer too long to be used again.
            self.bytes.reserve_exact(new_len.next_power_of_two() - len);
        }
        if range.start == len {
            return self.bytes.extend_from_slice(inserted);
        }
        if new_len > len {
            // Any bytes make room.
            self.bytes.extend_from_slice(&inserted[range.len()..]);
        }
        self.bytes.copy_within(range.end..len, end);
        self.bytes[range.start..end].copy_from_slice(inserted);
        self.bytes.truncate(new_len);
    }

    fn overwrite(&mut self, offset: usize, new: &[u8]) {
        let mut end = 0;
        while self.change != Change::Replaced {
            let old = &self.bytes[offset..][..new.len()];
            let differs = |index: &usize| old[*index] != new[*index];
            let Some(equal) = first_difference(&old[end..], &new[end..]) else { break };
            let start = end + equal;
            end = start + 1;
            while let Some(last) = (end..new.len().min(end + GAP_BYTES_MAX + 1)).rfind(differs) {
                end = last + 1;
            }
            self.record(offset + start..offset + end, &new[start..end]);
        }
        self.bytes[offset..][..new.len()].copy_from_slice(new);
    }

    fn record(&mut self, range: Range<usize>, inserted: &[u8]) {
        if self.change != Change::Replaced {
            self.edit.splice(range.start, range.len(), inserted);
            let is_short = self.edit.splices().as_bytes().len() < self.bytes.len() + inserted.len();
            self.change = if is_short { Change::Edited } else { Change::Replaced };
        }
    }
}

/// Returns the number of equal bytes at the ends of two slices.
fn common_suffix_len(old: &[u8], new: &[u8]) -> usize {
    let words = old.as_rchunks::<8>().1.iter().rev().zip(new.as_rchunks::<8>().1.iter().rev());
    let equal = 8 * words.take_while(|(old, new)| old == new).count();
    let bytes = old.iter().rev().zip(new.iter().rev()).skip(equal);
    equal + bytes.take_while(|(old, new)| old == new).count()
}

/// Returns the index of the first byte in which two slices of one length differ.
#[inline]
fn first_difference(old: &[u8], new: &[u8]) -> Option<usize> {
    let words = old.as_chunks::<8>().0.iter().zip(new.as_chunks::<8>().0);
    let equal = 8 * words.take_while(|(old, new)| old == new).count();
    (equal..old.len()).find(|index| old[*index] != new[*index])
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
    /// The indexes of the pages beyond [`SEARCHED_PAGES`].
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
    /// The pages that earlier writes have left. The draft has none of them.
    pub(crate) resident: Option<Box<ResidentPages>>,
    /// A buffer for the commit.
    pub(crate) batch: EditBatch,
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
        let index = self.numbers.iter().take(SEARCHED_PAGES).position(|it| *it == number);
        index.or_else(|| self.indexes.get(&number).copied())
    }

    /// Gives a page its bytes.
    pub(crate) fn set_page(&mut self, number: PageNumber, bytes: &[u8], change: Change) -> Place {
        let index = self.index_of(number).unwrap_or_else(|| {
            self.resident.iter_mut().for_each(|resident| drop(resident.take(number)));
            self.add_page(number)
        });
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
        let bytes = self.held_bytes() + COPIES_OF_CHANGES * changed;
        self.memory.shrink_to(bytes);
        _ = self.memory.cover(Purpose::Values, bytes);
    }

    /// Moves a page into the draft, if it is resident.
    #[inline]
    pub(crate) fn take_resident(&mut self, number: PageNumber) -> Option<Place> {
        let resident = self.resident.as_mut().filter(|it| it.id == self.header.id)?;
        let bytes = resident.take(number)?;
        resident::load(&bytes);
        let index = self.add_page(number);
        self.copied_bytes += bytes.len();
        let buffer = &mut self.buffers[index];
        buffer.reset(&[], Change::None);
        buffer.bytes = bytes;
        Some(Place::Page(index))
    }

    /// Returns the index of a buffer for a page that the draft does not have.
    #[inline]
    fn add_page(&mut self, number: PageNumber) -> usize {
        let index = self.numbers.len();
        self.numbers.push(number);
        self.used_buffers = self.used_buffers.max(self.numbers.len());
        if index >= SEARCHED_PAGES {
            self.indexes.insert(number, index);
        }
        if index == self.buffers.len() {
            self.buffers.push(Buffer::default());
        }
        index
    }

    /// Moves the pages that are as stored to the resident ones, and returns those. `is_written` says
    /// whether the engine has the changes. The draft is left without pages.
    pub(crate) fn leave_resident(&mut self, is_written: bool) -> Option<Box<ResidentPages>> {
        let mut resident = self.resident.take().filter(|it| it.id == self.header.id)?;
        for (number, page) in self.numbers.drain(..).zip(&mut self.buffers) {
            if page.change == Change::None || is_written && page.change != Change::Removed {
                resident.offer(number, &mut page.bytes);
            }
        }
        self.indexes.clear();
        Some(resident)
    }

    /// Drops pages that were only read, if there are many. Earlier [places](Place) become invalid.
    #[inline]
    pub(crate) fn trim(&mut self) {
        let Some(start) = self.numbers.len().checked_sub(READ_PAGES_MAX) else { return };
        // Resident pages cost no copy, and must return to their budget.
        if self.resident.is_none()
            && self.numbers.len() <= SMALL_COLLECTION_PAGES
            && self.is_of_small_collection()
        {
            return;
        }
        let is_changed = |index: &usize| self.buffers[*index].change != Change::None;
        if (start..self.numbers.len()).rfind(is_changed).is_none() {
            let kept = (0..start).rfind(is_changed).map_or(0, |last| last + 1);
            for (number, page) in self.numbers.drain(kept..).zip(&mut self.buffers[kept..]) {
                self.indexes.remove(&number);
                if let Some(resident) = self.resident.as_mut().filter(|it| it.id == self.header.id)
                {
                    resident.offer(number, &mut page.bytes);
                }
            }
            // Spare buffers are in no reservation, and pages that were written ahead leave many.
            self.buffers.truncate(kept + KEPT_BUFFERS_MAX);
            // A long command pauses, and others must not take the same part of the budget.
            self.resident.iter_mut().for_each(|resident| resident.count());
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
        let bytes_of = |page: &Buffer| page.bytes.capacity() + page.edit.capacity();
        pages.iter().map(|page| bytes_of(page) + 2 * size_of::<Buffer>()).sum()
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
            // The draft has none of the resident pages, so they stay valid.
            let resident = self.resident.take();
            self.drop_pages();
            self.resident = resident;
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
