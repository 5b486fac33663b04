//! The methods of [`Db`] on arrays.

use std::num::NonZeroU64;

use ferrokit_protocol::refusal::{Refusal, Result};

use super::{
    ArrayInfo, Indexes, LAST, SLICE_LEN, VisitElements, VisitSlots, checked, elements, ring,
};
use crate::collection::sections::TREE;
use crate::collection::{Collection, End};
use crate::db::Db;
use crate::layout::kind::Kind;
use crate::listeners::events::{Event, EventClass};

/// The most indexes of [`Db::array_range`]. Its gaps cost as much as its elements.
const RANGE_LEN_MAX: u64 = 1_000_000;

/// These methods store no element above [`INDEX_MAX`](super::INDEX_MAX). They fail instead.
impl Db<'_> {
    /// ARSET: stores values from an index on, and returns how many of the indexes were empty.
    pub async fn array_set(&mut self, key: &[u8], first: u64, values: &[&[u8]]) -> Result<usize> {
        let mut array = self.write_collection(key, Kind::Array).await?;
        let end = first.checked_add(values.len() as u64);
        end.ok_or(Refusal::text("ERR array index overflow"))?;
        let added = put_from(&mut array, first, values).await?;
        commit(&mut array, "arset").await?;
        Ok(added)
    }

    /// ARMSET: stores values at their indexes, and returns how many of those were empty.
    pub async fn array_set_many(&mut self, key: &[u8], pairs: &[(u64, &[u8])]) -> Result<usize> {
        pairs.iter().try_for_each(|(index, _)| checked(*index).map(drop))?;
        let mut array = self.write_collection(key, Kind::Array).await?;
        let mut added = 0;
        for (done, (index, value)) in pairs.iter().enumerate() {
            added += usize::from(elements::put(&mut array, *index, value).await?);
            array.pace(done).await;
        }
        commit(&mut array, "armset").await?;
        Ok(added)
    }

    /// ARINSERT: stores at least one value at the cursor, and returns the index of the last one.
    pub async fn array_insert(&mut self, key: &[u8], values: &[&[u8]]) -> Result<u64> {
        if values.is_empty() {
            return Err(Refusal::wrong_arity("arinsert"));
        }
        let mut array = self.write_collection(key, Kind::Array).await?;
        let first = elements::cursor(&array)?;
        let end = first.checked_add(values.len() as u64);
        let end = end.ok_or(Refusal::text("ERR insert index overflow"))?;
        put_from(&mut array, first, values).await?;
        elements::set_cursor(&mut array, end);
        commit(&mut array, "arinsert").await?;
        Ok(end - 1)
    }

    /// ARRING: like [`array_insert`](Self::array_insert), but the indexes wrap around at `size`.
    ///
    /// If the size differs from that of the ring so far, its newest elements may move to the front.
    pub async fn array_insert_in_ring(
        &mut self,
        key: &[u8],
        size: NonZeroU64,
        values: &[&[u8]],
    ) -> Result<u64> {
        if values.is_empty() {
            return Err(Refusal::wrong_arity("arring"));
        }
        let mut array = self.write_collection(key, Kind::Array).await?;
        let mut cursor = ring::resize(&mut array, size.get()).await?;
        for (done, value) in values.iter().enumerate() {
            let index = cursor % size;
            elements::put(&mut array, index, value).await?;
            cursor = index + 1;
            array.pace(done).await;
        }
        array.note_addition();
        elements::set_cursor(&mut array, cursor);
        commit(&mut array, "arring").await?;
        Ok(cursor - 1)
    }

    /// ARSEEK: sets the cursor, and returns whether the key exists.
    pub async fn array_seek(&mut self, key: &[u8], cursor: u64) -> Result<bool> {
        let mut array = self.write_collection(key, Kind::Array).await?;
        if !array.exists() {
            return Ok(false);
        }
        elements::set_cursor(&mut array, cursor);
        commit(&mut array, "arseek").await?;
        Ok(true)
    }

    /// ARDEL: returns how many of the indexes had an element.
    pub async fn array_remove(&mut self, key: &[u8], indexes: &[u64]) -> Result<usize> {
        let mut array = self.write_collection(key, Kind::Array).await?;
        let mut removed = 0;
        for (done, index) in indexes.iter().enumerate() {
            removed += usize::from(elements::remove(&mut array, *index).await?);
            array.pace(done).await;
        }
        if removed > 0 {
            commit(&mut array, "ardel").await?;
        }
        Ok(removed)
    }

    /// ARDELRANGE: returns how many elements the ranges had.
    pub async fn array_remove_ranges(&mut self, key: &[u8], ranges: &[Indexes]) -> Result<usize> {
        let mut array = self.write_collection(key, Kind::Array).await?;
        let mut removed = 0;
        for (done, range) in ranges.iter().enumerate() {
            removed += elements::remove_range(&mut array, range.ascending()).await?;
            array.bound_memory().await?;
            array.pace(done).await;
        }
        if removed > 0 {
            commit(&mut array, "ardelrange").await?;
        }
        Ok(removed)
    }
}

