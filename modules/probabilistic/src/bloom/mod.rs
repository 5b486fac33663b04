//! Bloom filters: sets that never forget an item, and claim a few that they were not given.

mod blocked;
mod classic;
mod fingerprints;
mod sizing;
mod state;
mod transfer;

use ferrokit_module::changes::Item;
use ferrokit_module::types::{SmallValue, StateEdit, ValueReader, ValueWriter};
use ferrokit_module::{Db, Result, require};

use self::state::{Shape, State};
use self::transfer::describe_creation;
pub(crate) use self::transfer::fuzz;
pub use self::transfer::{BloomFilter, load_chunk};
use crate::Added;
use crate::errors::FILTER_EXISTS;

/// A higher error rate is treated as this one, as in Redis.
pub const ERROR_RATE_MAX: f64 = 0.25;

/// The settings of a new filter. The defaults are those of Redis.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Options {
    /// The share of absent items that the filter may claim, also after it has grown.
    pub error_rate: f64,
    /// The items that it is made for.
    pub capacity: u64,
    /// Each step of growth is so many times the one before. With 0 the filter does not grow.
    pub expansion: u32,
    /// How it places its bits.
    pub layout: Layout,
}

impl Default for Options {
    fn default() -> Self {
        Self { error_rate: 0.01, capacity: 100, expansion: 2, layout: Layout::Blocked }
    }
}

/// How a filter places its bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    /// An item costs one page, and two once the filter has grown.
    Blocked,
    /// As Redis does, so that both give the same answers and can exchange chunks. An item costs a page
    /// for each of its bits, in each sub-filter.
    Classic,
}

/// The figures of a filter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Info {
    /// The items that it takes before its next step of growth.
    pub capacity: u64,
    /// The bytes of its bits and fingerprints. Blocks of zeros are counted, but not stored.
    pub bytes: u64,
    /// One more than its steps of growth.
    pub filters: u64,
    /// The items that were new to it.
    pub items: u64,
    /// See [`Options::expansion`].
    pub expansion: u32,
    /// How it places its bits.
    pub layout: Layout,
}

/// BF.RESERVE: makes an empty filter, in the same time at any capacity.
///
/// # Errors
/// The key exists; an option is out of range.
pub async fn create(db: &mut Db<'_>, key: &[u8], options: &Options) -> Result<()> {
    let state = State::new(options)?;
    let mut value = db.write_value::<BloomFilter>(key).await?;
    require(!value.exists(), FILTER_EXISTS)?;
    value.set_state(&state.encode().0);
    value.describe(|steps| describe_creation(steps, options, &state));
    value.commit("bf.reserve").await
}

/// BF.EXISTS for one item. For a small filter this is quicker than a [`Reader`].
#[inline]
pub async fn contains(db: &mut Db<'_>, key: &[u8], item: &[u8]) -> Result<bool> {
    let in_small = |value: SmallValue<'_>| match State::parse(value.state())?.shape {
        Shape::Blocked(blocked) => blocked.contains_in_small(value, item),
        Shape::Classic(_) => None,
    };
    match db.read_small_value::<BloomFilter, _>(key, in_small).await? {
        Some(is_found) => Ok(is_found),
        None => Reader::open(db, key).await?.contains(item).await,
    }
}

/// BF.ADD for one item. For a small filter this is quicker than a [`Writer`]. If the key is absent,
/// `if_absent` gives the options of a new filter, or an error.
#[inline]
pub async fn add(
    db: &mut Db<'_>,
    key: &[u8],
    item: &[u8],
    if_absent: impl FnOnce() -> Result<Options>,
) -> Result<Added> {
    let to_small = |edit: &mut StateEdit<'_>| {
        let mut state = State::parse(edit.state())?;
        let Shape::Blocked(blocked) = &mut state.shape else { return None };
        let added = blocked.add_to_small(edit, item)?;
        match added {
            Added::New => edit.write(0, &state.encode().0),
            Added::Present | Added::Full => edit.keep_value(),
        }
        Some(added)
    };
    if let Some(added) = db.edit_state::<BloomFilter, _>(key, to_small).await? {
        return Ok(added);
    }
    let mut filter = Writer::open(db, key, if_absent).await?;
    let added = filter.add(item).await?;
    filter.commit().await?;
    Ok(added)
}

/// A filter that is open for reading.
pub struct Reader<'c> {
    value: ValueReader<'c>,
    /// `None` if the key is absent.
    state: Option<State>,
}

impl<'c> Reader<'c> {
    /// Opens a filter. An absent one contains nothing.
    #[inline]
    pub async fn open(db: &'c mut Db<'_>, key: &'c [u8]) -> Result<Self> {
        let value = db.read_value::<BloomFilter>(key).await?;
        let state = value.exists().then(|| State::of(&value)).transpose()?;
        Ok(Self { value, state })
    }

    /// BF.EXISTS: whether an item may have been added.
    #[inline]
    pub async fn contains(&mut self, item: &[u8]) -> Result<bool> {
        match self.state.as_ref().map(|state| &state.shape) {
            None => Ok(false),
            Some(Shape::Blocked(blocked)) => blocked.contains(&mut self.value, item).await,
            Some(Shape::Classic(chain)) => Box::pin(chain.contains(&mut self.value, item)).await,
        }
    }

    /// BF.INFO: `None` if the key is absent.
    pub fn info(&self) -> Option<Info> {
        self.state.as_ref().map(State::info)
    }

    /// BF.DEBUG: a line for each part.
    pub(crate) fn describe(&self) -> Option<Vec<String>> {
        self.state.as_ref().map(|state| match &state.shape {
            Shape::Blocked(blocked) => blocked.describe(),
            Shape::Classic(chain) => chain.describe(),
        })
    }
}

/// A filter that is open for additions.
pub struct Writer<'c> {
    value: ValueWriter<'c>,
    state: State,
    is_changed: bool,
}

impl<'c> Writer<'c> {
    /// Opens a filter. If the key is absent, `if_absent` gives the options of a new one, or an error.
    #[inline]
    pub async fn open(
        db: &'c mut Db<'_>,
        key: &'c [u8],
        if_absent: impl FnOnce() -> Result<Options>,
    ) -> Result<Self> {
        let mut value = db.write_value::<BloomFilter>(key).await?;
        if value.exists() {
            return Ok(Self { state: State::of(&value)?, value, is_changed: false });
        }
        let options = if_absent()?;
        let state = State::new(&options)?;
        value.describe(|steps| describe_creation(steps, &options, &state));
        Ok(Self { value, state, is_changed: true })
    }

    /// BF.ADD.
    #[inline]
    pub async fn add(&mut self, item: &[u8]) -> Result<Added> {
        let Self { value, state: State { expansion, shape }, .. } = self;
        let added = match shape {
            Shape::Blocked(blocked) => blocked.add(value, item, *expansion > 0).await?,
            Shape::Classic(chain) => Box::pin(chain.add(value, item, *expansion)).await?,
        };
        if added == Added::New {
            self.is_changed = true;
            self.value.describe(|steps| steps.add("bf.madd", &[], &[Item::Added(item)]));
        }
        Ok(added)
    }

    /// Stores the additions. Without any, it writes nothing.
    #[inline]
    pub async fn commit(mut self) -> Result<()> {
        if !self.is_changed {
            return Ok(());
        }
        self.value.set_state(&self.state.encode().0);
        self.value.commit("bf.add").await
    }
}
