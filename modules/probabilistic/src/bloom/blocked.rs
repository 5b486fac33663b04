//! [`Blocked`]: a Bloom filter in which all bits of an item lie in one block.
//!
//! The blocks take the items up to the capacity. Later items become [fingerprints](Fingerprints),
//! not a chain of filters. So a lookup reads two pages, however far the filter has grown.

use ferrokit_module::Result;
use ferrokit_module::types::{SmallValue, StateEdit, ValueReader, ValueWriter};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_128;

use super::fingerprints::Fingerprints;
use super::sizing::Geometry;
use super::{Info, Layout};
use crate::Added;
use crate::array::{Array, Block, Bytes, STRIPE_BYTES};
use crate::fields::{Fields, Record};

const REGION: u16 = 0;
/// The part of the error rate that a filter which may grow leaves to its fingerprints. It costs the
/// blocks 5 % more bits at an error rate of 1 %.
const GROWTH_SHARE: f64 = 0.2;
/// The longest fingerprints reach this rate.
const ERROR_RATE_MIN: f64 = 1e-15;
/// 2^64 divided by the golden ratio. Each multiplication gives new high bits.
const REMIX: u64 = 0x9e37_79b9_7f4a_7c15;

/// The offsets and the new contents of the bytes that an item changes in its block.
type Changes = SmallVec<[(usize, [u8; 1]); 8]>;

pub(super) struct Blocked {
    capacity: u64,
    error_rate: f64,
    geometry: Geometry,
    /// The items in the blocks.
    items: u64,
    pub(super) fingerprints: Fingerprints,
}

impl Blocked {
    /// `None` if it would be too large.
    pub(super) fn new(capacity: u64, error_rate: f64, may_grow: bool) -> Option<Self> {
        let error_rate = error_rate.max(ERROR_RATE_MIN);
        let of_growth = error_rate * GROWTH_SHARE;
        let of_blocks = if may_grow { error_rate - of_growth } else { error_rate };
        let geometry = Geometry::fitting(capacity, of_blocks)?;
        let fingerprints = Fingerprints::fitting(of_growth);
        Some(Self { capacity, error_rate, geometry, items: 0, fingerprints })
    }

    #[inline]
    pub(super) fn parse(fields: &mut Fields<'_>) -> Option<Self> {
        let capacity = fields.u64()?;
        let error_rate = fields.f64()?;
        let geometry =
            Geometry { blocks: fields.u32()?, block_bytes: fields.u16()?, hashes: fields.u8()? };
        let items = fields.u64()?;
        let fingerprints = Fingerprints::parse(fields)?;
        let is_valid = usize::from(geometry.block_bytes) <= STRIPE_BYTES
            && geometry.hashes > 0
            && (1..=8 * geometry.bytes()).contains(&capacity)
            && items <= capacity;
        is_valid.then_some(Self { capacity, error_rate, geometry, items, fingerprints })
    }

    #[inline]
    pub(super) fn encode(&self, record: &mut Record) {
        record.put(self.capacity.to_le_bytes());
        record.put(self.error_rate.to_le_bytes());
        record.put(self.geometry.blocks.to_le_bytes());
        record.put(self.geometry.block_bytes.to_le_bytes());
        record.put([self.geometry.hashes]);
        record.put(self.items.to_le_bytes());
        self.fingerprints.encode(record);
    }

    #[inline]
    pub(super) async fn contains(&self, value: &mut ValueReader<'_>, item: &[u8]) -> Result<bool> {
        let hash = xxh3_128(item);
        if self.is_set_in(self.block_of(hash).get(value).await?, hash) {
            return Ok(true);
        }
        Ok(self.fingerprints.len() > 0 && self.fingerprints.contains(value, hash).await?)
    }

    #[inline]
    pub(super) async fn add(
        &mut self,
        value: &mut ValueWriter<'_>,
        item: &[u8],
        may_grow: bool,
    ) -> Result<Added> {
        let hash = xxh3_128(item);
        let block = self.block_of(hash);
        let stored = block.get(value).await?;
        if self.is_set_in(stored, hash) {
            return Ok(Added::Present);
        }
        if self.items == self.capacity {
            return match may_grow {
                true => Box::pin(self.fingerprints.add(value, hash)).await,
                false => Ok(Added::Full),
            };
        }
        let changes = self.changes_of(stored, hash);
        if self.is_whole(stored) {
            value.table_overwrite(&block.key(), &changes).await?;
        } else {
            let mut bytes = Bytes::from_slice(stored);
            bytes.resize(self.geometry.block_bytes.into(), 0);
            changes.iter().for_each(|(offset, [byte])| bytes[*offset] = *byte);
            Box::pin(block.put(value, &bytes)).await?;
        }
        self.items += 1;
        Ok(Added::New)
    }

