//! [`Chain`]: a scalable Bloom filter (Almeida et al., 2007) that equals Redis' bit for bit.
//!
//! A filter from Redis has no items from which another layout could be built, so it keeps this one.

use std::f64::consts::LN_2;

use ferrokit_module::Result;
use ferrokit_module::types::{ValueReader, ValueWriter};

use super::{Info, Layout};
use crate::Added;
use crate::array::{Array, BYTES_MAX};
use crate::fields::{Fields, Record};
use crate::murmur::{MULTIPLIER_64, hash_64};

/// Each sub-filter has this part of the error rate of the one before.
const TIGHTENING: f64 = 0.5;
/// The square of ln 2, with the digits that give the sizes of Redis' sub-filters.
const LN_2_SQUARED: f64 = 0.480_453_013_918_201;
/// An error rate that needs more of either is below the range of a double.
const HASHES_MAX: u32 = 1100;
const SUB_FILTERS_MAX: usize = 1100;

/// The sub-filters, the oldest first. There is at least one.
pub(super) struct Chain(Vec<SubFilter>);

#[derive(Debug, Clone, Copy)]
pub(super) struct SubFilter {
    pub(super) capacity: u64,
    pub(super) error_rate: f64,
    pub(super) bits_per_item: f64,
    pub(super) hashes: u32,
    pub(super) bits: u64,
    pub(super) items: u64,
}

/// The two hashes from which the positions of an item follow.
#[derive(Clone, Copy)]
struct Hashes {
    first: u64,
    step: u64,
}

impl Chain {
    /// `None` if it would be too large.
    pub(super) fn new(capacity: u64, error_rate: f64, may_grow: bool) -> Option<Self> {
        let error_rate = if may_grow { error_rate * TIGHTENING } else { error_rate };
        Self::of(vec![SubFilter::new(capacity, error_rate)?])
    }

    /// `None` unless the sub-filters are valid.
    pub(super) fn of(sub_filters: Vec<SubFilter>) -> Option<Self> {
        let is_valid = (1..=SUB_FILTERS_MAX).contains(&sub_filters.len())
            && sub_filters.iter().all(SubFilter::is_valid);
        is_valid.then_some(Self(sub_filters))
    }

    pub(super) fn parse(fields: &mut Fields<'_>) -> Option<Self> {
        let mut sub_filters = Vec::new();
        while !fields.is_empty() {
            sub_filters.push(SubFilter {
                capacity: fields.u64()?,
                error_rate: fields.f64()?,
                bits_per_item: fields.f64()?,
                hashes: fields.u32()?,
                bits: fields.u64()?,
                items: fields.u64()?,
            });
        }
        Self::of(sub_filters)
    }

    pub(super) fn encode(&self, record: &mut Record) {
        for sub_filter in &self.0 {
            record.put(sub_filter.capacity.to_le_bytes());
            record.put(sub_filter.error_rate.to_le_bytes());
            record.put(sub_filter.bits_per_item.to_le_bytes());
            record.put(sub_filter.hashes.to_le_bytes());
            record.put(sub_filter.bits.to_le_bytes());
            record.put(sub_filter.items.to_le_bytes());
        }
    }

    pub(super) fn sub_filters(&self) -> &[SubFilter] {
        &self.0
    }

    pub(super) fn arrays(&self) -> Vec<Array> {
        self.0.iter().enumerate().map(|(index, it)| it.array(index)).collect()
    }

    pub(super) async fn contains(&self, value: &mut ValueReader<'_>, item: &[u8]) -> Result<bool> {
        self.has(value, Hashes::of(item)).await
    }

