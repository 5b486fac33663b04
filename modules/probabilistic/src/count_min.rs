//! Count-min sketches (Cormode and Muthukrishnan, 2005): how often an item was added, or a bit more.
//!
//! An item has one counter in each row, at the place that Redis gives it. The promised probability
//! needs rows that are independent, so an item costs a page for each row.

use std::collections::BTreeMap;

use ferrokit_module::types::{
    PayloadReader, PayloadWriter, TypeName, ValueReader, ValueType, ValueWriter,
};
use ferrokit_module::work::Holding;
use ferrokit_module::{Db, Result, require, unless_wrong_type};

use crate::array::{Array, Bytes, HELD_STRIPES};
use crate::errors::{
    DAMAGED, FOREIGN_PAYLOAD, MERGE_OVERFLOW, NO_SKETCH, NO_SKETCHES, SKETCH_DEPTH, SKETCH_ERROR,
    SKETCH_EXISTS, SKETCH_PROBABILITY, SKETCH_WIDTH, SKETCHES_DIFFER, TOO_LARGE,
};
use crate::fields::{Record, state_fields};
use crate::murmur::hash_32;
use crate::payload::{self, MALFORMED, number};
use crate::steps::{add_counted, add_words};

/// The most rows. Any probability needs fewer.
pub const DEPTH_MAX: u32 = 4096;
const COUNTER_BYTES: usize = size_of::<u32>();
const PREFETCHED_ROWS: u32 = 8;
const REDIS_VERSION: u16 = 0;

/// The size of a sketch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Dimensions {
    /// The counters of a row.
    pub width: u32,
    /// The rows.
    pub depth: u32,
}

impl Dimensions {
    /// Those of a sketch whose estimates are too high by more than `error` times the sum of all
    /// counts with at most this probability.
    ///
    /// # Errors
    /// A number does not lie between 0 and 1; the error is too small.
    pub fn for_error(error: f64, probability: f64) -> Result<Self> {
        let width = (2.0 / error).ceil();
        require(error > 0.0 && error < 1.0 && width <= f64::from(u32::MAX), SKETCH_ERROR)?;
        require(probability > 0.0 && probability < 1.0, SKETCH_PROBABILITY)?;
        Ok(Self { width: width as u32, depth: (-probability.log2()).ceil() as u32 })
    }

    fn check(self) -> Result<()> {
        require(self.width > 0, SKETCH_WIDTH)?;
        require((1..=DEPTH_MAX).contains(&self.depth), SKETCH_DEPTH)?;
        require(self.array().is_addressable(), TOO_LARGE)
    }

    fn array(self) -> Array {
        Array::new(0, u64::from(self.width) * u64::from(self.depth) * COUNTER_BYTES as u64)
    }

    fn offset(self, item: &[u8], row: u32) -> u64 {
        let column = hash_32(item, row) % self.width;
        (u64::from(row) * u64::from(self.width) + u64::from(column)) * COUNTER_BYTES as u64
    }
}

/// The figures of a sketch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Info {
    /// Its size.
    pub dimensions: Dimensions,
    /// The sum of all increments.
    pub count: u64,
}

impl Info {
    fn of(value: &ValueReader<'_>) -> Result<Self> {
        require(value.exists(), NO_SKETCH)?;
        Self::parse(value.state()).ok_or(DAMAGED)
    }

    fn parse(state: &[u8]) -> Option<Self> {
        let mut fields = state_fields(state)?;
        let dimensions = Dimensions { width: fields.u32()?, depth: fields.u32()? };
        let count = fields.u64()?;
        (fields.is_empty() && dimensions.check().is_ok()).then_some(Self { dimensions, count })
    }

    fn store(self, value: &mut ValueWriter<'_>) {
        let mut record = Record::of_state();
        record.put(self.dimensions.width.to_le_bytes());
        record.put(self.dimensions.depth.to_le_bytes());
        record.put(self.count.to_le_bytes());
        value.set_state(&record.0);
    }
}

/// The type of a count-min sketch.
#[derive(Debug, Clone, Copy)]
pub struct CountMinSketch;

impl ValueType for CountMinSketch {
    const NAME: TypeName = TypeName::new("CMSk-TYPE");
    const PAYLOAD_VERSION: u16 = payload::VERSION;

