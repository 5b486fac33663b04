//! The algorithm of the LCS command: [`longest_common_subsequence()`] of two strings.

use ferrokit_protocol::refusal::{Refusal, Result};
use ferrokit_work::Holding;

use super::paced::at_once;

const TOO_LARGE: Refusal =
    Refusal::text("ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len");
/// Redis needs this many bytes for each pair of bytes. Its memory limit applies here too, although
/// this algorithm needs less.
const REDIS_CELL_BYTES: u64 = 4;
const CELLS_PER_TURN: usize = 32 << 10;
/// What a step costs beside its cells.
const CELLS_PER_STEP: usize = 4;

type Pacer = ferrokit_primitives::pace::Pacer<CELLS_PER_TURN, CELLS_PER_STEP>;

/// A range of equal bytes in both strings. Both ends are included.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Match {
    /// First and last byte in the first string.
    pub a: (usize, usize),
    /// First and last byte in the second string.
    pub b: (usize, usize),
}

impl Match {
    /// Its length.
    #[expect(clippy::len_without_is_empty, reason = "it is never empty")]
    pub fn len(&self) -> usize {
        self.a.1 - self.a.0 + 1
    }
}

/// The longest sequence of bytes that two strings have in common. The bytes need not be adjacent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Common {
    /// The sequence.
    pub bytes: Vec<u8>,
    /// The positions of the sequence, from the end of the strings to their start.
    pub matches: Vec<Match>,
}

/// Whether Redis would compare strings of these lengths within `bytes_max`.
fn is_within(a: usize, b: usize, bytes_max: u64) -> bool {
    let cells = (a as u64).saturating_add(1).saturating_mul((b as u64).saturating_add(1));
    cells.saturating_mul(REDIS_CELL_BYTES) <= bytes_max
}

/// The length of the longest common subsequence.
///
/// # Errors
/// A table of four bytes for each pair of bytes would not fit in `bytes_max`.
pub fn common_length(a: &[u8], b: &[u8], bytes_max: u64) -> Result<usize> {
    at_once(common_length_paced(a, b, bytes_max))
}

/// Like [`common_length`], but it gives way to other tasks.
///
/// # Errors
/// The same, or the server has no memory for the command.
pub async fn common_length_paced(a: &[u8], b: &[u8], bytes_max: u64) -> Result<usize> {
    if !is_within(a.len(), b.len(), bytes_max) {
        return Err(TOO_LARGE);
    }
    let _memory = Holding::of(bytes_to_fill(a, b))?;
    Ok(fill(a, b, |_, _| {}).await)
}

/// The longest common subsequence. If there are several, it is the one that Redis returns.
///
/// # Errors
/// A table of four bytes for each pair of bytes would not fit in `bytes_max`.
pub fn longest_common_subsequence(a: &[u8], b: &[u8], bytes_max: u64) -> Result<Common> {
    at_once(longest_common_subsequence_paced(a, b, bytes_max))
}

/// Like [`longest_common_subsequence`], but it gives way to other tasks.
///
/// # Errors
/// The same, or the server has no memory for the command.
pub async fn longest_common_subsequence_paced(
    a: &[u8],
    b: &[u8],
    bytes_max: u64,
) -> Result<Common> {
    if !is_within(a.len(), b.len(), bytes_max) {
        return Err(TOO_LARGE);
    }
    let _memory = Holding::of(bytes_to_fill(a, b) + a.len() * b.len() / 8)?;
    let mut goes_up = Bits::new(a.len() * b.len());
    let len = fill(a, b, |row, column| goes_up.set(row * b.len() + column)).await;
    Ok(walk_back(a, b, len, &goes_up).await)
}

/// The two strings, and a row of the table.
fn bytes_to_fill(a: &[u8], b: &[u8]) -> usize {
    a.len() + b.len() + b.len() * size_of::<u32>()
}

/// Fills the table of lengths row by row, keeps only the last row, and returns the last length.
/// Calls `goes_up` for each pair of different bytes where the row above has a greater length than
/// the column before.
async fn fill(a: &[u8], b: &[u8], mut goes_up: impl FnMut(usize, usize)) -> usize {
    // `lengths[j]` is the result for the prefix of `a` so far and the first `j + 1` bytes of `b`.
    let mut lengths = vec![0_u32; b.len()];
    let mut pacer = Pacer::default();
    for (row, &byte) in a.iter().enumerate() {
        let mut before = Neighbours::default();
        for start in (0..b.len().max(1)).step_by(CELLS_PER_TURN) {
            let end = b.len().min(start + CELLS_PER_TURN);
            let goes_up = |offset| goes_up(row, start + offset);
            before = fill_cells(byte, &b[start..end], &mut lengths[start..end], before, goes_up);
            pacer.spend(end - start).await;
        }
    }
    lengths.last().map_or(0, |length| *length as usize)
}

/// The lengths in the column before a cell.
#[derive(Clone, Copy, Default)]
struct Neighbours {
    left: u32,
    above_left: u32,
}

