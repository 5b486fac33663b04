//! [`Draft`]: the head and the pages that a command has read, with its changes to them.

use std::cell::Cell;
use std::collections::HashMap;
use std::ops::Range;

use ferrokit_engine::{Edit, EditBatch, Splices};

use super::growth::Size;
use super::header::Header;
use super::pages::PageNumber;
use crate::events::Event;

/// Up to this many pages are searched one by one, and keep their buffers for the next command.
const PAGES_KEPT: usize = 16;
/// A draft that has held a larger value is not used again.
const KEPT_BYTES_MAX: usize = 64 << 10;
/// Equal bytes between two changes are written along, up to what another splice would cost.
const GAP_BYTES_MAX: usize = 3;

thread_local! {
    static SPARE: Cell<Option<Box<Draft>>> = const { Cell::new(None) };
}

/// How a buffer differs from what is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Change {
    #[default]
    None,
    Edited,
    Replaced,
    Removed,
}

/// The copy of a stored value.
#[derive(Debug, Default)]
pub(super) struct Buffer {
    pub(super) bytes: Vec<u8>,
    pub(super) change: Change,
    edit: Edit,
}

impl Buffer {
    pub(super) fn reset(&mut self, bytes: &[u8], change: Change) {
        self.bytes.clear();
        self.bytes.extend_from_slice(bytes);
        self.edit.clear();
        self.change = change;
    }