    /// Like [`contains`](Self::contains). `None` if the answer needs the fingerprints.
    #[inline]
    pub(super) fn contains_in_small(&self, value: SmallValue<'_>, item: &[u8]) -> Option<bool> {
        let hash = xxh3_128(item);
        let stored = value.table_get(&self.block_of(hash).key()).unwrap_or_default();
        let is_set = self.is_set_in(stored, hash);
        (is_set || self.fingerprints.len() == 0).then_some(is_set)
    }

    /// Like [`add`](Self::add). `None` unless the value is small, and has room in an existing block.
    #[inline]
    pub(super) fn add_to_small(&mut self, edit: &mut StateEdit<'_>, item: &[u8]) -> Option<Added> {
        let hash = xxh3_128(item);
        let key = self.block_of(hash).key();
        let stored = edit.small_value()?.table_get(&key)?;
        let changes = self.changes_of(stored, hash);
        if changes.is_empty() {
            return Some(Added::Present);
        }
        if self.items == self.capacity || !self.is_whole(stored) {
            return None;
        }
        edit.table_overwrite(&key, &changes);
        self.items += 1;
        Some(Added::New)
    }

    /// The block that a lookup of an item reads first.
    #[inline]
    pub(super) fn block_of_item(&self, item: &[u8]) -> Block {
        self.block_of(xxh3_128(item))
    }

    /// The blocks, one after the other.
    pub(super) fn array(&self) -> Array {
        let stripe_bytes = self.geometry.block_bytes.into();
        Array { stripe_bytes, ..Array::new(REGION, self.geometry.bytes()) }
    }

    /// The capacity and the filters are those that a chain would have for as many items.
    pub(super) fn info(&self, expansion: u32) -> Info {
        let items = self.items + self.fingerprints.len();
        let mut filters = 1;
        let mut capacity = self.capacity;
        if expansion == 1 {
            filters = items.div_ceil(capacity).max(1);
            capacity *= filters;
        }
        let mut step = self.capacity;
        while expansion > 1 && capacity < items {
            step = step.saturating_mul(expansion.into());
            capacity = capacity.saturating_add(step);
            filters += 1;
        }
        let bytes = self.geometry.bytes() + self.fingerprints.bytes();
        Info { capacity, bytes, filters, items, expansion, layout: Layout::Blocked }
    }

    pub(super) fn describe(&self) -> Vec<String> {
        let Self { capacity, error_rate, geometry, items, fingerprints } = self;
        let Geometry { blocks, hashes, .. } = geometry;
        let bytes = geometry.bytes();
        vec![
            format!("size:{}", items + fingerprints.len()),
            format!(
                "bytes:{bytes} bits:{} hashes:{hashes} blocks:{blocks} capacity:{capacity} \
                 size:{items} ratio:{error_rate}",
                8 * bytes
            ),
            format!("bytes:{} fingerprints:{}", fingerprints.bytes(), fingerprints.len()),
        ]
    }

    #[inline]
    fn block_of(&self, hash: u128) -> Block {
        let index = ((hash >> 64) * u128::from(self.geometry.blocks)) >> 64;
        Block { region: REGION, index: index as u32 }
    }

    /// The byte and the mask of each bit of an item. Double hashing would not do: in so few bits,
    /// too many items would share all their positions.
    #[inline]
    fn bits_of(&self, hash: u128) -> impl Iterator<Item = (usize, u8)> + use<> {
        let bits = 8 * u64::from(self.geometry.block_bytes);
        let mut mixed = hash as u64;
        (0..self.geometry.hashes).map(move |_| {
            let bit = ((mixed >> 32) * bits) >> 32;
            mixed = mixed.wrapping_mul(REMIX);
            (bit as usize / 8, 1 << (bit % 8))
        })
    }

    #[inline]
    fn changes_of(&self, block: &[u8], hash: u128) -> Changes {
        let mut changes = Changes::new();
        for (offset, mask) in self.bits_of(hash) {
            let old = block.get(offset).copied().unwrap_or(0);
            match changes.iter_mut().find(|(other, _)| *other == offset) {
                Some((_, [byte])) => *byte |= mask,
                None if old & mask == 0 => changes.push((offset, [old | mask])),
                None => {}
            }
        }
        changes
    }

    #[inline]
    fn is_whole(&self, block: &[u8]) -> bool {
        block.len() == usize::from(self.geometry.block_bytes)
    }

    #[inline]
    fn is_set_in(&self, block: &[u8], hash: u128) -> bool {
        self.bits_of(hash).all(|(byte, mask)| block.get(byte).is_some_and(|it| it & mask != 0))
    }
}
