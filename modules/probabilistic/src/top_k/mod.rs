//! Top-k sketches: the items that were added most often, by HeavyKeeper (Gong et al., ATC 2018).
//!
//! Rows of counters estimate how often an item has come, and a heap keeps the `k` highest estimates.

mod counters;
mod draws;
mod heap;
mod options;
mod transfer;

use ferrokit_module::types::{ValueReader, ValueWriter};
use ferrokit_module::{Db, Result, require, unless_wrong_type};

use self::draws::Draws;
pub use self::heap::Entry;
pub use self::options::{DEPTH_MAX, Options};
pub use self::transfer::TopK;
use crate::errors::{TOP_K_EXISTS, TOP_K_INCREMENT};
use crate::steps::{add_counted, add_words, text_of};

/// The largest increment, as in Redis. An addition may take a step for each unit.
pub const INCREMENT_MAX: u32 = 100_000;

/// TOPK.RESERVE: makes an empty sketch, in the same time at any size.
///
/// # Errors
/// The key exists; an option is out of range.
pub async fn create(db: &mut Db<'_>, key: &[u8], options: &Options) -> Result<()> {
    options.check()?;
    let opened = db.write_value::<TopK>(key).await;
    let mut value = unless_wrong_type(opened)?.ok_or(TOP_K_EXISTS)?;
    require(!value.exists(), TOP_K_EXISTS)?;
    value.set_state(&options.encode().0);
    value.describe(|steps| {
        let Options { k, width, depth, decay } = *options;
        add_words(steps, "topk.reserve", &format!("{k} {width} {depth} {}", text_of(decay)));
    });
    value.commit("topk.reserve").await
}

/// A sketch that is open for reading.
pub struct Reader<'c> {
    value: ValueReader<'c>,
    options: Options,
}

impl<'c> Reader<'c> {
    /// Opens a sketch that must exist.
    pub async fn open(db: &'c mut Db<'_>, key: &'c [u8]) -> Result<Self> {
        let value = db.read_value::<TopK>(key).await?;
        Ok(Self { options: Options::of(&value)?, value })
    }

    /// TOPK.QUERY: whether an item is among the top `k`.
    pub async fn contains(&mut self, item: &[u8]) -> Result<bool> {
        Ok(heap::position_of(&mut self.value, item).await?.is_some())
    }

    /// TOPK.COUNT: the estimate for any item. It tends to be too low.
    pub async fn count(&mut self, item: &[u8]) -> Result<u32> {
        counters::estimate(&mut self.value, &self.options, item).await
    }

    /// TOPK.LIST: up to `k` items, the most frequent first.
    pub async fn list(&mut self) -> Result<Vec<Entry>> {
        let mut entries = heap::entries(&mut self.value).await?;
        entries.retain(|entry| entry.count > 0);
        entries.sort_by_key(|entry| std::cmp::Reverse(entry.count));
        Ok(entries)
    }

    /// TOPK.INFO.
    pub fn options(&self) -> Options {
        self.options
    }
}

/// A sketch that is open for additions.
pub struct Writer<'c> {
    value: ValueWriter<'c>,
    options: Options,
    draws: Draws,
}

impl<'c> Writer<'c> {
    /// Opens a sketch that must exist.
    pub async fn open(db: &'c mut Db<'_>, key: &'c [u8]) -> Result<Self> {
        let value = db.write_value::<TopK>(key).await?;
        Ok(Self { options: Options::of(&value)?, value, draws: Draws::default() })
    }

    /// TOPK.INCRBY: returns the item that this one has pushed out of the top `k`, if any.
    ///
    /// # Errors
    /// The increment is above [`INCREMENT_MAX`].
    pub async fn add(&mut self, item: &[u8], increment: u32) -> Result<Option<Vec<u8>>> {
        require(increment <= INCREMENT_MAX, TOP_K_INCREMENT)?;
        let Self { value, options, draws } = self;
        let count = counters::add(value, options, draws, (item, increment)).await?;
        value.describe(|steps| add_counted(steps, "topk.incrby", item, increment.into()));
        heap::offer(value, options.k, item, count).await
    }

    /// Stores the additions.
    pub async fn commit(mut self) -> Result<()> {
        self.draws.store(&mut self.value).await?;
        self.value.commit("topk.add").await
    }
}