    /// The edit that leads from the stored value to the bytes, if it is worth writing.
    pub(super) fn splices(&self) -> Option<Splices<'_>> {
        let splices = self.edit.splices();
        let is_edit = matches!(self.change, Change::None | Change::Edited);
        (is_edit && splices.are_worth_logging(self.bytes.len())).then_some(splices)
    }

    /// Replaces a range. Only the bytes that differ enter the edit, if the length stays.
    pub(super) fn splice(&mut self, range: Range<usize>, inserted: &[u8]) {
        if range.len() == inserted.len() {
            return self.overwrite(range.start, inserted);
        }
        self.record(range.clone(), inserted);
        let len = self.bytes.len();
        let end = range.start + inserted.len();
        let new_len = len - range.len() + inserted.len();
        self.bytes.resize(len.max(new_len), 0);
        self.bytes.copy_within(range.end..len, end);
        self.bytes[range.start..end].copy_from_slice(inserted);
        self.bytes.truncate(new_len);
    }

    fn overwrite(&mut self, offset: usize, new: &[u8]) {
        if self.bytes[offset..][..new.len()] == *new {
            return;
        }
        let mut end = 0;
        loop {
            let old = &self.bytes[offset..][..new.len()];
            let differs = |index: &usize| old[*index] != new[*index];
            let Some(start) = (end..new.len()).find(differs) else { break };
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

/// Where a draft has the elements of a node or a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    /// In a section of the head.
    Section(usize),
    /// In the page with this index.
    Page(usize),
}

/// The state of a collection within one command.
#[derive(Debug, Default)]
pub(super) struct Draft {
    pub(super) header: Header,
    /// The head still begins with its old header, of this length.
    pub(super) header_len: usize,
    pub(super) head: Buffer,
    /// The size of the collection when it was opened.
    pub(super) size_before: Size,
    /// The number of each page. `buffers` may have more entries, which are spare.
    numbers: Vec<PageNumber>,
    pub(super) buffers: Vec<Buffer>,
    /// The indexes of the pages beyond [`PAGES_KEPT`].
    indexes: HashMap<PageNumber, usize>,
    pub(super) events: Vec<Event>,
    /// A buffer for the commit.
    pub(super) batch: EditBatch,
}

impl Draft {
    /// Returns a draft without pages, usually with the buffers of an earlier one.
    #[inline]
    pub(super) fn take() -> Box<Self> {
        SPARE.try_with(Cell::take).ok().flatten().unwrap_or_default()
    }

    /// Keeps the buffers for the thread's next command.
    pub(super) fn give_back(mut self: Box<Self>) {
        let is_small = |buffer: &Buffer| buffer.bytes.capacity() <= KEPT_BYTES_MAX;
        if self.buffers.len() <= 2 * PAGES_KEPT
            && is_small(&self.head)
            && self.buffers.iter().all(is_small)
        {
            self.numbers.clear();
            self.indexes.clear();
            self.events.clear();
            // While the thread ends, the draft is just dropped.
            let _ = SPARE.try_with(|spare| spare.set(Some(self)));
        }
    }

    #[inline]
    pub(super) fn bytes(&self, place: Place) -> &[u8] {
        match place {
            Place::Section(index) => {
                &self.head.bytes[self.start_of(index)..][..self.header.sections[index].len]
            }
            Place::Page(index) => &self.buffers[index].bytes,
        }
    }

    pub(super) fn splice(&mut self, place: Place, range: Range<usize>, inserted: &[u8]) {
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

    pub(super) fn append(&mut self, place: Place, inserted: &[u8]) {
        let len = self.bytes(place).len();
        self.splice(place, len..len, inserted);
    }

    /// Removes and returns the bytes from an offset on.
    pub(super) fn split_off(&mut self, place: Place, start: usize) -> Vec<u8> {
        let rest = self.bytes(place)[start..].to_vec();
        self.splice(place, start..start + rest.len(), &[]);
        rest
    }

    /// The offset of a section's content in the head.
    #[inline]
    pub(super) fn start_of(&self, section: usize) -> usize {
        self.header.sections[..section].iter().fold(self.header_len, |start, it| start + it.len)
    }

    #[inline]
    pub(super) fn index_of(&self, number: PageNumber) -> Option<usize> {
        let index = self.numbers.iter().take(PAGES_KEPT).position(|it| *it == number);
        index.or_else(|| self.indexes.get(&number).copied())
    }

    /// Gives a page its bytes.
    pub(super) fn set_page(&mut self, number: PageNumber, bytes: &[u8], change: Change) -> Place {
        let index = self.index_of(number).unwrap_or(self.numbers.len());
        if index == self.numbers.len() {
            self.numbers.push(number);
            if index >= PAGES_KEPT {
                self.indexes.insert(number, index);
            }
        }
        if index == self.buffers.len() {
            self.buffers.push(Buffer::default());
        }
        self.buffers[index].reset(bytes, change);
        Place::Page(index)
    }

    /// Drops pages that were only read, if there are many. Earlier [places](Place) become invalid.
    #[inline]
    pub(super) fn trim(&mut self) {
        if self.numbers.len() >= PAGES_KEPT {
            let is_changed = |index: &usize| self.buffers[*index].change != Change::None;
            let kept = (0..self.numbers.len()).rfind(is_changed).map_or(0, |last| last + 1);
            for number in self.numbers.drain(kept..) {
                if !self.indexes.is_empty() {
                    self.indexes.remove(&number);
                }
            }
        }
    }

    /// The number of pages, changed or only read.
    #[inline]
    pub(super) fn page_count(&self) -> usize {
        self.numbers.len()
    }

    /// The memory of the pages, with an allowance for each one's edit and index.
    pub(super) fn held_bytes(&self) -> usize {
        let pages = &self.buffers[..self.numbers.len()];
        pages.iter().map(|page| page.bytes.capacity() + 2 * size_of::<Buffer>()).sum()
    }

    /// Drops all pages with their changes. Earlier [places](Place) become invalid.
    pub(super) fn drop_pages(&mut self) {
        self.numbers.clear();
        self.indexes.clear();
        self.buffers.clear();
    }

    pub(super) fn is_changed(&self) -> bool {
        self.head.change != Change::None || self.changed_pages().next().is_some()
    }

    /// The changed pages. New ones are in ascending order.
    pub(super) fn changed_pages(&self) -> impl Iterator<Item = (PageNumber, &Buffer)> + Clone {
        self.numbers.iter().copied().zip(&self.buffers).filter(|(_, it)| it.change != Change::None)
    }
}
