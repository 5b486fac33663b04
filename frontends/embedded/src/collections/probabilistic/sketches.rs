//! The operations of count-min sketches, top-k sketches and t-digests.

use ferrokit_probabilistic::{count_min, t_digest, top_k};

use super::{
    CountMinInfo, CountMinSketch, Dimensions, Distribution, MergeOptions, TDigest, TDigestInfo,
    TopK, TopKEntry, TopKOptions,
};
use crate::Result;
use crate::collections::target::on;

impl CountMinSketch<'_> {
    /// Makes an empty sketch. Fails if the key exists.
    pub async fn create(&self, dimensions: Dimensions) -> Result<()> {
        on!(self.0, |db, key| count_min::create(&mut db, key, dimensions))
    }

    /// Raises the count of an item, and returns its estimate. Counts stop at `u32::MAX`.
    pub async fn incr_by(&self, item: impl AsRef<[u8]> + Send, increment: u64) -> Result<u32> {
        let item = item.as_ref();
        on!(self.0, |db, key| async {
            let mut sketch = count_min::Writer::open(&mut db, key).await?;
            let count = sketch.add(item, increment).await?;
            sketch.commit().await.map(|()| count)
        })
    }

    /// The estimate for an item.
    pub async fn count(&self, item: impl AsRef<[u8]> + Send) -> Result<u32> {
        let item = item.as_ref();
        on!(self.0, |db, key| async {
            count_min::Reader::open(&mut db, key).await?.count(item).await
        })
    }

    /// The figures.
    pub async fn info(&self) -> Result<CountMinInfo> {
        on!(self.0, |db, key| async { Ok(count_min::Reader::open(&mut db, key).await?.info()) })
    }

    /// Replaces the counts by the sum of those of other sketches, each multiplied by its weight. All
    /// must have the same dimensions.
    pub async fn merge<K: AsRef<[u8]> + Sync>(&self, sources: &[(K, i64)]) -> Result<()> {
        let mut admitted = Vec::new();
        for (source, weight) in sources {
            admitted.push((self.0.admit(source.as_ref())?, *weight));
        }
        on!(self.0, |db, key| count_min::merge(&mut db, key, &admitted))
    }
}

impl TopK<'_> {
    /// Makes an empty sketch. Fails if the key exists.
    pub async fn create(&self, options: &TopKOptions) -> Result<()> {
        on!(self.0, |db, key| top_k::create(&mut db, key, options))
    }

    /// Raises the count of an item by up to 100,000. Returns the item that it has pushed out of the
    /// top `k`, if any.
    pub async fn incr_by(
        &self,
        item: impl AsRef<[u8]> + Send,
        increment: u32,
    ) -> Result<Option<Vec<u8>>> {
        let item = item.as_ref();
        on!(self.0, |db, key| async {
            let mut sketch = top_k::Writer::open(&mut db, key).await?;
            let expelled = sketch.add(item, increment).await?;
            sketch.commit().await.map(|()| expelled)
        })
    }

    /// Whether an item is among the top `k`.
    pub async fn contains(&self, item: impl AsRef<[u8]> + Send) -> Result<bool> {
        let item = item.as_ref();
        on!(self.0, |db, key| async {
            top_k::Reader::open(&mut db, key).await?.contains(item).await
        })
    }

    /// Up to `k` items, the most frequent first.
    pub async fn list(&self) -> Result<Vec<TopKEntry>> {
        on!(self.0, |db, key| async { top_k::Reader::open(&mut db, key).await?.list().await })
    }

    /// The settings.
    pub async fn options(&self) -> Result<TopKOptions> {
        on!(self.0, |db, key| async { Ok(top_k::Reader::open(&mut db, key).await?.options()) })
    }
}

impl TDigest<'_> {
    /// Makes an empty digest. A compression of 100 is common; a higher one is more accurate. Fails if
    /// the key exists.
    pub async fn create(&self, compression: u32) -> Result<()> {
        on!(self.0, |db, key| t_digest::create(&mut db, key, compression))
    }

    /// Adds observations, which must be finite.
    pub async fn add(&self, observations: &[f64]) -> Result<()> {
        on!(self.0, |db, key| t_digest::add(&mut db, key, observations))
    }

    /// The observations as of one moment, for any number of estimates.
    pub async fn distribution(&self) -> Result<Distribution> {
        on!(self.0, |db, key| t_digest::distribution(&mut db, key))
    }

    /// The figures, with the lowest and the highest observation.
    pub async fn info(&self) -> Result<TDigestInfo> {
        on!(self.0, |db, key| t_digest::info(&mut db, key))
    }

    /// Drops all observations.
    pub async fn reset(&self) -> Result<()> {
        on!(self.0, |db, key| t_digest::reset(&mut db, key))
    }

    /// Adds the observations of other digests, and makes this one if its key is absent.
    pub async fn merge<K: AsRef<[u8]> + Sync>(
        &self,
        sources: &[K],
        options: MergeOptions,
    ) -> Result<()> {
        let mut admitted = Vec::new();
        for source in sources {
            admitted.push(self.0.admit(source.as_ref())?);
        }
        on!(self.0, |db, key| t_digest::merge(&mut db, key, &admitted, options))
    }
}
