//! The entries of the log in [`REGION`].
//!
//! ```text
//! 0x00                     first (8) packed (8)    segments have the numbers between these
//! 0x01 number % 4096 (8)   commit number (8) time (8)
//! 0x02 number (8)          the same, if it is long or its place in the ring is taken
//! 0x03 first (8)           (len commit)* end (8) time (8)    a segment; a failed commit is empty
//! ```
//!
//! `len` is LEB128, and the other numbers are big-endian.

use ferrokit_engine::{Entry, Error, ErrorKind, ReadOptions, UnixMillis};
use ferrokit_redis::keyspaces::REGION;
use ferrokit_redis::{Refusal, Result, Store};

pub(super) const BOUNDS_KEY: &[u8] = &[0];
pub(super) const RING_ENTRIES: u64 = 4096;
pub(super) const RING_COMMIT_BYTES_MAX: usize = 4 << 10;
/// More than the batch of a segment has beside its only commit.
pub(super) const MARGIN_BYTES: usize = 128;

/// Where a commit lies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Ring = 1,
    Alone = 2,
    Segment = 3,
}

pub(super) fn entry_key(number: u64, place: Place) -> [u8; 9] {
    let number = if place == Place::Ring { number % RING_ENTRIES } else { number };
    let mut key = [place as u8; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

pub(super) fn push_entry_end(out: &mut Vec<u8>, number: u64, time: UnixMillis) {
    push_numbers(out, [number, time.0]);
}

pub(super) fn push_numbers(out: &mut Vec<u8>, numbers: [u64; 2]) {
    numbers.iter().for_each(|number| out.extend(number.to_be_bytes()));
}

/// Returns an entry without the two numbers at its end, and those.
pub(super) async fn read_entry(store: &Store, key: &[u8]) -> Result<Option<(Vec<u8>, [u64; 2])>> {
    let mut read = None;
    let mut visit = |entry: Entry<'_>| read = Some(split_entry(entry.value).ok_or_else(damaged));
    store.engine().get_with(REGION, key, &ReadOptions::APPLIED, &mut visit).await?;
    read.transpose()
}

fn split_entry(stored: &[u8]) -> Option<(Vec<u8>, [u64; 2])> {
    let (rest, second) = stored.split_last_chunk()?;
    let (rest, first) = rest.split_last_chunk()?;
    Some((rest.to_vec(), [*first, *second].map(u64::from_be_bytes)))
}

pub(super) fn damaged() -> Refusal {
    Error::new(ErrorKind::Corruption, "regions", "the log of the region is damaged").into()
}
