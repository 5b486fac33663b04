//! Generates random valid options of the engine, for tests.

#![allow(
    unreachable_pub,
    dead_code,
    clippy::unwrap_used,
    reason = "a part of several tests, which fail by panicking"
)]

use std::time::Duration;

use ferrokit_lsm::{CompactionStyle, FilterKind, LsmConfig};
use ferrokit_storage::Compression;

/// A seeded random number generator.
pub struct Draws(pub u64);

impl Draws {
    pub fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
        (self.0 >> 33) % limit.max(1)
    }

    /// A random number from `least` to `most`. Each order of magnitude is equally likely.
    fn between(&mut self, least: u64, most: u64) -> u64 {
        let doublings = (most / least.max(1)).max(1).ilog2();
        let about = least.max(1) << self.below(u64::from(doublings) + 1);
        (about + self.below(about)).clamp(least, most)
    }

    pub fn size(&mut self, least: u64, most: u64) -> usize {
        self.between(least, most) as usize
    }

    pub fn is(&mut self, one_in: u64) -> bool {
        self.below(one_in) == 0
    }

    /// Random valid options, with sizes so small that the tree flushes and compacts all the time.
    pub fn config(&mut self, directory: &str) -> LsmConfig {
        let memory = self.between(16 << 10, 1 << 20);
        let level0_compact = self.size(1, 8);
        let level0_slow = level0_compact + self.size(1, 8) - 1;
        let compressions = [Compression::None, Compression::Lz4, Compression::Zstd(1)];
        let tiered = level0_slow >= 2 && self.is(3);
        let config = LsmConfig {
            memory_bytes: memory,
            memtable_bytes: self.size(1 << 10, memory / 2),
            sealed_memtables_max: self.size(1, 6),
            block_bytes: self.size(64, 64 << 10),
            filter: if self.is(2) { FilterKind::Bloom } else { FilterKind::Ribbon },
            filter_bits_per_key: self.below(65) as usize,
            compression: (0..self.size(1, 7)).map(|_| compressions[self.size(1, 3) - 1]).collect(),
            index_split_bytes: self.size(256, 64 << 10),
            compaction: if tiered { CompactionStyle::Tiered } else { CompactionStyle::Leveled },
            compaction_jobs: self.below(5) as usize,
            level0_compact_files: level0_compact,
            level0_slow_files: level0_slow,
            level0_stop_files: level0_slow + self.size(1, 8)
                - usize::from(level0_slow > level0_compact),
            level_base_bytes: if self.is(2) { 0 } else { self.between(1024, 1 << 20) },
            level_multiplier: self.between(2, 100),
            runs_max: self.size(2, level0_slow.max(2) as u64),
            runs_space_percent: self.between(1, 1000),
            delete_age: Duration::from_millis(self.below(3) * self.between(1, 100_000)),
            background_bytes_per_s: if self.is(3) { self.between(64 << 10, 64 << 20) } else { 0 },
            file_bytes: self.between(1024, 1 << 20),
            log_segment_bytes: self.between(4096, 1 << 20),
            log_buffer_bytes: self.size(4096, 1 << 20),
            value_bytes_max: self.size(200, 1 << 20),
            value_log_bytes: if self.is(3) { 0 } else { self.size(32, 300) },
            expiry_queue: self.below(100) as usize,
            exact_len: self.is(4),
            ..LsmConfig::new(directory)
        };
        config.validate().unwrap();
        config
    }
}
