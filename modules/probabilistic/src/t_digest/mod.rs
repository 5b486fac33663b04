//! t-digests (Dunning and Ertl, 2019): quantiles and ranks of many numbers, best near the extremes.
//!
//! An addition appends to a buffer. When that is full, it is merged into the centroids. A read merges
//! a copy, and so never writes.

mod centroids;
mod distribution;
mod stored;
mod transfer;

use ferrokit_module::changes::Item;
use ferrokit_module::work::Holding;
use ferrokit_module::{Db, End, Result, require};

use self::centroids::Centroid;
pub use self::distribution::Distribution;
pub use self::stored::Info;
pub use self::transfer::TDigest;
use crate::errors::{DIGEST_EXISTS, NO_DIGESTS, NOT_FINITE};
use crate::steps::{add_words, text_of};

/// The compression of Redis' digests, unless another one is named.
pub const DEFAULT_COMPRESSION: u32 = 100;
/// The highest compression. A read sorts up to six times as many numbers without a pause.
pub const COMPRESSION_MAX: u32 = 100_000;
/// A centroid while it is sorted, or with its knots in a [`Distribution`].
const BYTES_PER_CENTROID: usize = 64;

/// The options of [`merge`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MergeOptions {
    /// The compression afterwards. Otherwise the destination keeps its own, and a new or replaced one
    /// gets the highest of the sources.
    pub compression: Option<u32>,
    /// Whether the observations of the destination are dropped.
    pub replaces: bool,
}

/// TDIGEST.CREATE: makes an empty digest. A higher compression is more accurate, and larger.
///
/// # Errors
/// The key exists; the compression is out of range.
pub async fn create(db: &mut Db<'_>, key: &[u8], compression: u32) -> Result<()> {
    let info = Info::new(compression)?;
    let mut value = db.write_value::<TDigest>(key).await?;
    require(!value.exists(), DIGEST_EXISTS)?;
    info.store(&mut value);
    value.describe(|steps| {
        add_words(steps, "tdigest.create", &format!("COMPRESSION {compression}"))
    });
    value.commit("tdigest.create").await
}

/// TDIGEST.RESET: drops all observations.
///
/// # Errors
/// The key is absent.
pub async fn reset(db: &mut Db<'_>, key: &[u8]) -> Result<()> {
    let mut value = db.write_value::<TDigest>(key).await?;
    let info = Info::new(Info::of(&value)?.compression)?;
    value.deque_remove_range(0..value.deque_len()).await?;
    info.store(&mut value);
    value.describe(|steps| steps.add_alone("tdigest.reset", &[]));
    value.commit("tdigest.reset").await
}

/// TDIGEST.ADD: adds all observations, or none.
///
/// # Errors
/// The key is absent; a number is not finite.
#[inline]
pub async fn add(db: &mut Db<'_>, key: &[u8], observations: &[f64]) -> Result<()> {
    require(observations.iter().all(|it| it.is_finite()), NOT_FINITE)?;
    let mut value = db.write_value::<TDigest>(key).await?;
    let mut info = Info::of(&value)?;
    for observation in observations {
        if value.deque_len() as u64 >= info.capacity() {
            Box::pin(stored::merge_buffer(&mut value, &mut info)).await?;
        }
        info.note(*observation, *observation, 1)?;
        value.deque_push(End::Back, &observation.to_le_bytes()).await?;
        value.describe(|steps| {
            steps.add("tdigest.add", &[], &[Item::Pushed(text_of(*observation).as_bytes())]);
        });
    }
    info.store(&mut value);
    value.commit("tdigest.add").await
}

/// TDIGEST.INFO, TDIGEST.MIN and TDIGEST.MAX. It reads no centroid.
///
/// # Errors
/// The key is absent.
pub async fn info(db: &mut Db<'_>, key: &[u8]) -> Result<Info> {
    Info::of(&db.read_value::<TDigest>(key).await?)
}

/// The observations as of one moment, for any number of estimates.
///
/// # Errors
/// The key is absent.
pub async fn distribution(db: &mut Db<'_>, key: &[u8]) -> Result<Distribution> {
    let mut value = db.read_value::<TDigest>(key).await?;
    let info = Info::of(&value)?;
    let _memory = Holding::of(value.deque_len() * BYTES_PER_CENTROID)?;
    let mut centroids = stored::centroids(&mut value, &info).await?;
    centroids::merge(&mut centroids, info.compression);
    Ok(Distribution::new(centroids, &info))
}

/// TDIGEST.MERGE: adds the observations of `sources` to a digest, and makes that if it is absent.
///
/// # Errors
/// A source is absent; the compression is out of range.
pub async fn merge(
    db: &mut Db<'_>,
    key: &[u8],
    sources: &[&[u8]],
    options: MergeOptions,
) -> Result<()> {
    require(!sources.is_empty(), NO_DIGESTS)?;
    let keys = db.key_set([&[key], sources].concat());
    let mut scope = db.begin(keys).await;
    let mut inside = db.within(&mut scope);
    let is_kept = inside.write_value::<TDigest>(key).await?.exists() && !options.replaces;
    let mut inputs = sources.to_vec();
    let mut compression = 0;
    for source in sources {
        compression = compression.max(info(&mut inside, source).await?.compression);
        inside.store().pause().await;
    }
    if is_kept {
        inputs.push(key);
        compression = info(&mut inside, key).await?.compression;
    }
    let mut merged = Info::new(options.compression.unwrap_or(compression))?;
    let mut memory = Holding::default();
    let centroids = gather(&mut inside, &inputs, &mut merged, &mut memory).await?;
    let mut value = inside.write_value::<TDigest>(key).await?;
    stored::replace(&mut value, &mut merged, centroids).await?;
    merged.store(&mut value);
    value.commit("tdigest.merge").await?;
    db.commit(scope).await
}

/// Collects the centroids of digests, and notes their observations in `merged`.
async fn gather(
    db: &mut Db<'_>,
    keys: &[&[u8]],
    merged: &mut Info,
    memory: &mut Holding,
) -> Result<Vec<Centroid>> {
    let mut all = Vec::new();
    for key in keys {
        let mut value = db.read_value::<TDigest>(key).await?;
        let info = Info::of(&value)?;
        merged.note(info.min, info.max, info.observations)?;
        memory.raise_to((all.len() + value.deque_len()) * BYTES_PER_CENTROID)?;
        all.extend(stored::centroids(&mut value, &info).await?);
        if all.len() as u64 > merged.capacity() {
            centroids::merge(&mut all, merged.compression);
        }
        drop(value);
        db.store().pause().await;
    }
    Ok(all)
}

/// Whatever the observations, the quantiles ascend and the fractions lie between 0 and 1.
pub(crate) fn fuzz(bytes: &[u8]) {
    let Ok(mut info) = Info::new(5) else { return };
    let mut centroids = Vec::new();
    for mean in bytes.as_chunks().0.iter().map(|bytes| f64::from_le_bytes(*bytes)) {
        if mean.is_finite() && info.note(mean, mean, 1).is_ok() {
            centroids.push(Centroid { mean, weight: 1 });
        }
    }
    centroids::merge(&mut centroids, info.compression);
    assert!(info.describes(&centroids));
    let distribution = Distribution::new(centroids, &info);
    let values = Vec::from_iter((0..info.observations).map(|rank| distribution.by_rank(rank)));
    assert!(values.is_sorted());
    assert!(values.iter().all(|value| (0.0..=1.0).contains(&distribution.cdf(*value))));
}
