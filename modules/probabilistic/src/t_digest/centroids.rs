//! [`Centroid`]: observations that are close to each other, as their mean and their number.

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Centroid {
    pub(super) mean: f64,
    pub(super) weight: u64,
}

/// Sorts centroids, and joins neighbours as far as the compression allows. At most about twice the
/// compression remain.
///
/// A centroid at the quantile `q` may weigh in proportion to `q * (1 - q)`. That is the paper's scale
/// function k2. The first and the last observation stay alone.
pub(super) fn merge(centroids: &mut Vec<Centroid>, compression: u32) {
    centroids.sort_by(|one, other| one.mean.total_cmp(&other.mean));
    let total = centroids.iter().map(|it| it.weight).sum::<u64>() as f64;
    let compression = f64::from(compression);
    // Half the paper's normalizer, which spends twice as many centroids on accuracy.
    let normalizer = 2.0 * (total / compression).max(1.0).ln() + 12.0;
    let weight_max = |before: f64| before * (total - before) / total * normalizer / compression;
    let mut before = 0.0;
    centroids.dedup_by(|next, current| {
        let weight = (current.weight + next.weight) as f64;
        if weight > weight_max(before).min(weight_max(before + weight)) {
            before += current.weight as f64;
            return false;
        }
        current.mean = interpolate(current.mean, next.mean, next.weight as f64 / weight);
        current.weight += next.weight;
        true
    });
}

/// The number at a fraction of the way from `low` to `high`. It neither overflows nor leaves them.
pub(super) fn interpolate(low: f64, high: f64, fraction: f64) -> f64 {
    let half_step = (high / 2.0 - low / 2.0) * fraction;
    (low + half_step + half_step).max(low).min(high)
}
