//! Cuckoo filters (Fan et al., CoNEXT 2014): like Bloom filters, but items can be removed.
//!
//! A filter equals that of Redis byte for byte, after the same commands. An item has a fingerprint of
//! one byte, and two buckets in each sub-filter.

mod buckets;
mod compaction;
mod state;
mod transfer;

use ferrokit_module::changes::{Item, Steps};
use ferrokit_module::types::{ValueReader, ValueWriter};
use ferrokit_module::{Db, Result, require};

use self::buckets::Probe;
use self::state::State;
pub(crate) use self::transfer::fuzz;
pub use self::transfer::{CuckooFilter, load_chunk};
use crate::Added;
use crate::errors::{FILTER_EXISTS, NO_CUCKOO_FILTER};
use crate::steps::add_words;

/// The largest [expansion](Options::expansion).
pub const EXPANSION_MAX: u16 = 32_768;
/// The sub-filters that Redis allows by default.
pub const DEFAULT_FILTERS_MAX: u16 = 32;
/// A larger filter is compacted only on demand, because that reads all of it.
const COMPACTED_BYTES_MAX: usize = 1 << 20;

/// The settings of a new filter. The defaults are those of Redis.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Options {
    /// About the slots of the first sub-filter. Its buckets are rounded up to a power of two.
    pub capacity: u64,
    /// The slots of a bucket. Each adds up to 2/255 to the error rate of a sub-filter.
    pub bucket_size: u8,
    /// The fingerprints that an addition may move, before the filter grows.
    pub max_iterations: u16,
    /// Each sub-filter is so many times the one before, rounded up to a power of two. With 0 the
    /// filter does not grow.
    pub expansion: u16,
}

impl Default for Options {
    fn default() -> Self {
        Self { capacity: 1024, bucket_size: 2, max_iterations: 20, expansion: 1 }
    }
}

/// The figures of a filter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Info {
    /// The slots of all sub-filters, each of one byte. Blocks of zeros are counted, but not stored.
    pub bytes: u64,
    /// The buckets of the first sub-filter.
    pub buckets: u64,
    /// The sub-filters.
    pub filters: u16,
    /// The items that it has.
    pub items: u64,
    /// The items that were removed since the last compaction.
    pub deleted: u64,
    /// See [`Options::bucket_size`].
    pub bucket_size: u8,
    /// See [`Options::expansion`].
    pub expansion: u16,
    /// See [`Options::max_iterations`].
    pub max_iterations: u16,
}

/// CF.RESERVE: makes an empty filter, in the same time at any capacity.
///
/// # Errors
/// The key exists; an option is out of range.
pub async fn create(db: &mut Db<'_>, key: &[u8], options: &Options) -> Result<()> {
    let state = State::new(options)?;
    let mut value = db.write_value::<CuckooFilter>(key).await?;
    require(!value.exists(), FILTER_EXISTS)?;
    value.set_state(&state.encode().0);
    value.describe(|steps| describe_creation(steps, options));
    value.commit("cf.reserve").await
}

fn describe_creation(steps: &mut Steps, options: &Options) {
    let Options { capacity, bucket_size, max_iterations, expansion } = options;
    let settings = format!("BUCKETSIZE {bucket_size} MAXITERATIONS {max_iterations}");
    add_words(steps, "cf.reserve", &format!("{capacity} {settings} EXPANSION {expansion}"));
}

/// A filter that is open for reading.
pub struct Reader<'c> {
    value: ValueReader<'c>,
    /// `None` if the key is absent.
    state: Option<State>,
}

impl<'c> Reader<'c> {
    /// Opens a filter. An absent one contains nothing.
    pub async fn open(db: &'c mut Db<'_>, key: &'c [u8]) -> Result<Self> {
        let value = db.read_value::<CuckooFilter>(key).await?;
        let state = value.exists().then(|| State::of(&value)).transpose()?;
        Ok(Self { value, state })
    }

    /// CF.EXISTS: whether an item may be in the filter.
    pub async fn contains(&mut self, item: &[u8]) -> Result<bool> {
        let Some(state) = &self.state else { return Ok(false) };
        Ok(Probe::of(item).find(&mut self.value, state).await?.is_some())
    }

    /// CF.COUNT: how often an item is in the filter, or more.
    pub async fn count(&mut self, item: &[u8]) -> Result<u64> {
        let Some(state) = &self.state else { return Ok(0) };
        Probe::of(item).count(&mut self.value, state).await
    }

    /// CF.INFO: `None` if the key is absent.
    pub fn info(&self) -> Option<Info> {
        self.state.as_ref().map(State::info)
    }
}

