//! The order of interleaved rounds, their medians, and ratios with their spread.

use serde::{Deserialize, Serialize};

/// The median of per-round ratios, and how far they lie apart.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Ratio {
    /// The median.
    pub median: f64,
    /// The least.
    pub min: f64,
    /// The greatest.
    pub max: f64,
    /// How many rounds there are.
    pub rounds: usize,
}

impl Ratio {
    /// The ratios of `subject` to `baseline`, round by round. `None` if no round has both.
    pub fn of(subject: &[f64], baseline: &[f64]) -> Option<Self> {
        let ratios: Vec<f64> = subject
            .iter()
            .zip(baseline)
            .filter(|(_, baseline)| **baseline > 0.0)
            .map(|(subject, baseline)| subject / baseline)
            .collect();
        Some(Self {
            median: median(&ratios)?,
            min: ratios.iter().copied().fold(f64::INFINITY, f64::min),
            max: ratios.iter().copied().fold(f64::NEG_INFINITY, f64::max),
            rounds: ratios.len(),
        })
    }
}

/// The ratio that stands beside two medians in a table. A reader who divides them must arrive at
/// it, which the median of the rounds' ratios does not ensure.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct TableRatio {
    pub(crate) of_medians: f64,
    /// The spread is taken round by round, so that a drift of the machine does not widen it.
    #[serde(flatten)]
    pub(crate) by_round: Ratio,
}

impl TableRatio {
    /// `None` if no round has both, or if the median of `baseline` is zero.
    pub(crate) fn of(subject: &[f64], baseline: &[f64]) -> Option<Self> {
        let of_medians = ratio_of_medians(subject, baseline)?;
        let by_round = Ratio::of(subject, baseline)?;
        Some(Self { of_medians, by_round })
    }
}

pub(crate) fn ratio_of_medians(subject: &[f64], baseline: &[f64]) -> Option<f64> {
    let divisor = median(baseline).filter(|divisor| *divisor > 0.0)?;
    Some(median(subject)? / divisor)
}

/// The round and the subject of each turn. Another subject begins each round.
pub(crate) fn turns(rounds: usize, subjects: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..rounds * subjects).map(move |turn| {
        let round = turn / subjects;
        (round, (round + turn) % subjects)
    })
}

/// The median. For an even number of values, the mean of the two in the middle. `None` without
/// values.
pub fn median(values: &[f64]) -> Option<f64> {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let upper = *sorted.get(sorted.len() / 2)?;
    if sorted.len() % 2 == 1 {
        return Some(upper);
    }
    let lower = *sorted.get(sorted.len() / 2 - 1)?;
    Some((lower + upper) / 2.0)
}

pub(crate) fn geometric_mean(values: impl ExactSizeIterator<Item = f64>) -> f64 {
    let count = values.len() as f64;
    (values.map(f64::ln).sum::<f64>() / count).exp()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_subject_begins_each_round() {
        let order: Vec<_> = turns(2, 3).collect();
        assert_eq!(order, [(0, 0), (0, 1), (0, 2), (1, 1), (1, 2), (1, 0)]);
    }

    #[test]
    fn the_median_is_in_the_middle() {
        assert_eq!(median(&[]), None);
        assert_eq!(median(&[3.0]), Some(3.0));
        assert_eq!(median(&[9.0, 1.0, 5.0]), Some(5.0));
        assert_eq!(median(&[9.0, 1.0, 5.0, 2.0]), Some(3.5));
    }

    #[test]
    fn json_has_the_ratio_of_the_medians_beside_the_median_of_the_ratios() {
        let ratio = TableRatio::of(&[2.0, 6.0, 10.0], &[1.0, 4.0, 5.0]).unwrap();
        let expected = r#"{"of_medians":1.5,"median":2.0,"min":1.5,"max":2.0,"rounds":3}"#;
        assert_eq!(serde_json::to_string(&ratio).unwrap(), expected);
        assert_eq!(TableRatio::of(&[1.0; 3], &[0.0, 0.0, 1.0]), None);
    }

    #[test]
    fn ratios_are_taken_round_by_round() {
        // The machine becomes slower by half from round to round, but the ratio stays.
        let ratio = Ratio::of(&[400.0, 200.0, 110.0], &[200.0, 100.0, 50.0]).unwrap();
        assert_eq!(ratio, Ratio { median: 2.0, min: 2.0, max: 2.2, rounds: 3 });
        assert_eq!(Ratio::of(&[1.0], &[]), None);
        assert_eq!(Ratio::of(&[1.0], &[0.0]), None);
    }
}
