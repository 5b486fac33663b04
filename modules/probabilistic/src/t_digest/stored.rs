//! A digest in the parts of a value. The state has its [`Info`]. The deque has the centroids, and
//! behind them the observations that are not merged yet.

use std::ops::ControlFlow;

use ferrokit_module::types::{ValueReader, ValueWriter};
use ferrokit_module::{End, Result, pace, require};

use super::COMPRESSION_MAX;
use super::centroids::{self, Centroid};
use crate::errors::{DAMAGED, NO_COMPRESSION, NO_DIGEST, WEIGHT_OVERFLOW, compression_above};
use crate::fields::{Fields, Record, state_fields};

/// So that each rank fits a reply.
const OBSERVATIONS_MAX: u64 = i64::MAX.cast_unsigned();

/// The figures of a digest.
#[derive(Debug, Clone, Copy, PartialEq)]
#[non_exhaustive]
pub struct Info {
    /// The compression.
    pub compression: u32,
    /// All observations.
    pub observations: u64,
    /// The lowest one, or NaN if there is none.
    pub min: f64,
    /// The highest one, or NaN if there is none.
    pub max: f64,
    /// The centroids.
    pub merged_nodes: u64,
    /// The observations that wait to be merged.
    pub unmerged_nodes: u64,
    /// How often observations have been merged.
    pub merges: u64,
    /// The bytes that the digest takes.
    pub bytes: u64,
}

impl Info {
    /// The most centroids and waiting observations together.
    pub fn capacity(&self) -> u64 {
        6 * u64::from(self.compression) + 10
    }

    pub(super) fn new(compression: u32) -> Result<Self> {
        require(compression > 0, NO_COMPRESSION)?;
        if compression > COMPRESSION_MAX {
            return Err(compression_above(COMPRESSION_MAX));
        }
        Ok(Self {
            compression,
            observations: 0,
            min: f64::NAN,
            max: f64::NAN,
            merged_nodes: 0,
            unmerged_nodes: 0,
            merges: 0,
            bytes: 0,
        })
    }

    #[inline]
    pub(super) fn of(value: &ValueReader<'_>) -> Result<Self> {
        require(value.exists(), NO_DIGEST)?;
        Self::parse(value).ok_or(DAMAGED)
    }

    #[inline]
    pub(super) fn parse(value: &ValueReader<'_>) -> Option<Self> {
        let mut fields = state_fields(value.state())?;
        let mut info = Self::new(fields.u32()?).ok()?;
        info.observations = fields.u64()?;
        info.min = fields.f64()?;
        info.max = fields.f64()?;
        info.merged_nodes = fields.u64()?;
        info.merges = fields.u64()?;
        info.unmerged_nodes = (value.deque_len() as u64).checked_sub(info.merged_nodes)?;
        info.bytes = value.stored_bytes() as u64;
        let has_extremes = info.min.is_finite() && info.max.is_finite();
        let is_valid = fields.is_empty()
            && (info.unmerged_nodes..=OBSERVATIONS_MAX).contains(&info.observations)
            && if info.observations > 0 {
                has_extremes
            } else {
                info.min.is_nan() && info.max.is_nan()
            };
        is_valid.then_some(info)
    }

    #[inline]
    pub(super) fn store(&self, value: &mut ValueWriter<'_>) {
        let mut record = Record::of_state();
        record.put(self.compression.to_le_bytes());
        record.put(self.observations.to_le_bytes());
        record.put(self.min.to_le_bytes());
        record.put(self.max.to_le_bytes());
        record.put(self.merged_nodes.to_le_bytes());
        record.put(self.merges.to_le_bytes());
        value.set_state(&record.0);
    }

    /// Counts observations with these extremes.
    #[inline]
    pub(super) fn note(&mut self, min: f64, max: f64, count: u64) -> Result<()> {
        require(count <= OBSERVATIONS_MAX - self.observations, WEIGHT_OVERFLOW)?;
        self.observations += count;
        // These two ignore a NaN.
        self.min = self.min.min(min);
        self.max = self.max.max(max);
        Ok(())
    }

    /// Whether centroids are those of these observations.
    pub(super) fn describes(&self, centroids: &[Centroid]) -> bool {
        let is_inside = |it: &Centroid| it.weight > 0 && (self.min..=self.max).contains(&it.mean);
        let weight: u128 = centroids.iter().map(|it| u128::from(it.weight)).sum();
        weight == self.observations.into() && centroids.iter().all(is_inside)
    }
}

/// The centroids, and each waiting observation as one more.
pub(super) async fn centroids(value: &mut ValueReader<'_>, info: &Info) -> Result<Vec<Centroid>> {
    let len = value.deque_len();
    let mut centroids = Vec::with_capacity(len);
    let mut collect = |element: &[u8]| {
        let mut fields = Fields(element);
        let Some(mean) = fields.f64() else { return ControlFlow::Break(()) };
        centroids.push(Centroid { mean, weight: fields.u64().unwrap_or(1) });
        ControlFlow::Continue(())
    };
    value.deque_visit(0..len, End::Front, &mut collect).await?;
    // The caller sorts them.
    pace::note_work(len / 16);
    require(centroids.len() == len && info.describes(&centroids), DAMAGED)?;
    Ok(centroids)
}

/// Merges the waiting observations into the centroids.
pub(super) async fn merge_buffer(value: &mut ValueWriter<'_>, info: &mut Info) -> Result<()> {
    let centroids = centroids(value, info).await?;
    replace(value, info, centroids).await
}

/// Merges centroids, and stores them in place of all others. The caller stores `info`.
pub(super) async fn replace(
    value: &mut ValueWriter<'_>,
    info: &mut Info,
    mut centroids: Vec<Centroid>,
) -> Result<()> {
    centroids::merge(&mut centroids, info.compression);
    info.merges = info.merges.saturating_add(1);
    value.deque_remove_range(0..value.deque_len()).await?;
    append(value, info, &centroids).await
}

/// Stores centroids in an empty deque.
pub(super) async fn append(
    value: &mut ValueWriter<'_>,
    info: &mut Info,
    centroids: &[Centroid],
) -> Result<()> {
    for Centroid { mean, weight } in centroids {
        let element = [mean.to_le_bytes(), weight.to_le_bytes()];
        value.deque_push(End::Back, element.as_flattened()).await?;
    }
    info.merged_nodes = centroids.len() as u64;
    Ok(())
}