/// For these methods, an absent key is an array without elements.
impl Db<'_> {
    /// ARGET and ARMGET: visits these indexes.
    pub async fn array_get(
        &mut self,
        key: &[u8],
        indexes: &[u64],
        visit: &mut VisitSlots<'_>,
    ) -> Result<()> {
        let mut array = self.read_collection(key, Kind::Array).await?;
        for (done, index) in indexes.iter().enumerate() {
            visit(elements::get(&mut array, *index).await?);
            array.pace(done).await;
        }
        Ok(())
    }

    /// ARGETRANGE: visits each index of a range, and returns how many. Fails beyond a million.
    pub async fn array_range(
        &mut self,
        key: &[u8],
        indexes: Indexes,
        visit: &mut VisitSlots<'_>,
    ) -> Result<usize> {
        let mut array = self.read_collection(key, Kind::Array).await?;
        let distance = indexes.start.abs_diff(indexes.end);
        if distance >= RANGE_LEN_MAX {
            let text = format!("ERR range exceeds maximum of {RANGE_LEN_MAX} items");
            return Err(Refusal::Text(text.into()));
        }
        elements::visit_slots(&mut array, indexes, visit).await?;
        Ok(distance as usize + 1)
    }

    /// ARSCAN, ARGREP and AROP: visits the elements in a range. Either end may be [`LAST`].
    pub async fn array_scan(
        &mut self,
        key: &[u8],
        mut indexes: Indexes,
        visit: &mut VisitElements<'_>,
    ) -> Result<()> {
        let mut array = self.read_collection(key, Kind::Array).await?;
        for end in [&mut indexes.start, &mut indexes.end] {
            if *end == LAST {
                *end = elements::len(&mut array).await?.saturating_sub(1);
            }
        }
        elements::visit(&mut array, indexes, visit).await
    }

    /// ARLASTITEMS: visits up to `count` indexes before the cursor, and returns how many. At index 0
    /// they go on from the last element. [`End::Back`] begins with the newest.
    pub async fn array_newest(
        &mut self,
        key: &[u8],
        count: usize,
        from: End,
        visit: &mut VisitSlots<'_>,
    ) -> Result<usize> {
        let mut array = self.read_collection(key, Kind::Array).await?;
        let mut parts = ring::newest(&mut array, count).await?;
        if from == End::Front {
            parts = parts.into_iter().rev().map(Indexes::reversed).collect();
        }
        for part in parts {
            elements::visit_slots(&mut array, part, visit).await?;
        }
        Ok(count.min(elements::count(&array)))
    }

    /// ARCOUNT: the number of elements.
    pub async fn array_count(&mut self, key: &[u8]) -> Result<usize> {
        Ok(self.read_header(key, Kind::Array).await?.sections[TREE.0].count)
    }

    /// AROP with USED: the number of elements in a range.
    pub async fn array_count_in(&mut self, key: &[u8], indexes: Indexes) -> Result<usize> {
        let mut array = self.read_collection(key, Kind::Array).await?;
        Ok(elements::ranks(&mut array, indexes.ascending()).await?.len())
    }

    /// ARLEN, ARNEXT and ARINFO.
    pub async fn array_info(&mut self, key: &[u8]) -> Result<ArrayInfo> {
        describe(&mut *self.read_collection(key, Kind::Array).await?).await
    }

    /// ARINFO with FULL. `visit` gets the number of elements of each [slice](SLICE_LEN) that has some.
    pub async fn array_info_with_slices(
        &mut self,
        key: &[u8],
        visit: &mut (dyn FnMut(usize) + Send),
    ) -> Result<ArrayInfo> {
        let mut array = self.read_collection(key, Kind::Array).await?;
        let mut rank = 0;
        let mut slices = 0;
        while rank < elements::count(&array) {
            let first = elements::index_at(&mut array, rank).await?;
            let count = elements::ranks(&mut array, first..=first | (SLICE_LEN - 1)).await?.len();
            visit(count);
            // Damaged keys must not keep the walk from advancing.
            rank += count.max(1);
            array.pace(slices).await;
            slices += 1;
        }
        describe(&mut array).await
    }
}

async fn describe(array: &mut Collection<'_>) -> Result<ArrayInfo> {
    let len = elements::len(array).await?;
    Ok(ArrayInfo { count: elements::count(array), len, cursor: elements::cursor(array)? })
}

/// Returns how many of the indexes were empty.
async fn put_from(array: &mut Collection<'_>, first: u64, values: &[&[u8]]) -> Result<usize> {
    let mut added = 0;
    for (done, value) in values.iter().enumerate() {
        added += usize::from(elements::put(array, first + done as u64, value).await?);
        array.pace(done).await;
    }
    Ok(added)
}

async fn commit(array: &mut Collection<'_>, event: &'static str) -> Result<()> {
    array.notify(Event::new(EventClass::ARRAY, event));
    array.commit().await
}
