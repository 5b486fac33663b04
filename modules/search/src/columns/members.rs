//! [`Members`]: a set of documents that a query can keep, and [`Union`]: the sum of many.

use std::sync::Arc;

use roaring::{MultiOps, RoaringBitmap};

use super::Ids;

/// `contains` compares this many ids side by side.
const IDS_PER_CHUNK: usize = 32;
/// Up to so many listed ids are sorted. More are set in an array of bits.
const SORTED_IDS_MAX: usize = 4096;

#[derive(Clone)]
pub(crate) enum Members {
    /// A few, in any order. A change costs half of what it does in a sparse bitmap.
    Listed(Arc<Vec<u32>>),
    Mapped(Ids),
}

impl Members {
    pub(crate) fn len(&self) -> u64 {
        match self {
            Self::Listed(ids) => ids.len() as u64,
            Self::Mapped(ids) => ids.len(),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = u32> + Send {
        let (listed, mapped) = match self {
            Self::Listed(ids) => (&ids[..], None),
            Self::Mapped(ids) => (&[][..], Some(&**ids)),
        };
        listed.iter().copied().chain(mapped.into_iter().flatten())
    }

    /// Returns whether the id is new. A list is only searched for it if it `may_be_there`.
    pub(super) fn insert(&mut self, id: u32, may_be_there: bool) -> bool {
        match self {
            Self::Listed(ids) if may_be_there && ids.contains(&id) => false,
            Self::Listed(ids) => {
                Arc::make_mut(ids).push(id);
                true
            }
            Self::Mapped(ids) => Arc::make_mut(ids).insert(id),
        }
    }

    pub(super) fn remove(&mut self, id: u32) -> bool {
        match self {
            Self::Listed(ids) => {
                let chunk = ids.chunks(IDS_PER_CHUNK).position(|chunk| chunk.contains(&id));
                let place = chunk.and_then(|it| (it * IDS_PER_CHUNK..).find(|at| ids[*at] == id));
                place.map(|place| Arc::make_mut(ids).swap_remove(place)).is_some()
            }
            Self::Mapped(ids) => Arc::make_mut(ids).remove(id),
        }
    }

    /// Prepares the set to grow large.
    pub(super) fn map(&mut self) {
        if matches!(self, Self::Listed(_)) {
            *self = Self::Mapped(Arc::new(self.iter().collect()));
        }
    }
}

impl FromIterator<u32> for Members {
    fn from_iter<I: IntoIterator<Item = u32>>(ids: I) -> Self {
        Self::Listed(Arc::new(ids.into_iter().collect()))
    }
}

#[derive(Default)]
pub(crate) struct Union {
    mapped: RoaringBitmap,
    listed: Vec<u32>,
    bits: Vec<u8>,
}

impl Union {
    pub(crate) fn add(&mut self, sets: &[Members]) {
        let mut bitmaps = Vec::new();
        for set in sets {
            match set {
                Members::Listed(ids) => self.listed.extend_from_slice(ids),
                Members::Mapped(ids) => bitmaps.push(&**ids),
            }
        }
        self.mapped |= bitmaps.union();
        if self.listed.len() > SORTED_IDS_MAX {
            let last = self.listed.iter().max().map_or(0, |id| *id as usize / 8);
            self.bits.resize(self.bits.len().max(last + 1), 0);
            self.listed.drain(..).for_each(|id| self.bits[id as usize / 8] |= 1 << (id % 8));
        }
    }

    pub(crate) fn finish(mut self) -> RoaringBitmap {
        self.listed.sort_unstable();
        let listed = RoaringBitmap::from_iter(self.listed);
        self.mapped | RoaringBitmap::from_lsb0_bytes(0, &self.bits) | listed
    }
}
