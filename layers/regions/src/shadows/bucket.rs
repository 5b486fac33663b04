//! [`Bucket`]: some cells of a shadow, in their stored form.

use std::ops::Range;

use ferrokit_primitives::leb128;

#[derive(Debug, Default)]
pub(super) struct Bucket {
    pub(super) bytes: Vec<u8>,
    pub(super) is_stored: bool,
    pub(super) is_changed: bool,
}

/// Room for a further cell, so that a write needs no second allocation.
const SPARE_BYTES: usize = 128;

fn take_cell<'a>(rest: &mut &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
    Some((leb128::take_bytes(rest)?, leb128::take_bytes(rest)?))
}

impl Bucket {
    pub(super) fn decode(stored: &[u8]) -> Option<Self> {
        let mut rest = stored;
        while !rest.is_empty() {
            take_cell(&mut rest)?;
        }
        let mut bytes = Vec::with_capacity(stored.len() + SPARE_BYTES);
        bytes.extend_from_slice(stored);
        Some(Self { bytes, is_stored: true, is_changed: false })
    }

    pub(super) fn cells(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut rest = self.bytes.as_slice();
        std::iter::from_fn(move || take_cell(&mut rest))
    }

    pub(super) fn get(&self, name: &[u8]) -> Option<&[u8]> {
        self.cells().find(|(found, _)| *found == name).map(|(_, cell)| cell)
    }

    /// The bucket must not have this name.
    pub(super) fn push(&mut self, name: &[u8], cell: &[u8]) {
        self.bytes.reserve(name.len() + cell.len() + 4);
        leb128::push_bytes(&mut self.bytes, name);
        leb128::push_bytes(&mut self.bytes, cell);
        self.is_changed = true;
    }

    /// Returns whether the name was there.
    pub(super) fn remove(&mut self, name: &[u8]) -> bool {
        let Some(place) = self.place_of(name) else { return false };
        self.bytes.drain(place);
        self.is_changed = true;
        true
    }

    /// Removes and returns all cells.
    pub(super) fn take(&mut self) -> Self {
        self.is_changed = true;
        Self { bytes: std::mem::take(&mut self.bytes), ..Self::default() }
    }

    fn place_of(&self, name: &[u8]) -> Option<Range<usize>> {
        let mut rest = self.bytes.as_slice();
        loop {
            let start = self.bytes.len() - rest.len();
            if take_cell(&mut rest)?.0 == name {
                return Some(start..self.bytes.len() - rest.len());
            }
        }
    }
}
