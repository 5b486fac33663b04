//! Builds a [`Table`] from keys that all differ: without a search, and without a split.

use ferrokit_protocol::refusal::Result;
use ferrokit_work::Holding;

use super::buckets::{bucket_of, count_for, hash, page};
use super::{HEAD_ELEMENTS_MAX, Table, outside};
use crate::collection::Collection;
use crate::drafts::Change;
use crate::layout::element::Element;
use crate::layout::header::Section;

impl Table {
    /// Gives an empty table of the large encoding `count` elements. `element_at` returns each key
    /// and its value, as often as it is asked.
    pub(crate) async fn build<'k, V: AsRef<[u8]>>(
        self,
        collection: &mut Collection<'_>,
        count: usize,
        element_at: impl Fn(usize) -> (&'k [u8], V),
    ) -> Result<()> {
        debug_assert_eq!(self.len(collection), 0);
        let is_paged = count > HEAD_ELEMENTS_MAX && self.may_leave_head(collection);
        // A long element needs a page of its own.
        let is_sorted_in = |key: &[u8], value: &[u8]| is_paged && !outside::is_long(key, value);
        if is_paged {
            let short_at = |index| {
                let (key, value) = element_at(index);
                is_sorted_in(key, value.as_ref()).then_some((key, value))
            };
            self.build_buckets(collection, count, short_at).await?;
        }
        for index in 0..count {
            let (key, value) = element_at(index);
            if !is_sorted_in(key, value.as_ref()) {
                self.put(collection, key, value.as_ref()).await?;
            }
            collection.pace(index).await;
        }
        Ok(())
    }

    /// A counting sort by bucket.
    async fn build_buckets<'k, V: AsRef<[u8]>>(
        self,
        collection: &mut Collection<'_>,
        count: usize,
        element_at: impl Fn(usize) -> Option<(&'k [u8], V)>,
    ) -> Result<()> {
        collection.begin_paging().await?;
        let mut section = Section::default();
        for index in 0..count {
            if let Some((key, value)) = element_at(index) {
                section.count += 1;
                section.weight += Element::new(key, value.as_ref()).encoded_len();
            }
            collection.pace(index).await;
        }
        section.shape = count_for(&section);
        let _memory = Holding::of(section.weight + section.shape as usize * size_of::<usize>())?;
        let bucket_for = |collection: &Collection<'_>, key: &[u8]| {
            bucket_of(hash(collection, key), section.shape) as usize
        };

        let mut ends = vec![0; section.shape as usize];
        for index in 0..count {
            if let Some((key, value)) = element_at(index) {
                ends[bucket_for(collection, key)] +=
                    Element::new(key, value.as_ref()).encoded_len();
            }
            collection.pace(index).await;
        }
        // So far these are lengths. Each bucket now begins empty, behind the room of the one before.
        let mut start = 0;
        for end in &mut ends {
            start += std::mem::replace(end, start);
        }
        let mut sorted = vec![0; section.weight];
        for index in 0..count {
            if let Some((key, value)) = element_at(index) {
                let encoded = Element::new(key, value.as_ref()).encode();
                let end = &mut ends[bucket_for(collection, key)];
                sorted[*end..][..encoded.len()].copy_from_slice(&encoded);
                *end += encoded.len();
            }
            collection.pace(index).await;
        }

        let mut start = 0;
        for (bucket, end) in ends.into_iter().enumerate() {
            collection.draft.set_page(page(bucket as u32), &sorted[start..end], Change::Replaced);
            start = end;
            collection.pace(bucket).await;
        }
        *self.section(collection) = section;
        Ok(())
    }
}