    async fn dump(&self, value: &mut ValueReader<'_>, payload: &mut PayloadWriter) -> Result<()> {
        payload::dump_sorted(value, payload).await
    }

    async fn restore(
        &self,
        payload: &mut PayloadReader<'_>,
        value: &mut ValueWriter<'_>,
    ) -> Result<()> {
        match payload.version() {
            payload::VERSION => value.restore_parts(payload).await?,
            REDIS_VERSION => import(payload, value).await?,
            _ => return Err(FOREIGN_PAYLOAD),
        }
        Info::parse(value.state()).map(drop).ok_or(MALFORMED)
    }

    fn likely_entries(&self, state: &[u8], items: &[&[u8]], visit: &mut dyn FnMut(&[u8])) {
        let Some(Info { dimensions, .. }) = Info::parse(state) else { return };
        for item in items {
            for row in 0..dimensions.depth.min(PREFETCHED_ROWS) {
                visit(&dimensions.array().block_at(dimensions.offset(item, row)).key());
            }
        }
    }
}

/// CMS.INITBYDIM: makes an empty sketch, in the same time at any size.
///
/// # Errors
/// The key exists; a dimension is out of range.
pub async fn create(db: &mut Db<'_>, key: &[u8], dimensions: Dimensions) -> Result<()> {
    dimensions.check()?;
    let opened = db.write_value::<CountMinSketch>(key).await;
    let mut value = unless_wrong_type(opened)?.ok_or(SKETCH_EXISTS)?;
    require(!value.exists(), SKETCH_EXISTS)?;
    Info { dimensions, count: 0 }.store(&mut value);
    let Dimensions { width, depth } = dimensions;
    value.describe(|steps| add_words(steps, "cms.initbydim", &format!("{width} {depth}")));
    value.commit("cms.init").await
}

/// A sketch that is open for reading.
pub struct Reader<'c> {
    value: ValueReader<'c>,
    info: Info,
}

impl<'c> Reader<'c> {
    /// Opens a sketch that must exist.
    pub async fn open(db: &'c mut Db<'_>, key: &'c [u8]) -> Result<Self> {
        let value = db.read_value::<CountMinSketch>(key).await?;
        Ok(Self { info: Info::of(&value)?, value })
    }

    /// CMS.QUERY: the estimate for an item. It is never too low, unless it is `u32::MAX`.
    pub async fn count(&mut self, item: &[u8]) -> Result<u32> {
        let dimensions = self.info.dimensions;
        let mut least = u32::MAX;
        for row in 0..dimensions.depth {
            let offset = dimensions.offset(item, row);
            let counter = dimensions.array().bytes(&mut self.value, offset).await?;
            least = least.min(u32::from_le_bytes(counter));
        }
        Ok(least)
    }

    /// CMS.INFO.
    pub fn info(&self) -> Info {
        self.info
    }
}

/// A sketch that is open for increments.
pub struct Writer<'c> {
    value: ValueWriter<'c>,
    info: Info,
}

impl<'c> Writer<'c> {
    /// Opens a sketch that must exist.
    pub async fn open(db: &'c mut Db<'_>, key: &'c [u8]) -> Result<Self> {
        let value = db.write_value::<CountMinSketch>(key).await?;
        Ok(Self { info: Info::of(&value)?, value })
    }

    /// CMS.INCRBY: returns the new estimate. Counters stop at `u32::MAX`.
    pub async fn add(&mut self, item: &[u8], increment: u64) -> Result<u32> {
        let dimensions = self.info.dimensions;
        let array = dimensions.array();
        let addend = u32::try_from(increment).unwrap_or(u32::MAX);
        let mut least = u32::MAX;
        for row in 0..dimensions.depth {
            let offset = dimensions.offset(item, row);
            let counter = u32::from_le_bytes(array.bytes(&mut self.value, offset).await?);
            let counter = counter.saturating_add(addend);
            array.write(&mut self.value, offset, &counter.to_le_bytes()).await?;
            least = least.min(counter);
        }
        self.info.count = self.info.count.saturating_add(increment);
        self.value.describe(|steps| add_counted(steps, "cms.incrby", item, increment));
        Ok(least)
    }

