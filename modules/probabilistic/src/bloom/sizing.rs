//! [`Geometry`]: the blocks that a blocked Bloom filter needs for a capacity and an error rate.
//!
//! Some blocks get more than their share of the items, so the textbook formula gives too few bits.
//! The error is averaged over the loads of the blocks (Putze, Sanders and Singler, WEA 2007).

use std::f64::consts::LN_2;

use crate::array::{BYTES_MAX, STRIPE_BYTES};

/// Each step of the search adds this part of the size.
const STEP: u64 = 200;

#[derive(Debug, Clone, Copy)]
pub(super) struct Geometry {
    pub(super) blocks: u32,
    pub(super) block_bytes: u16,
    /// The bits that an item sets in its block.
    pub(super) hashes: u8,
}

impl Geometry {
    /// About the smallest one that keeps the error rate when it is full. `None` if that is too large.
    pub(super) fn fitting(capacity: u64, error_rate: f64) -> Option<Self> {
        let hashes = -error_rate.log2();
        let optimal_bytes = capacity as f64 * hashes / LN_2 / 8.0;
        let mut bytes = optimal_bytes.ceil() as u64;
        while bytes <= BYTES_MAX {
            let blocks = bytes.div_ceil(STRIPE_BYTES as u64);
            let block_bytes = bytes.div_ceil(blocks) as u16;
            let geometry =
                Self { blocks: blocks as u32, block_bytes, hashes: hashes.round() as u8 };
            if geometry.error_rate(capacity) <= error_rate {
                return Some(geometry);
            }
            bytes += bytes.div_ceil(STEP);
        }
        None
    }

    pub(super) fn bytes(self) -> u64 {
        u64::from(self.blocks) * u64::from(self.block_bytes)
    }

    fn error_rate(self, items: u64) -> f64 {
        let mean = items as f64 / f64::from(self.blocks);
        if self.blocks == 1 {
            return self.error_rate_of_block(mean);
        }
        // The loads follow a Poisson distribution. Its terms are kept as logarithms, since they
        // begin below the range of a double.
        let load_max = (mean + 12.0 * mean.sqrt() + 50.0) as u32;
        let mut log_probability = -mean;
        let mut sum = 0.0;
        for load in (1..=load_max).map(f64::from) {
            log_probability += (mean / load).ln();
            sum += log_probability.exp() * self.error_rate_of_block(load);
        }
        sum
    }

    fn error_rate_of_block(self, items: f64) -> f64 {
        let bits = 8.0 * f64::from(self.block_bytes);
        let hashes = f64::from(self.hashes);
        let hits_per_bit = hashes * items / bits;
        let empty = (1.0 - 1.0 / bits).powf(hashes * items);
        let filled = 1.0 - empty;
        // The share of set bits varies from block to block, which raises the mean of its power.
        let variance = (empty * (1.0 - (1.0 + hits_per_bit) * empty) / bits).max(0.0);
        let pairs = hashes * (hashes - 1.0) / 2.0;
        filled.powf(hashes) * (pairs * variance / (filled * filled)).exp()
    }
}
