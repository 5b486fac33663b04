//! Builds new collections from payloads and files, many elements at a time.
//!
//! While a file is loaded, no command runs, and each key is known to be absent. So a small collection
//! needs no lock, no read and no write of its own: its head joins a batch of many keys.

use ferrokit_protocol::refusal::Result;
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64;

use super::Collection;
use super::deque::{Deque, MIDDLE};
use super::table::Table;
use super::tree::Tree;
use crate::drafts::Place;
use crate::layout::element::Element;
use crate::layout::header::Encoding;
use crate::layout::value::Type;

/// The limits of the elements that are appended to a tree at once. They fit into one leaf.
const RUN_BYTES_MAX: usize = 2048;
const SORTED_SET_RUN_BYTES_MAX: usize = 1024;
const RUN_ELEMENTS_MAX: usize = 128;
/// A table of the large encoding with more elements leaves the head anyway.
const LARGE_HEAD_ELEMENTS_MAX: usize = 128;

/// Whether the strings all differ. Very rarely it says `false` although they do.
pub(crate) fn are_surely_distinct<'s>(strings: impl Iterator<Item = &'s [u8]>) -> bool {
    let mut hashes: SmallVec<[u64; 128]> = strings.map(xxh3_64).collect();
    hashes.sort_unstable();
    hashes.is_sorted_by(|before, after| before < after)
}

impl Table {
    /// Gives an empty collection its encoding and these keys and values, in their order and without a
    /// search for each. Returns `false` and does nothing if they are too many, or a key may repeat.
    pub(crate) async fn fill(
        self,
        collection: &mut Collection<'_>,
        encoding: Encoding,
        pairs: &[(&[u8], &[u8])],
    ) -> Result<bool> {
        let Some(((last_key, last_value), others)) = pairs.split_last() else { return Ok(false) };
        if !collection.is_empty()
            || encoding == Encoding::Large && pairs.len() > LARGE_HEAD_ELEMENTS_MAX
            || !are_surely_distinct(pairs.iter().map(|(key, _)| *key))
        {
            return Ok(false);
        }
        collection.set_encoding(encoding);
        let mut encoded = SmallVec::<[u8; RUN_BYTES_MAX]>::new();
        for (key, value) in others {
            encoded.extend_from_slice(&Element::new(key, value).encode());
        }
        collection.draft.append(Place::Section(self.0), &encoded);
        let section = &mut collection.draft.header.sections[self.0];
        section.count = others.len();
        section.weight = encoded.len();
        // This put moves the table to pages if it is too long for the head.
        self.put(collection, last_key, last_value).await
    }
}

impl Tree {
    /// Appends keys and values that follow all others, a leaf at a time.
    pub(crate) async fn append_all<'v>(
        self,
        collection: &mut Collection<'_>,
        pairs: impl Iterator<Item = (impl AsRef<[u8]>, &'v [u8])>,
    ) -> Result<()> {
        let is_sorted_set = collection.kind == Type::SortedSet;
        let bytes_max = if is_sorted_set { SORTED_SET_RUN_BYTES_MAX } else { RUN_BYTES_MAX };
        let mut run = Vec::with_capacity(bytes_max);
        let mut count = 0;
        for (done, (key, value)) in pairs.enumerate() {
            let encoded = Element::new(key.as_ref(), value).encode();
            if count == RUN_ELEMENTS_MAX || count > 0 && run.len() + encoded.len() > bytes_max {
                self.insert(collection, self.len(collection), run[..].into(), count).await?;
                run.clear();
                count = 0;
            }
            run.extend_from_slice(&encoded);
            count += 1;
            collection.pace(done).await;
        }
        if count > 0 {
            self.insert(collection, self.len(collection), run[..].into(), count).await?;
        }
        Ok(())
    }
}

impl Deque {
    /// Appends values to a deque that has got no elements in another way, so its buffers are empty.
    pub(crate) async fn append_all(
        collection: &mut Collection<'_>,
        values: &[&[u8]],
    ) -> Result<()> {
        debug_assert_eq!(Self::len(collection), MIDDLE.len(collection));
        MIDDLE.append_all(collection, values.iter().map(|value| ([], *value))).await
    }
}

impl Collection<'_> {
    /// Keeps the reclaimer from the pages until the commit.
    pub(crate) async fn lock_for_pages(&mut self) {
        self.lock().await;
    }

    /// Writes the stored form of a new collection, unless that has pages. Returns whether it did.
    pub(crate) fn encode_if_small(&self, stored: &mut Vec<u8>) -> bool {
        let draft = &*self.draft;
        if draft.header.pages().is_some() {
            return false;
        }
        stored.clear();
        stored.extend_from_slice(&draft.header.encode(self.kind));
        stored.extend_from_slice(&draft.head.bytes);
        true
    }

    /// Frees the copies of pages that were only read, if there are many.
    pub(crate) fn drop_read_pages(&mut self) {
        self.draft.trim();
    }
}
