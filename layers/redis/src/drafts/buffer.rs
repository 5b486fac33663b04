//! [`Buffer`]: the copy of a head or a page, with the splices that lead to it from the stored value.

use std::ops::Range;

use ferrokit_engine::{Edit, Splice, Splices};

/// The buffer of a longer page is not used again.
pub(super) const KEPT_PAGE_BYTES_MAX: usize = 8 << 10;
/// Equal bytes between two changes are written along, up to what another splice would cost.
const GAP_BYTES_MAX: usize = 3;
/// A shorter range is logged whole if its length changes.
const COMPARED_BYTES_MIN: usize = 128;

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
    /// The offsets of the links of an inner node, for a bisection. Empty until they are needed.
    pub(crate) starts: Vec<u16>,
    /// What the searches since the last splice have left.
    pub(crate) trace: Trace,
}

/// What a search can leave to the next one in the same bytes.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Trace {
    /// The section that was searched, if the buffer is a head.
    pub(crate) section: u8,
    pub(crate) is_searched: bool,
    /// The offset of the element of a table that was found last, or 0.
    pub(crate) found_at: u32,
    /// It outlasts the splices behind it.
    pub(crate) finger: Finger,
}

/// An element of a leaf, from which the search for a later key can begin.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Finger {
    pub(crate) offset: u16,
    pub(crate) index: u16,
}

impl Buffer {
    #[inline]
    pub(crate) fn reset(&mut self, bytes: &[u8], change: Change) {
        self.forget_searches();
        self.bytes.clear();
        self.bytes.extend_from_slice(bytes);
        self.edit.clear();
        self.change = change;
    }

    #[inline]
    pub(crate) fn forget_searches(&mut self) {
        self.starts.clear();
        self.trace = Trace::default();
    }

    /// The memory of the bytes, the edit and the offsets.
    pub(super) fn capacity(&self) -> usize {
        self.bytes.capacity() + self.edit.capacity() + self.starts.capacity() * size_of::<u16>()
    }

    /// The edit that leads from the stored value to the bytes, if it is shorter than they are.
    pub(crate) fn splices(&self) -> Option<Splices<'_>> {
        let splices = self.edit.splices();
        let is_edit = matches!(self.change, Change::None | Change::Edited);
        (is_edit && splices.as_bytes().len() < self.bytes.len()).then_some(splices)
    }

    /// The length of the stored value, if the bytes follow from it by their [splices](Self::splices).
    #[inline]
    pub(super) fn len_before_splices(&self) -> usize {
        let splices = self.edit.splices().iter();
        let grown_by = |splice: Splice<'_>| splice.inserted.len().wrapping_sub(splice.removed);
        splices.map(grown_by).fold(self.bytes.len(), usize::wrapping_sub)
    }

    /// Replaces a range. Only the bytes that differ enter the edit, if the length stays or a long
    /// range grows or shrinks in one place.
    pub(crate) fn splice(&mut self, range: Range<usize>, inserted: &[u8]) {
        let finger = self.trace.finger;
        self.forget_searches();
        if usize::from(finger.offset) <= range.start {
            self.trace.finger = finger;
        }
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

    /// Like a splice of the same length, for bytes whose change moves no element.
    pub(super) fn overwrite(&mut self, offset: usize, new: &[u8]) {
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

    /// Like [`overwrite`](Self::overwrite), but all bytes enter the edit.
    #[inline]
    pub(super) fn write(&mut self, offset: usize, new: &[u8]) {
        self.record(offset..offset + new.len(), new);
        match *new {
            [only] => self.bytes[offset] = only,
            _ => self.bytes[offset..][..new.len()].copy_from_slice(new),
        }
    }

    #[inline]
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finger_outlasts_only_the_splices_that_leave_the_bytes_before_it() {
        for (spliced, offset_after) in [(40..40, 40), (40..50, 40), (90..100, 40), (39..39, 0)] {
            let mut page = Buffer::default();
            page.reset(&[0; 100], Change::None);
            page.trace.finger = Finger { offset: 40, index: 4 };
            page.splice(spliced, b"new");
            assert_eq!(page.trace.finger.offset, offset_after);
            assert_eq!(page.len_before_splices(), 100);
        }
    }
}