/// Fills a part of the row of `byte`, and returns the neighbours of the next cell.
fn fill_cells(
    byte: u8,
    others: &[u8],
    lengths: &mut [u32],
    mut before: Neighbours,
    mut goes_up: impl FnMut(usize),
) -> Neighbours {
    for (offset, (&other, length)) in others.iter().zip(lengths).enumerate() {
        let above = *length;
        if byte == other {
            *length = before.above_left + 1;
        } else if above > before.left {
            goes_up(offset);
        } else {
            *length = before.left;
        }
        before = Neighbours { left: *length, above_left: above };
    }
    before
}

/// Collects the sequence and its matches from the end of the table.
async fn walk_back(a: &[u8], b: &[u8], len: usize, goes_up: &Bits) -> Common {
    let mut bytes = Vec::with_capacity(len);
    let mut matches = Vec::new();
    let mut current: Option<Match> = None;
    let mut i = a.len();
    let mut j = b.len();
    let mut pacer = Pacer::default();
    while i > 0 && j > 0 {
        pacer.spend(1).await;
        let row = i - 1;
        let column = j - 1;
        if a[row] == b[column] {
            bytes.push(a[row]);
            let found = current.get_or_insert(Match { a: (row, row), b: (column, column) });
            found.a.0 = row;
            found.b.0 = column;
            i = row;
            j = column;
        } else {
            matches.extend(current.take());
            if goes_up.get(row * b.len() + column) { i = row } else { j = column }
        }
    }
    matches.extend(current);
    bytes.reverse();
    Common { bytes, matches }
}

/// One bit for each pair of bytes.
struct Bits(Vec<u64>);

impl Bits {
    fn new(len: usize) -> Self {
        Self(vec![0; len.div_ceil(64)])
    }

    fn set(&mut self, index: usize) {
        if let Some(word) = self.0.get_mut(index / 64) {
            *word |= 1 << (index % 64);
        }
    }

    fn get(&self, index: usize) -> bool {
        self.0.get(index / 64).is_some_and(|word| word >> (index % 64) & 1 == 1)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const LIMIT: u64 = 512 << 20;

    fn common(a: &str, b: &str) -> (String, Vec<[usize; 4]>) {
        let common = longest_common_subsequence(a.as_bytes(), b.as_bytes(), LIMIT).unwrap();
        let places = common.matches.iter().map(|it| [it.a.0, it.a.1, it.b.0, it.b.1]).collect();
        (String::from_utf8(common.bytes).unwrap(), places)
    }

    #[test]
    fn matches_are_those_of_redis() {
        assert_eq!(
            common("ohmytext", "mynewtext"),
            ("mytext".into(), vec![[4, 7, 5, 8], [2, 3, 0, 1]])
        );
        assert_eq!(common("", "a"), (String::new(), vec![]));
        assert_eq!(common("abc", "abc"), ("abc".into(), vec![[0, 2, 0, 2]]));
        assert_eq!(
            common("xaybzc", "aabbcc"),
            ("abc".into(), vec![[5, 5, 5, 5], [3, 3, 2, 2], [1, 1, 0, 0]])
        );
    }

    #[test]
    fn a_row_goes_on_behind_a_pause() {
        let long = format!("a{}bcd", "-".repeat(CELLS_PER_TURN - 2));
        let last = CELLS_PER_TURN + 1;
        assert_eq!(common("abcd", &long), ("abcd".into(), vec![[1, 3, last - 2, last], [0; 4]]));
    }

    #[test]
    fn the_limit_is_that_of_redis() {
        let a = [b'a'; 99];
        let b = [b'b'; 9];
        assert_eq!(common_length(&a, &b, 4000).unwrap(), 0);
        assert!(common_length(&a, &b, 3999).is_err());
        assert!(longest_common_subsequence(&a, &b, 4000).is_ok());
        assert!(longest_common_subsequence(&a, &b, 3999).is_err());
        assert!(!is_within(usize::MAX, usize::MAX, u64::MAX - 1));
    }

    fn is_subsequence(part: &[u8], whole: &[u8]) -> bool {
        let mut whole = whole.iter();
        part.iter().all(|byte| whole.any(|other| other == byte))
    }

    proptest! {
        #[test]
        fn the_subsequence_is_common_and_matches_its_length_and_positions(
            a in "[abc]{0,40}", b in "[abc]{0,40}"
        ) {
            let a = a.as_bytes();
            let b = b.as_bytes();
            let common = longest_common_subsequence(a, b, LIMIT).unwrap();
            prop_assert_eq!(common.bytes.len(), common_length(a, b, LIMIT).unwrap());
            prop_assert!(is_subsequence(&common.bytes, a) && is_subsequence(&common.bytes, b));
            let lay_out = |string: &[u8], ends: fn(&Match) -> (usize, usize)| -> Vec<u8> {
                let places = common.matches.iter().rev().map(ends);
                places.flat_map(|(first, last)| string[first..=last].to_vec()).collect()
            };
            prop_assert_eq!(&lay_out(a, |it| it.a), &common.bytes);
            prop_assert_eq!(&lay_out(b, |it| it.b), &common.bytes);
        }
    }
}
