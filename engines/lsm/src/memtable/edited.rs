//! [`EditedValues`]: the long values of a memtable that are edited in place.
//!
//! All versions that edits make of a value share one buffer. It holds the newest version, and an
//! undo list restores the older ones. So an edit costs what it changes, and a read of the newest
//! version resolves nothing.
//!
//! Each value has a read-write lock, which comes after the tree's write lock. A reader holds it
//! while it visits the newest version, so an edit of that value waits for the visitor.

#![expect(clippy::indexing_slicing, reason = "the ranges come from this module, not from a file")]

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use ferrokit_engine::{Span, Splice, Splices};
use smallvec::SmallVec;

use crate::memory::budget::{Budget, Charge, Use};

/// A shorter value is copied for each version: that costs about as much, and needs no lock.
pub(super) const EDITED_BYTES_MIN: usize = 512;

/// What a node holds in place of an edited value: the value's index, and this version's length.
pub(super) type Handle = [[u8; 4]; 2];

pub(crate) struct EditedValues {
    values: RwLock<Vec<Arc<RwLock<EditedValue>>>>,
    value_bytes: AtomicUsize,
    longest_bytes: AtomicUsize,
    undo_bytes: AtomicUsize,
    budget: Arc<Budget>,
}

struct EditedValue {
    newest: Vec<u8>,
    /// Oldest first.
    undos: Vec<Undo>,
    /// The greatest length that the value has had. The buffer does not shrink.
    len_max: usize,
    undo_bytes: usize,
    charge: Charge,
}

/// Takes back one splice of the version `sequence`: `removed` was where `written` is.
#[derive(Clone)]
struct Undo {
    sequence: u64,
    written: Range<usize>,
    removed: SmallVec<[u8; 16]>,
}

impl EditedValues {
    pub(super) fn new(budget: &Arc<Budget>) -> Self {
        Self {
            values: RwLock::default(),
            value_bytes: AtomicUsize::new(0),
            longest_bytes: AtomicUsize::new(0),
            undo_bytes: AtomicUsize::new(0),
            budget: Arc::clone(budget),
        }
    }

