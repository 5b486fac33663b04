//! [`State`]: the settings and the counts of a filter, and where its sub-filters lie.

use ferrokit_module::types::ValueReader;
use ferrokit_module::{Result, require};

use super::{EXPANSION_MAX, Info, Options};
use crate::array::{Array, STRIPE_BYTES};
use crate::errors::{CUCKOO_CAPACITY, DAMAGED, TOO_LARGE, out_of_range};
use crate::fields::{Fields, Record, state_fields};

/// Sub-filters of one size have an item in the same two buckets. So this many of them share their
/// blocks, and a lookup reads the same pages for all.
const LANES: u16 = 8;
/// The stripe of such a sub-filter. The table would move a longer block to a page of its own, and
/// log all of it for each change.
const LANE_BYTES: usize = 64;

pub(super) struct State {
    pub(super) items: u64,
    /// Those of the first sub-filter.
    pub(super) buckets: u64,
    pub(super) deleted: u64,
    pub(super) filters: u16,
    pub(super) bucket_size: u8,
    pub(super) max_iterations: u16,
    pub(super) expansion: u16,
}

impl State {
    #[cold]
    pub(super) fn new(options: &Options) -> Result<Self> {
        let Options { capacity, bucket_size, max_iterations, expansion } = *options;
        if bucket_size == 0 {
            return Err(out_of_range("BUCKETSIZE", 1, u8::MAX));
        }
        if max_iterations == 0 {
            return Err(out_of_range("MAXITERATIONS", 1, u16::MAX));
        }
        if expansion > EXPANSION_MAX {
            return Err(out_of_range("EXPANSION", 0, EXPANSION_MAX));
        }
        let buckets = capacity / u64::from(bucket_size);
        require(buckets >= 2, CUCKOO_CAPACITY)?;
        let state = Self {
            items: 0,
            buckets: buckets.checked_next_power_of_two().ok_or(TOO_LARGE)?,
            deleted: 0,
            filters: 1,
            bucket_size,
            max_iterations,
            expansion: if expansion == 0 { 0 } else { expansion.next_power_of_two() },
        };
        state.if_valid().ok_or(TOO_LARGE)
    }

    pub(super) fn of(value: &ValueReader<'_>) -> Result<Self> {
        Self::parse(value.state()).ok_or(DAMAGED)
    }

    pub(super) fn parse(state: &[u8]) -> Option<Self> {
        Self::parse_header(state_fields(state)?)
    }

    pub(super) fn encode(&self) -> Record {
        let mut record = Record::of_state();
        self.encode_header(&mut record);
        record
    }

    /// The first chunk of SCANDUMP is the state without its format.
    pub(super) fn parse_header(mut fields: Fields<'_>) -> Option<Self> {
        let state = Self {
            items: fields.u64()?,
            buckets: fields.u64()?,
            deleted: fields.u64()?,
            filters: fields.u64()?.try_into().ok()?,
            bucket_size: fields.u16()?.try_into().ok()?,
            max_iterations: fields.u16()?,
            expansion: fields.u16()?,
        };
        state.if_valid().filter(|_| fields.is_empty())
    }

    pub(super) fn encode_header(&self, record: &mut Record) {
        record.put(self.items.to_le_bytes());
        record.put(self.buckets.to_le_bytes());
        record.put(self.deleted.to_le_bytes());
        record.put(u64::from(self.filters).to_le_bytes());
        record.put(u16::from(self.bucket_size).to_le_bytes());
        record.put(self.max_iterations.to_le_bytes());
        record.put(self.expansion.to_le_bytes());
    }

    pub(super) fn if_valid(self) -> Option<Self> {
        let is_valid = self.bucket_size > 0
            && self.buckets.is_power_of_two()
            && (self.expansion == 0 || self.expansion.is_power_of_two())
            && self.filters > 0
            && self.array(self.filters - 1).is_addressable();
        is_valid.then_some(self)
    }

    pub(super) fn may_grow(&self) -> bool {
        self.filters < u16::MAX && self.array(self.filters).is_addressable()
    }

    pub(super) fn should_compact(&self) -> bool {
        self.filters > 1 && self.deleted as f64 > self.items as f64 * 0.1
    }

    /// The buckets of a sub-filter: a power of two, if its array is addressable.
    pub(super) fn buckets_of(&self, filter: u16) -> u64 {
        self.buckets.saturating_mul(u64::from(self.expansion).saturating_pow(filter.into()))
    }

    /// The slots of a sub-filter. No bucket crosses the end of a stripe.
    pub(super) fn array(&self, filter: u16) -> Array {
        let bucket_bytes = usize::from(self.bucket_size);
        let (lanes, stripe_bytes) =
            if self.expansion == 1 { (LANES, LANE_BYTES) } else { (1, STRIPE_BYTES) };
        Array {
            region: filter / lanes,
            lane: (filter % lanes).into(),
            stripe_bytes: (stripe_bytes / bucket_bytes).max(1) * bucket_bytes,
            len: self.buckets_of(filter).saturating_mul(self.bucket_size.into()),
        }
    }

    pub(super) fn arrays(&self) -> Vec<Array> {
        (0..self.filters).map(|filter| self.array(filter)).collect()
    }

    pub(super) fn info(&self) -> Info {
        let Self { items, buckets, deleted, filters, bucket_size, max_iterations, expansion } =
            *self;
        let bytes = (0..filters).map(|filter| self.array(filter).len).sum();
        Info { bytes, buckets, filters, items, deleted, bucket_size, expansion, max_iterations }
    }
}
