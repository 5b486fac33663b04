//! A ribbon filter (Dillinger, Walzer: "Ribbon filter: practically smaller than Bloom and Xor",
//! 2021), in its homogeneous form (Dillinger, Hübschle-Schneider, Sanders, Walzer: "Fast Succinct
//! Retrieval and Approximate Membership using Ribbon", SEA 2022). It has fewer false positives than
//! a bloom filter of the same size, but takes longer to build and to query.
//!
//! Each key stands for a linear equation over bits. Its hash selects some of 64 consecutive places,
//! and the sum of their bits must be 0. Every column of the filter solves the equations of all keys
//! in the table. The equation of an absent key holds by chance, in half of the columns.

use super::{Hashes, RIBBON};
use crate::memory::raw::prefetch;
use crate::records::encoding::Malformed;

/// The number of places that an equation covers.
const WIDTH: usize = 64;
/// The number of places per key. With fewer places, the equations of too many absent keys would
/// follow from those of the keys.
const PLACES_PER_KEY: f64 = 1.1;
const COLUMNS_MAX: usize = 32;

/// The first place of a hash's equation, and the places it selects from there on.
#[inline]
fn equation_of(hash: u64, places: usize) -> (usize, u64) {
    let starts = (places - WIDTH + 1) as u64;
    let start = ((hash >> 32) * starts) >> 32;
    let mixed = (hash ^ (hash >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mixed = (mixed ^ (mixed >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    // The low bits of a product are mixed least.
    (start as usize, (mixed ^ (mixed >> 32)) | 1)
}

pub(super) fn build(hashes: &Hashes, bits_per_key: f64) -> Vec<u8> {
    let columns = ((bits_per_key / PLACES_PER_KEY) as usize).clamp(1, COLUMNS_MAX);
    let places = hashes.len() as f64 * bits_per_key / columns as f64;
    let places = (places as usize).next_multiple_of(WIDTH).max(2 * WIDTH);
    let rows = solve_for(hashes, places);
    let mut bytes = vec![0; 1 + places / WIDTH * columns * 8];
    if let Some(first) = bytes.first_mut() {
        *first = RIBBON | columns as u8;
    }
    // Solved from the last place backwards: each bit follows from the later ones, or is free.
    let mut solved = [0_u64; COLUMNS_MAX];
    let words = bytes.get_mut(1..).unwrap_or_default().as_chunks_mut::<8>().0;
    let blocks =
        words.chunks_exact_mut(columns).rev().zip(rows.as_chunks::<WIDTH>().0.iter().rev());
    for (number, (block, rows)) in blocks.enumerate() {
        for (place, row) in rows.iter().enumerate().rev() {
            let mut free = free_bits((number * WIDTH + place) as u64);
            for column in solved.iter_mut().take(columns) {
                *column <<= 1;
                *column |= if *row == 0 { free & 1 } else { u64::from(parity(*column & row)) };
                free >>= 1;
            }
        }
        for (word, column) in block.iter_mut().zip(&solved) {
            *word = column.to_le_bytes();
        }
    }
    bytes
}

/// Gaussian elimination: at most one equation remains for each first place. The result has the
/// selected places of each, or 0 if there is none.
fn solve_for(hashes: &Hashes, places: usize) -> Vec<u64> {
    let mut rows = vec![0; places];
    // Sorted by first place, so that memory is accessed in order.
    let mut hashes: Vec<u64> = hashes.iter().collect();
    hashes.sort_unstable();
    for hash in hashes {
        let (mut at, mut picked) = equation_of(hash, places);
        // An equation that follows from others becomes 0.
        while picked != 0 {
            let skipped = picked.trailing_zeros();
            at += skipped as usize;
            picked >>= skipped;
            let Some(row) = rows.get_mut(at) else { break };
            if *row == 0 {
                *row = picked;
                break;
            }
            picked ^= *row;
        }
    }
    rows
}

/// The bits of a free place. Any values will do if they are not all equal.
fn free_bits(place: u64) -> u64 {
    let mixed = (place + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mixed ^ (mixed >> 32)).wrapping_mul(0xd6e8_feb8_6659_fd93) >> 32
}

#[inline]
fn parity(bits: u64) -> bool {
    bits.count_ones() % 2 == 1
}

#[derive(Debug)]
pub(crate) struct Ribbon {
    columns: usize,
    /// For each 64 places, one word per column.
    words: Box<[u64]>,
}

impl Ribbon {
    pub(super) fn parse(columns: u8, bytes: &[u8]) -> Result<Self, Malformed> {
        let columns = usize::from(columns);
        let (words, rest) = bytes.as_chunks::<8>();
        if !(1..=COLUMNS_MAX).contains(&columns)
            || !rest.is_empty()
            || !words.len().is_multiple_of(columns)
            || words.len() < 2 * columns
        {
            return Err(Malformed("a filter has an invalid length"));
        }
        Ok(Self { columns, words: words.iter().map(|word| u64::from_le_bytes(*word)).collect() })
    }

    /// The index of the first word, the bit in it, and the selected places.
    #[inline]
    fn equation_of(&self, hash: u64) -> (usize, usize, u64) {
        let places = self.words.len() / self.columns * WIDTH;
        let (start, picked) = equation_of(hash, places);
        (start / WIDTH * self.columns, start % WIDTH, picked)
    }

    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        let (first, _, _) = self.equation_of(hash);
        let first = self.words.as_ptr().wrapping_add(first);
        prefetch(first);
        prefetch(first.wrapping_add(self.columns));
    }

    #[inline]
    pub(super) fn may_contain(&self, hash: u64) -> bool {
        let (first, skipped, picked) = self.equation_of(hash);
        let words = self.words.get(first..).unwrap_or_default();
        let next = words.get(self.columns..).unwrap_or_default();
        (0..self.columns).all(|column| {
            // After the last block no place is selected.
            let low = words.get(column).copied().unwrap_or(0);
            let high = next.get(column).copied().unwrap_or(0);
            // Shifted in two steps, because a shift by 64 bits is not defined.
            !parity(((low >> skipped) | (high << 1 << (WIDTH - 1 - skipped))) & picked)
        })
    }

    pub(super) fn bytes(&self) -> usize {
        size_of_val(&*self.words)
    }
}
