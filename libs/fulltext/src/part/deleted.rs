//! The deleted documents of a part.

use std::sync::Arc;

use super::Doc;

/// A set of bits that is copied when it changes while a snapshot holds it.
#[derive(Clone, Default)]
pub(crate) struct Deleted {
    words: Arc<Vec<u64>>,
    len: u32,
}

impl Deleted {
    pub(crate) fn len(&self) -> u32 {
        self.len
    }

    pub(crate) fn bytes(&self) -> usize {
        self.words.capacity() * size_of::<u64>()
    }

    #[inline]
    pub(crate) fn contains(&self, doc: Doc) -> bool {
        self.word(doc as usize / 64) & (1 << (doc % 64)) != 0
    }

    /// Adds a document that is not in the set.
    pub(crate) fn insert(&mut self, doc: Doc) {
        let words = Arc::make_mut(&mut self.words);
        let index = doc as usize / 64;
        if words.len() <= index {
            words.resize(index + 1, 0);
        }
        words[index] |= 1 << (doc % 64);
        self.len += 1;
    }

    /// The documents that `earlier` lacks, in order.
    pub(crate) fn since<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = Doc> + 'a {
        self.words.iter().enumerate().flat_map(|(index, word)| {
            let mut bits = word & !earlier.word(index);
            std::iter::from_fn(move || {
                let doc = (bits != 0).then(|| index as Doc * 64 + bits.trailing_zeros())?;
                bits &= bits - 1;
                Some(doc)
            })
        })
    }

    #[inline]
    fn word(&self, index: usize) -> u64 {
        self.words.get(index).copied().unwrap_or(0)
    }
}
