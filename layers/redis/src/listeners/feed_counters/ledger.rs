//! [`Ledger`]: how the bytes of a stream are spread over its entries.
//!
//! A stream knows only their sum. Its average would misjudge a few long entries after many short
//! ones, as a snapshot appends them.

use std::collections::VecDeque;

/// Beyond so many runs, short neighbours are merged.
const RUNS_MAX: usize = 256;

/// Consecutive entries, which count as equally long.
#[derive(Debug, Clone, Copy)]
struct Run {
    entries: usize,
    bytes: usize,
}

impl Run {
    fn bytes_of(self, entries: usize) -> usize {
        (self.bytes as u128 * entries as u128 / self.entries as u128) as usize
    }
}

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// The oldest first. None is empty.
    runs: VecDeque<Run>,
    len: usize,
    /// How many entries the stream had ever got when it had these.
    entries_added: u64,
}

impl Ledger {
    /// Forgets the entries that the stream has lost. If it has got unknown ones, its average counts.
    pub(crate) fn follow(&mut self, entries_added: u64, len: usize, bytes: usize) {
        if entries_added != self.entries_added || len > self.len {
            let runs = (len > 0).then_some(Run { entries: len, bytes });
            *self = Self { runs: runs.into_iter().collect(), len, entries_added };
        }
        while let Some(oldest) = self.runs.front_mut().filter(|_| self.len > len) {
            let lost = oldest.entries.min(self.len - len);
            oldest.bytes -= oldest.bytes_of(lost);
            oldest.entries -= lost;
            self.len -= lost;
            if oldest.entries == 0 {
                self.runs.pop_front();
            }
        }
    }

    pub(crate) fn push(&mut self, bytes: usize) {
        if self.runs.len() == RUNS_MAX {
            self.merge();
        }
        self.runs.push_back(Run { entries: 1, bytes });
        self.len += 1;
        self.entries_added = self.entries_added.wrapping_add(1);
    }

    /// Leaves about half of the runs at most, since any two neighbours then exceed the limit.
    fn merge(&mut self) {
        let bytes_max = self.bytes_of_last(self.len).div_ceil(RUNS_MAX / 4);
        let mut merged = VecDeque::<Run>::with_capacity(RUNS_MAX);
        for run in &self.runs {
            match merged.back_mut().filter(|last| last.bytes + run.bytes <= bytes_max) {
                Some(last) => {
                    last.entries += run.entries;
                    last.bytes += run.bytes;
                }
                None => merged.push_back(*run),
            }
        }
        self.runs = merged;
    }

    /// The bytes of so many of the newest entries.
    pub(crate) fn bytes_of_last(&self, mut entries: usize) -> usize {
        let mut bytes = 0;
        for run in self.runs.iter().rev() {
            let taken = run.entries.min(entries);
            bytes += run.bytes_of(taken);
            entries -= taken;
        }
        bytes
    }

    /// How many of the newest entries fit into so many bytes. The last one always does.
    pub(crate) fn len_within(&self, mut bytes: usize) -> usize {
        let mut len = 0;
        for run in self.runs.iter().rev() {
            if run.bytes > bytes {
                len += bytes / run.bytes.div_ceil(run.entries);
                break;
            }
            len += run.entries;
            bytes -= run.bytes;
        }
        len.max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_entries_after_many_short_ones_are_weighed_as_they_are() {
        let mut ledger = Ledger::default();
        (0..100_000).for_each(|_| ledger.push(100));
        (0..50).for_each(|_| ledger.push(200_000));
        assert!(ledger.runs.len() <= RUNS_MAX);
        assert_eq!(ledger.bytes_of_last(10), 2_000_000);
        assert_eq!(ledger.len_within(1_000_000), 5);
        assert_eq!(ledger.len_within(0), 1);
        ledger.follow(100_050, 1050, 0);
        assert_eq!(ledger.bytes_of_last(usize::MAX), 10_100_000);
    }

    #[test]
    fn unknown_entries_have_the_average_of_their_stream() {
        let mut ledger = Ledger::default();
        ledger.push(5);
        ledger.follow(70, 10, 1000);
        assert_eq!([ledger.bytes_of_last(3), ledger.len_within(450)], [300, 4]);
    }
}
