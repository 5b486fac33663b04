//! The Levenshtein distance to a word, one character at a time.
//!
//! Only the cells of the usual table that are near its diagonal can be within the limit. So a row
//! is a few bytes that a walk of the dictionary can copy, and nothing is built in advance.

const REACH: usize = Fuzzy::MAX_EDITS as usize;
const WIDTH: usize = 2 * REACH + 1;
const FAR: u8 = Fuzzy::MAX_EDITS + 1;

/// The words within a Levenshtein distance of a word.
#[derive(Clone, Debug)]
pub struct Fuzzy {
    /// Code points.
    word: Vec<u32>,
    edits: u8,
}

/// A row of the table.
#[derive(Clone, Copy)]
pub(crate) struct Band {
    /// The number of characters that were read.
    depth: usize,
    /// Cell `i` is their distance to the first `depth + i - REACH` characters of the word.
    cells: [u8; WIDTH],
}

impl Fuzzy {
    /// The greatest distance.
    pub const MAX_EDITS: u8 = 4;

    /// Case counts. A distance above [`MAX_EDITS`](Self::MAX_EDITS) is taken as that.
    pub fn new(word: &str, edits: u8) -> Self {
        Self { word: word.chars().map(u32::from).collect(), edits: edits.min(Self::MAX_EDITS) }
    }

    /// Whether a word is within the distance.
    pub fn matches(&self, word: &str) -> bool {
        let mut characters = word.chars().map(u32::from);
        let band = characters.try_fold(self.start(), |band, next| self.step(&band, next));
        band.is_some_and(|band| self.accepts(&band))
    }

    pub(super) fn start(&self) -> Band {
        let cells = std::array::from_fn(|cell| self.column(0, cell).map_or(FAR, |at| at as u8));
        Band { depth: 0, cells }
    }

    /// The next row, unless no word that goes on like this can match.
    pub(super) fn step(&self, above: &Band, character: u32) -> Option<Band> {
        let mut band = Band { depth: above.depth + 1, cells: [FAR; WIDTH] };
        let mut left = FAR;
        let reach = usize::from(self.edits);
        for cell in REACH - reach..=REACH + reach {
            let Some(column) = self.column(band.depth, cell) else { continue };
            let same = column > 0 && self.word[column - 1] == character;
            let replaced = above.cells[cell] + u8::from(!same);
            let inserted = above.cells.get(cell + 1).map_or(FAR, |distance| distance + 1);
            left = replaced.min(inserted).min(left + 1).min(FAR);
            band.cells[cell] = left;
        }
        band.cells.iter().any(|&distance| distance <= self.edits).then_some(band)
    }

    pub(super) fn accepts(&self, band: &Band) -> bool {
        let cell = (self.word.len() + REACH).checked_sub(band.depth);
        cell.and_then(|cell| band.cells.get(cell)).is_some_and(|&distance| distance <= self.edits)
    }

    fn column(&self, depth: usize, cell: usize) -> Option<usize> {
        (depth + cell).checked_sub(REACH).filter(|&column| column <= self.word.len())
    }
}