    pub(super) fn value_bytes(&self) -> usize {
        self.value_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn longest_bytes(&self) -> usize {
        self.longest_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn undo_bytes(&self) -> usize {
        self.undo_bytes.load(Ordering::Relaxed)
    }

    /// Adds the first version of a value.
    pub(super) fn add(&self, newest: Vec<u8>) -> Handle {
        let len = newest.len();
        self.value_bytes.fetch_add(len, Ordering::Relaxed);
        self.longest_bytes.fetch_max(len, Ordering::Relaxed);
        let charge = self.budget.charge(Use::Memtables, len as u64);
        let value = EditedValue { newest, undos: Vec::new(), len_max: len, undo_bytes: 0, charge };
        let mut values = self.values.write().unwrap_or_else(PoisonError::into_inner);
        values.push(Arc::new(RwLock::new(value)));
        handle_of(values.len() - 1, len)
    }

    /// Makes the version `sequence` from the newest one, whose handle is `base`.
    pub(super) fn edit(&self, base: &[u8], sequence: u64, splices: Splices<'_>) -> Handle {
        let value = self.get(base);
        let value = &mut *value.write().unwrap_or_else(PoisonError::into_inner);
        let len_max = value.len_max;
        let undo_bytes = value.undo_bytes;
        splices.iter().for_each(|splice| value.apply(sequence, splice));
        value.charge.set((value.len_max + value.undo_bytes) as u64);
        self.value_bytes.fetch_add(value.len_max - len_max, Ordering::Relaxed);
        self.longest_bytes.fetch_max(value.len_max, Ordering::Relaxed);
        self.undo_bytes.fetch_add(value.undo_bytes - undo_bytes, Ordering::Relaxed);
        handle_of(field(base, 0), value.newest.len())
    }

    /// Whether the undos of these splices are no larger than a copy of the version `base`. An edit
    /// that grows and cuts a value in turn can remove any number of bytes.
    pub(super) fn is_cheap_to_undo(base: &[u8], splices: Splices<'_>) -> bool {
        let mut len = Self::len_of(base);
        let mut removed = 0;
        splices.iter().all(|splice| {
            removed += splice.removed.min(len.saturating_sub(splice.offset));
            len = splice.len_after(len);
            removed <= Self::len_of(base)
        })
    }

    /// The length of the version with this handle.
    pub(crate) fn len_of(handle: &[u8]) -> usize {
        field(handle, 1)
    }

    /// Lends a version. It is a copy unless it is the newest.
    #[inline(never)]
    pub(crate) fn lend<R>(
        &self,
        handle: &[u8],
        sequence: u64,
        visit: impl FnOnce(&[u8]) -> R,
    ) -> R {
        let value = self.get(handle);
        let value = value.read().unwrap_or_else(PoisonError::into_inner);
        let undos = value.undos_after(sequence);
        if undos.is_empty() {
            return visit(&value.newest);
        }
        // Each undo may move the whole value, so writers must not wait for them.
        let mut older = value.newest.clone();
        let undos = undos.to_vec();
        drop(value);
        for undo in undos.iter().rev() {
            older.splice(undo.written.clone(), undo.removed.iter().copied());
        }
        visit(&older)
    }

    /// The spans of a version, one after the other.
    pub(crate) fn pack(&self, handle: &[u8], sequence: u64, spans: &[Span]) -> Vec<u8> {
        let value = self.get(handle);
        let value = value.read().unwrap_or_else(PoisonError::into_inner);
        let mut packed = Vec::new();
        for span in spans {
            value.copy(sequence, span.within(Self::len_of(handle)), &mut packed);
        }
        packed
    }

    fn get(&self, handle: &[u8]) -> Arc<RwLock<EditedValue>> {
        Arc::clone(&self.values.read().unwrap_or_else(PoisonError::into_inner)[field(handle, 0)])
    }
}

impl EditedValue {
    fn apply(&mut self, sequence: u64, splice: Splice<'_>) {
        let len = self.newest.len();
        let removed = splice.offset.min(len)..len - splice.tail_len(len);
        let written = removed.start..splice.offset + splice.inserted.len();
        self.undo_bytes += size_of::<Undo>() + removed.len();
        let removed = SmallVec::from_slice(&self.newest[removed]);
        self.undos.push(Undo { sequence, written, removed });
        splice.apply(&mut self.newest);
        self.len_max = self.len_max.max(self.newest.len());
    }

    fn undos_after(&self, sequence: u64) -> &[Undo] {
        let newer = self.undos.iter().rev().take_while(|undo| undo.sequence > sequence).count();
        &self.undos[self.undos.len() - newer..]
    }

    /// Appends a range of a version to `out`. It follows the range through the later splices, so a
    /// reader that an edit has overtaken does not copy the whole value.
    fn copy(&self, sequence: u64, range: Range<usize>, out: &mut Vec<u8>) {
        // Each piece has its place in `out`, its range, and the splices that are still to follow.
        let mut pieces = SmallVec::from([(out.len(), range.clone(), self.undos_after(sequence))]);
        out.resize(out.len() + range.len(), 0);
        while let Some((to, range, undos)) = pieces.pop() {
            let Some((undo, later)) = undos.split_first() else {
                out[to..][..range.len()].copy_from_slice(&self.newest[range]);
                continue;
            };
            let start = undo.written.start;
            let end = undo.written.start + undo.removed.len();
            let [inside, behind] = [start, end].map(|at| at.clamp(range.start, range.end));
            if range.start < inside {
                pieces.push((to, range.start..inside, later));
            }
            if inside < behind {
                let removed = &undo.removed[inside - start..behind - start];
                out[to + inside - range.start..][..removed.len()].copy_from_slice(removed);
            }
            if behind < range.end {
                let moved = |at| at - end + undo.written.end;
                pieces.push((to + behind - range.start, moved(behind)..moved(range.end), later));
            }
        }
    }
}

fn handle_of(index: usize, len: usize) -> Handle {
    [index, len].map(|number| (number as u32).to_le_bytes())
}

fn field(handle: &[u8], index: usize) -> usize {
    u32::from_le_bytes(handle.as_chunks().0[index]) as usize
}

#[cfg(test)]
mod tests {
    use ferrokit_engine::Edit;
    use proptest::collection::vec;

    use super::*;

    proptest::proptest! {
        #[test]
        fn every_version_is_read_whole_and_in_parts(
            steps in vec((0..20_usize, 0..5_usize, vec(20..99_u8, 0..5)), 1..8),
            (offset, len) in (0..20_usize, 0..20_usize),
        ) {
            let values = EditedValues::new(&Arc::new(Budget::new(1 << 20)));
            let mut value: Vec<u8> = (1..13).collect();
            let mut handle = values.add(value.clone());
            let mut versions = vec![(0, handle, value.clone())];
            for (sequence, (offset, removed, inserted)) in (1..).zip(steps) {
                let mut edit = Edit::new();
                edit.splice(offset, removed, &inserted).splices().apply(&mut value);
                handle = values.edit(handle.as_flattened(), sequence, edit.splices());
                versions.push((sequence, handle, value.clone()));
            }
            let spans = [Span::at(offset, len), Span::last(2)];
            for (sequence, handle, value) in versions {
                values.lend(handle.as_flattened(), sequence, |lent| assert_eq!(lent, value));
                let parts = spans.map(|span| &value[span.within(value.len())]).concat();
                assert_eq!(values.pack(handle.as_flattened(), sequence, &spans), parts);
            }
        }
    }
}