    pub(super) async fn add(
        &mut self,
        value: &mut ValueWriter<'_>,
        item: &[u8],
        expansion: u32,
    ) -> Result<Added> {
        let hashes = Hashes::of(item);
        if self.has(value, hashes).await? {
            return Ok(Added::Present);
        }
        let Some(index) = self.make_room(expansion) else { return Ok(Added::Full) };
        let newest = &mut self.0[index];
        let array = newest.array(index);
        for number in 0..newest.hashes {
            let (offset, mask) = newest.bit(hashes, number);
            let [byte] = array.bytes(value, offset).await?;
            if byte & mask == 0 {
                array.write(value, offset, &[byte | mask]).await?;
            }
        }
        newest.items += 1;
        Ok(Added::New)
    }

    pub(super) fn info(&self, expansion: u32) -> Info {
        let sum = |of: fn(&SubFilter) -> u64| self.0.iter().map(of).fold(0, u64::saturating_add);
        Info {
            capacity: sum(|it| it.capacity),
            bytes: sum(|it| it.bits / 8),
            filters: self.0.len() as u64,
            items: sum(|it| it.items),
            expansion,
            layout: Layout::Classic,
        }
    }

    pub(super) fn describe(&self) -> Vec<String> {
        let line = |SubFilter { capacity, error_rate, hashes, bits, items, .. }: &SubFilter| {
            format!(
                "bytes:{} bits:{bits} hashes:{hashes} hashwidth:64 capacity:{capacity} \
                 size:{items} ratio:{error_rate}",
                bits / 8
            )
        };
        let total = format!("size:{}", self.info(0).items);
        std::iter::once(total).chain(self.0.iter().map(line)).collect()
    }

    async fn has(&self, value: &mut ValueReader<'_>, hashes: Hashes) -> Result<bool> {
        // The newest sub-filter has most of the items.
        'sub_filters: for index in (0..self.0.len()).rev() {
            let sub_filter = &self.0[index];
            for number in 0..sub_filter.hashes {
                let (offset, mask) = sub_filter.bit(hashes, number);
                let [byte] = sub_filter.array(index).bytes(value, offset).await?;
                if byte & mask == 0 {
                    continue 'sub_filters;
                }
            }
            return Ok(true);
        }
        Ok(false)
    }

    /// Returns the index of a sub-filter with room for an item.
    fn make_room(&mut self, expansion: u32) -> Option<usize> {
        let newest = self.0.last()?;
        if newest.items >= newest.capacity {
            let capacity = newest.capacity.checked_mul(expansion.into())?;
            let next = SubFilter::new(capacity, newest.error_rate * TIGHTENING);
            self.0.push(next.filter(|_| self.0.len() < SUB_FILTERS_MAX)?);
        }
        Some(self.0.len() - 1)
    }
}

impl SubFilter {
    fn new(capacity: u64, error_rate: f64) -> Option<Self> {
        let bits_per_item = -error_rate.ln() / LN_2_SQUARED;
        let bits =
            ((capacity as f64 * bits_per_item) as u64).max(1).checked_next_multiple_of(64)?;
        let hashes = (LN_2 * bits_per_item).ceil() as u32;
        let new = Self { capacity, error_rate, bits_per_item, hashes, bits, items: 0 };
        new.is_valid().then_some(new)
    }

    fn is_valid(&self) -> bool {
        self.capacity > 0
            && (self.error_rate > 0.0 && self.error_rate < 1.0)
            && (1..=HASHES_MAX).contains(&self.hashes)
            && self.bits.is_multiple_of(8)
            && (1..=BYTES_MAX).contains(&(self.bits / 8))
    }

    pub(super) fn array(&self, index: usize) -> Array {
        Array::new(index as u16, self.bits / 8)
    }

    /// The byte and the mask of one of an item's bits.
    fn bit(&self, hashes: Hashes, number: u32) -> (u64, u8) {
        let bit = hashes.first.wrapping_add(hashes.step.wrapping_mul(number.into())) % self.bits;
        (bit / 8, 1 << (bit % 8))
    }
}

impl Hashes {
    fn of(item: &[u8]) -> Self {
        let first = hash_64(item, MULTIPLIER_64);
        Self { first, step: hash_64(item, first) }
    }
}