/// A filter that is open for changes.
pub struct Writer<'c> {
    value: ValueWriter<'c>,
    state: State,
    /// The event of the last change, if there was one.
    event: Option<&'static str>,
}

impl<'c> Writer<'c> {
    /// Opens a filter. If the key is absent, `if_absent` gives the options of a new one, or an error.
    pub async fn open(
        db: &'c mut Db<'_>,
        key: &'c [u8],
        if_absent: impl FnOnce() -> Result<Options>,
    ) -> Result<Self> {
        let mut value = db.write_value::<CuckooFilter>(key).await?;
        if value.exists() {
            return Ok(Self { state: State::of(&value)?, value, event: None });
        }
        let options = if_absent()?;
        let state = State::new(&options)?;
        value.describe(|steps| describe_creation(steps, &options));
        Ok(Self { value, state, event: Some("cf.reserve") })
    }

    /// Opens a filter that must exist.
    pub async fn open_existing(db: &'c mut Db<'_>, key: &'c [u8]) -> Result<Self> {
        Self::open(db, key, || Err(NO_CUCKOO_FILTER)).await
    }

    /// Whether an item may be in the filter.
    pub async fn contains(&mut self, item: &[u8]) -> Result<bool> {
        Ok(Probe::of(item).find(&mut self.value, &self.state).await?.is_some())
    }

    /// CF.ADD: adds an item, even if the filter has it. If the filter must grow, `filters_max` says
    /// how many sub-filters it may have.
    pub async fn add(&mut self, item: &[u8], filters_max: impl FnOnce() -> u16) -> Result<Added> {
        let Self { value, state, .. } = self;
        let probe = Probe::of(item);
        let mut is_placed = probe.place(value, state, (0..state.filters).rev()).await?;
        if !is_placed {
            is_placed = Box::pin(probe.displace(value, state)).await?;
        }
        if !is_placed && state.may_grow() && state.filters < filters_max() {
            state.filters += 1;
            is_placed = probe.place(value, state, state.filters - 1..state.filters).await?;
        }
        if !is_placed {
            return Ok(Added::Full);
        }
        state.items = state.items.saturating_add(1);
        let leading = [Item::Argument(b"NOCREATE"), Item::Argument(b"ITEMS")];
        value.describe(|steps| steps.add("cf.insert", &leading, &[Item::Added(item)]));
        self.event = Some("cf.add");
        Ok(Added::New)
    }

    /// CF.DEL: removes an item once, and returns whether it was found. An item that was never added
    /// may take the fingerprint of another one with it.
    ///
    /// A filter of up to 1 MiB is compacted once it has lost a tenth of its items.
    pub async fn remove(&mut self, item: &[u8]) -> Result<bool> {
        self.remove_compacting(item, COMPACTED_BYTES_MAX).await
    }

    /// Like [`remove`](Self::remove), for a filter of up to so many bytes.
    pub(crate) async fn remove_compacting(
        &mut self,
        item: &[u8],
        bytes_max: usize,
    ) -> Result<bool> {
        let Self { value, state, .. } = self;
        let Some(slot) = Probe::of(item).find(value, state).await? else { return Ok(false) };
        slot.clear(value).await?;
        state.items = state.items.saturating_sub(1);
        state.deleted = state.deleted.saturating_add(1);
        value.describe(|steps| steps.add_alone("cf.del", &[Item::Removed(item)]));
        if state.should_compact() && value.stored_bytes() <= bytes_max {
            if value.stored_bytes() > COMPACTED_BYTES_MAX {
                // The CF.DEL of a client would not compact a copy.
                value.describe_whole();
            }
            Box::pin(compaction::until_blocked(value, state)).await?;
        }
        self.event = Some("cf.del");
        Ok(true)
    }

    /// CF.COMPACT: moves fingerprints to older sub-filters, and drops the newest ones if they are
    /// empty then. That lowers the error rate.
    pub async fn compact(&mut self) -> Result<()> {
        self.event = Some("cf.compact");
        self.value.describe(|steps| steps.add_alone("cf.compact", &[]));
        compaction::whole(&mut self.value, &mut self.state).await
    }

    /// The figures, with the changes so far.
    pub fn info(&self) -> Info {
        self.state.info()
    }

    /// Stores the changes. Without any, it writes nothing.
    pub async fn commit(mut self) -> Result<()> {
        let Some(event) = self.event else { return Ok(()) };
        self.value.set_state(&self.state.encode().0);
        self.value.commit(event).await
    }
}