    /// Stores the increments.
    pub async fn commit(mut self) -> Result<()> {
        self.info.store(&mut self.value);
        self.value.commit("cms.incrby").await
    }
}

/// CMS.MERGE: replaces the counters of a sketch by the sum of those of `sources`, each multiplied by
/// its weight. The sums are held in memory.
///
/// # Errors
/// A sketch is absent, or has other dimensions; a sum is negative or too large.
pub async fn merge(db: &mut Db<'_>, key: &[u8], sources: &[(&[u8], i64)]) -> Result<()> {
    require(!sources.is_empty(), NO_SKETCHES)?;
    let mut keys = vec![key];
    keys.extend(sources.iter().map(|(key, _)| *key));
    let keys = db.key_set(keys);
    let mut scope = db.begin(keys).await;
    let mut inside = db.within(&mut scope);
    let dimensions = Writer::open(&mut inside, key).await?.info.dimensions;
    let mut sum =
        Sum { dimensions, count: 0, stripes: BTreeMap::new(), memory: Holding::default() };
    for (source, weight) in sources {
        sum.add(Reader::open(&mut inside, source).await?, *weight).await?;
        inside.store().pause().await;
    }
    let mut value = inside.rewrite_value::<CountMinSketch>(key).await?;
    sum.store(&mut value).await?;
    value.commit("cms.merge").await?;
    db.commit(scope).await
}

/// Weighted sketches so far.
struct Sum {
    dimensions: Dimensions,
    count: i64,
    /// The counters of the stripes that any of the sketches uses, by their offsets.
    stripes: BTreeMap<u64, Vec<i64>>,
    memory: Holding,
}

impl Sum {
    async fn add(&mut self, mut sketch: Reader<'_>, weight: i64) -> Result<()> {
        require(sketch.info.dimensions == self.dimensions, SKETCHES_DIFFER)?;
        let add = |sum: &mut i64, count: u64| -> Result<()> {
            let exact = i128::from(*sum) + i128::from(count) * i128::from(weight);
            *sum = exact.try_into().map_err(|_| MERGE_OVERFLOW)?;
            Ok(())
        };
        add(&mut self.count, sketch.info.count.min(i64::MAX.cast_unsigned()))?;
        let array = self.dimensions.array();
        for (offset, len) in array.used_stripes(&mut sketch.value).await? {
            let mut stripe = Bytes::from_elem(0, len);
            array.read(&mut sketch.value, offset, &mut stripe).await?;
            if !self.stripes.contains_key(&offset) {
                self.memory.add(Holding::bytes_of_copy(len / COUNTER_BYTES * size_of::<i64>()))?;
            }
            let sums = self.stripes.entry(offset).or_insert_with(|| vec![0; len / COUNTER_BYTES]);
            for (sum, counter) in sums.iter_mut().zip(stripe.as_chunks().0) {
                add(sum, u32::from_le_bytes(*counter).into())?;
            }
        }
        Ok(())
    }

    /// Fills an empty value.
    async fn store(self, value: &mut ValueWriter<'_>) -> Result<()> {
        let array = self.dimensions.array();
        for (done, (offset, sums)) in self.stripes.into_iter().enumerate() {
            if done.is_multiple_of(HELD_STRIPES) {
                value.write_ahead().await?;
            }
            let mut stripe = Bytes::new();
            for sum in sums {
                let counter = u32::try_from(sum).map_err(|_| MERGE_OVERFLOW)?;
                stripe.extend_from_slice(&counter.to_le_bytes());
            }
            array.write(value, offset, &stripe).await?;
        }
        let count = self.count.try_into().map_err(|_| MERGE_OVERFLOW)?;
        Info { dimensions: self.dimensions, count }.store(value);
        Ok(())
    }
}

/// Reads a payload of Redis.
async fn import(payload: &mut PayloadReader<'_>, value: &mut ValueWriter<'_>) -> Result<()> {
    let dimensions = Dimensions { width: number(payload)?, depth: number(payload)? };
    dimensions.check()?;
    let count = payload.unsigned()?;
    let counters = payload.bytes()?;
    require(counters.len() as u64 == dimensions.array().len, MALFORMED)?;
    dimensions.array().load(value, 0, &counters).await?;
    Info { dimensions, count }.store(value);
    Ok(())
}
