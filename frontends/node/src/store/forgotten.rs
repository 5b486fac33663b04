//! [`Forgotten`]: the times of the transaction ids whose records were removed.
//!
//! Such an id must stay refused, also if the clock returns to its time. A single lower bound would
//! not do: after a run with a clock far ahead, it would refuse every id for years.

use std::ops::RangeInclusive;

use ferrokit_engine::UnixMillis;

/// Beyond this number, the two closest spans are joined.
const SPANS_MAX: usize = 16;
/// Spans that are this close are always joined.
const GAP_MS: u64 = 60_000;

/// Spans of Unix milliseconds, rising, without overlaps.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Forgotten(Vec<RangeInclusive<u64>>);

impl Forgotten {
    /// `None` if the bytes are not those of [`encode`](Self::encode).
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (numbers, []) = bytes.as_chunks() else { return None };
        let numbers: Vec<_> = numbers.iter().copied().map(u64::from_le_bytes).collect();
        let (spans, []) = numbers.as_chunks() else { return None };
        numbers.is_sorted().then(|| Self(spans.iter().map(|&[first, last]| first..=last).collect()))
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let numbers = self.0.iter().flat_map(|span| [*span.start(), *span.end()]);
        numbers.flat_map(u64::to_le_bytes).collect()
    }

    /// The first time from `time` on that is not forgotten.
    pub(super) fn first_free(&self, time: UnixMillis) -> UnixMillis {
        let skip = |time, span: &RangeInclusive<u64>| match span.contains(&time) {
            true => span.end().saturating_add(1),
            false => time,
        };
        UnixMillis(self.0.iter().fold(time.0, skip))
    }

    pub(super) fn insert(&mut self, UnixMillis(time): UnixMillis) {
        let place = self.0.partition_point(|span| *span.end() < time);
        if self.0.get(place).is_some_and(|span| span.contains(&time)) {
            return;
        }
        self.0.insert(place, time..=time);
        self.join_close_spans();
    }

    pub(super) fn absorb(&mut self, other: Self) {
        self.0.extend(other.0);
        self.0.sort_by_key(|span| *span.start());
        self.join_close_spans();
    }

    fn join_close_spans(&mut self) {
        while let Some((gap_ms, at)) = self.smallest_gap()
            && (gap_ms <= GAP_MS || self.0.len() > SPANS_MAX)
        {
            let second = self.0.remove(at + 1);
            self.0[at] = *self.0[at].start()..=*second.end().max(self.0[at].end());
        }
    }

    /// Its length, and the index of the span before it.
    fn smallest_gap(&self) -> Option<(u64, usize)> {
        self.0.windows(2).map(|pair| pair[1].start().saturating_sub(*pair[0].end())).zip(0..).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_read_and_written() {
        let stored = include_bytes!("../../tests/fixtures/forgotten-ids");
        let expected = Forgotten(vec![1_700_000_000_000..=1_700_000_050_000, 1 << 42..=1 << 42]);
        assert_eq!(expected.encode(), stored);
        assert_eq!(Forgotten::decode(stored), Some(expected));
        for damaged in [&stored[..31], &stored[..24], &[&stored[16..], &stored[..16]].concat()] {
            assert_eq!(Forgotten::decode(damaged), None);
        }
    }

    #[test]
    fn the_times_of_two_nodes_are_united() {
        let far = 1 << 40;
        let mut own = Forgotten(vec![0..=far, 3 * far..=4 * far]);
        own.absorb(Forgotten(vec![5..=6, 2 * far..=3 * far + 1, 9 * far..=9 * far]));
        assert_eq!(own, Forgotten(vec![0..=far, 2 * far..=4 * far, 9 * far..=9 * far]));
    }

    #[test]
    fn few_spans_cover_all_times_but_not_the_way_to_a_wrong_clock() {
        let times = (0..200).map(|n| n * 37 % 200 * 5 * GAP_MS).chain([1 << 42]).map(UnixMillis);
        let mut forgotten = Forgotten::default();
        times.clone().for_each(|time| forgotten.insert(time));
        assert_eq!(forgotten.0.len(), SPANS_MAX);
        times.for_each(|time| assert!(forgotten.first_free(time) > time));
        assert_eq!(forgotten.first_free(UnixMillis(1 << 41)), UnixMillis(1 << 41));
    }
}
