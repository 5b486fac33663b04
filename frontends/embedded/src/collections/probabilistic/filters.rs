//! The operations of Bloom and cuckoo filters.

use ferrokit_probabilistic::{bloom, cuckoo};

use super::{
    Added, BloomFilter, BloomInfo, BloomOptions, Chunk, CuckooFilter, CuckooInfo, CuckooOptions,
};
use crate::Result;
use crate::collections::target::on;

/// Defines the operations that both filters have.
macro_rules! shared {
    ($filter:ident, $options:ty, $info:ty) => {
        /// Makes an empty filter, in the same time at any capacity. Fails if the key exists.
        pub async fn create(&self, options: &$options) -> Result<()> {
            on!(self.0, |db, key| $filter::create(&mut db, key, options))
        }

        /// Adds an item, and makes the filter if the key is absent.
        pub async fn add(&self, item: impl AsRef<[u8]> + Send) -> Result<Added> {
            Ok(self.add_all(&[item.as_ref()]).await?[0])
        }

        /// Whether an item may have been added.
        pub async fn contains(&self, item: impl AsRef<[u8]> + Send) -> Result<bool> {
            Ok(self.contains_each(&[item.as_ref()]).await?[0])
        }

        /// Like [`contains`](Self::contains), for several items as of one moment.
        pub async fn contains_each<I: AsRef<[u8]> + Sync>(&self, items: &[I]) -> Result<Vec<bool>> {
            on!(self.0, |db, key| async {
                let mut filter = $filter::Reader::open(&mut db, key).await?;
                let mut answers = Vec::with_capacity(items.len());
                for item in items {
                    answers.push(filter.contains(item.as_ref()).await?);
                }
                Ok(answers)
            })
        }

        /// The figures. `None` if the key is absent.
        pub async fn info(&self) -> Result<Option<$info>> {
            on!(self.0, |db, key| async { Ok($filter::Reader::open(&mut db, key).await?.info()) })
        }

        /// The chunk behind the one with this iterator, or with 0 the first. `None` at the end. The
        /// filter must not change between the calls.
        pub async fn next_chunk(&self, iterator: u64) -> Result<Option<Chunk>> {
            on!(self.0, |db, key| async {
                $filter::Reader::open(&mut db, key).await?.next_chunk(iterator).await
            })
        }

        /// Stores a chunk from ferrokit or from Redis. The first one replaces the filter.
        pub async fn load_chunk(&self, chunk: &Chunk) -> Result<()> {
            on!(self.0, |db, key| $filter::load_chunk(&mut db, key, chunk.iterator, &chunk.data))
        }
    };
}

impl BloomFilter<'_> {
    shared!(bloom, BloomOptions, BloomInfo);

    /// Like [`add`](Self::add), for several items in one write.
    pub async fn add_all<I: AsRef<[u8]> + Sync>(&self, items: &[I]) -> Result<Vec<Added>> {
        on!(self.0, |db, key| async {
            let mut filter = bloom::Writer::open(&mut db, key, || Ok(Default::default())).await?;
            let mut outcomes = Vec::with_capacity(items.len());
            for item in items {
                outcomes.push(filter.add(item.as_ref()).await?);
            }
            filter.commit().await.map(|()| outcomes)
        })
    }
}

impl CuckooFilter<'_> {
    shared!(cuckoo, CuckooOptions, CuckooInfo);

    /// Like [`add`](Self::add), for several items in one write. An item is added again if the filter
    /// has it. A filter is full at 32 sub-filters.
    pub async fn add_all<I: AsRef<[u8]> + Sync>(&self, items: &[I]) -> Result<Vec<Added>> {
        on!(self.0, |db, key| async {
            let mut filter = cuckoo::Writer::open(&mut db, key, || Ok(Default::default())).await?;
            let mut outcomes = Vec::with_capacity(items.len());
            for item in items {
                outcomes.push(filter.add(item.as_ref(), || cuckoo::DEFAULT_FILTERS_MAX).await?);
            }
            filter.commit().await.map(|()| outcomes)
        })
    }

    /// Adds an item unless the filter seems to have it.
    pub async fn add_if_absent(&self, item: impl AsRef<[u8]> + Send) -> Result<Added> {
        let item = item.as_ref();
        on!(self.0, |db, key| async {
            let mut filter = cuckoo::Writer::open(&mut db, key, || Ok(Default::default())).await?;
            if filter.contains(item).await? {
                return Ok(Added::Present);
            }
            let added = filter.add(item, || cuckoo::DEFAULT_FILTERS_MAX).await?;
            filter.commit().await.map(|()| added)
        })
    }

    /// How often an item is in the filter, or more.
    pub async fn count(&self, item: impl AsRef<[u8]> + Send) -> Result<u64> {
        let item = item.as_ref();
        on!(self.0, |db, key| async { cuckoo::Reader::open(&mut db, key).await?.count(item).await })
    }

    /// Removes an item once, and returns whether it was found. Fails if the key is absent. An item
    /// that was never added may take another one with it.
    pub async fn remove(&self, item: impl AsRef<[u8]> + Send) -> Result<bool> {
        let item = item.as_ref();
        on!(self.0, |db, key| async {
            let mut filter = cuckoo::Writer::open_existing(&mut db, key).await?;
            let was_found = filter.remove(item).await?;
            filter.commit().await.map(|()| was_found)
        })
    }

    /// Moves items to older sub-filters, and drops the newest ones if they are empty then.
    pub async fn compact(&self) -> Result<()> {
        on!(self.0, |db, key| async {
            let mut filter = cuckoo::Writer::open_existing(&mut db, key).await?;
            filter.compact().await?;
            filter.commit().await
        })
    }
}
