//! [`ReadLengths`]: how many bytes to read for a record whose length is not known yet.
//!
//! An address does not tell the record's length. A first read that is too short costs a second wait
//! for the device, and one that is too long only costs a longer transfer. So the length follows the
//! longer records of each keyspace.

use std::sync::atomic::{AtomicU32, Ordering};

/// Keyspaces that share an estimate read as much as the one with the longer records.
const ESTIMATES: usize = 64;
pub(super) const READ_BYTES_MIN: usize = 1024;
/// Beyond this, the transfer for the shorter records would cost more than a second wait.
const READ_BYTES_MAX: usize = 16 << 10;
/// A much shorter record lowers the estimate by this part of it.
const DECAY_PARTS: usize = 16;

/// An estimate for each physical keyspace. A lost update only delays its adaptation.
pub(crate) struct ReadLengths([AtomicU32; ESTIMATES]);

impl Default for ReadLengths {
    fn default() -> Self {
        Self(std::array::from_fn(|_| AtomicU32::new(READ_BYTES_MIN as u32)))
    }
}

impl ReadLengths {
    /// The length of the first read of a record.
    pub(super) fn first_read(&self, physical: u64) -> usize {
        self.estimate(physical).load(Ordering::Relaxed) as usize
    }

    /// Learns from a record that was read from a device.
    pub(super) fn note_record(&self, physical: u64, record_bytes: usize) {
        let length = self.first_read(physical);
        let adapted = if (length + 1..=READ_BYTES_MAX).contains(&record_bytes) {
            record_bytes.next_multiple_of(64)
        } else if record_bytes < length / 4 * 3 {
            READ_BYTES_MIN.max(length - length / DECAY_PARTS)
        } else {
            length
        };
        // A store would take the cache line from the other readers.
        if adapted != length {
            self.estimate(physical).store(adapted as u32, Ordering::Relaxed);
        }
    }

    fn estimate(&self, physical: u64) -> &AtomicU32 {
        &self.0[physical as usize % ESTIMATES]
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn the_first_read_follows_the_longer_records_of_its_keyspace() {
        let lengths = ReadLengths::default();
        for record_bytes in [4000, 3900, 1 << 20] {
            lengths.note_record(1, record_bytes);
            assert_eq!(lengths.first_read(1), 4032);
        }
        assert_eq!(lengths.first_read(2), READ_BYTES_MIN);
        (0..30).for_each(|_| lengths.note_record(1, 100));
        assert_eq!(lengths.first_read(1), READ_BYTES_MIN);
    }
}
