//! Patterns of words, and how to find their words in a dictionary.

use std::sync::atomic::{AtomicUsize, Ordering};

use tantivy_fst::Automaton;

use super::fuzzy::{Band, Fuzzy};
use crate::analysis::{Language, MAX_WORD_BYTES, fold};
use crate::error::{Error, Result};
use crate::key::{END_OF_WORD, Kind};

/// For a fuzzy word of a query.
const MAX_EDITS: u8 = 3;

pub(crate) enum Pattern {
    Prefix(String),
    Suffix(String),
    Infix(String),
    Wildcard(Vec<Piece>),
    Fuzzy(Fuzzy),
}

#[derive(Clone, Copy)]
pub(crate) enum Piece {
    Literal(char),
    One,
    Any,
}

impl Pattern {
    pub(super) fn wildcard(text: &str, language: Language) -> Result<Self> {
        if text.len() > MAX_WORD_BYTES {
            return Err(Error::TooComplex);
        }
        let text = fold(text, language);
        let mut characters = text.chars();
        let pieces = std::iter::from_fn(|| {
            Some(match characters.next()? {
                '*' => Piece::Any,
                '?' => Piece::One,
                '\\' => Piece::Literal(characters.next().unwrap_or('\\')),
                other => Piece::Literal(other),
            })
        });
        Ok(Self::Wildcard(pieces.collect()))
    }

    pub(super) fn fuzzy(word: &str, edits: u8, language: Language) -> Result<Self> {
        if edits > MAX_EDITS {
            return Err(Error::TooComplex);
        }
        Ok(Self::Fuzzy(Fuzzy::new(&fold(word, language), edits)))
    }

    pub(crate) fn matches(&self, word: &str) -> bool {
        match self {
            Self::Prefix(prefix) => word.starts_with(prefix),
            Self::Suffix(suffix) => word.ends_with(suffix),
            Self::Infix(infix) => word.contains(infix),
            Self::Wildcard(pieces) => fits(pieces, word),
            Self::Fuzzy(fuzzy) => fuzzy.matches(word),
        }
    }

    pub(crate) fn guide(&self) -> Guide<'_> {
        let mut prefix = String::from(char::from(Kind::Word as u8));
        let mut fuzzy = None;
        match self {
            Self::Prefix(text) => prefix.push_str(text),
            Self::Suffix(_) | Self::Infix(_) => {}
            Self::Wildcard(pieces) => prefix.extend(pieces.iter().map_while(|piece| match piece {
                Piece::Literal(character) => Some(character),
                Piece::One | Piece::Any => None,
            })),
            Self::Fuzzy(word) => fuzzy = Some(word),
        }
        Guide { prefix: prefix.into_bytes(), fuzzy, dead_ends: AtomicUsize::new(0) }
    }
}

/// Only the last `*` is ever tried again, so this takes at most the product of the lengths.
fn fits(mut pieces: &[Piece], word: &str) -> bool {
    let mut rest = word.chars();
    let mut retry = None;
    loop {
        if let [Piece::Any, after @ ..] = pieces {
            pieces = after;
            retry = Some((after, rest.clone()));
            continue;
        }
        match (pieces, rest.next()) {
            (_, None) => return pieces.is_empty(),
            ([Piece::One, after @ ..], Some(_)) => pieces = after,
            ([Piece::Literal(wanted), after @ ..], Some(found)) if *wanted == found => {
                pieces = after;
            }
            _ => {
                let Some((after, start)) = &mut retry else { return false };
                start.next();
                pieces = after;
                rest = start.clone();
            }
        }
    }
}

/// Leads a walk of a dictionary to the keys that may match. [`Pattern::matches`] decides.
pub(crate) struct Guide<'a> {
    /// All those keys begin so.
    pub(crate) prefix: Vec<u8>,
    fuzzy: Option<&'a Fuzzy>,
    dead_ends: AtomicUsize,
}

#[derive(Clone, Copy)]
pub(crate) enum Place {
    /// So many bytes of the prefix were read.
    InPrefix(usize),
    /// In a fuzzy word, and perhaps in a character that still lacks some bytes.
    InWord {
        band: Band,
        character: u32,
        missing: u32,
    },
    /// All keys from here on are wanted.
    Open,
    Closed,
}

impl Guide<'_> {
    /// A walk returns only when it finds a key. So that it can be paused, it goes into one of so
    /// many dead ends.
    const DEAD_ENDS_PER_RETURN: usize = 256;

    /// The number of dead ends so far, as a measure of work.
    pub(crate) fn dead_ends(&self) -> usize {
        self.dead_ends.load(Ordering::Relaxed)
    }

    fn dead_end(&self) -> Place {
        let count = self.dead_ends() + 1;
        self.dead_ends.store(count, Ordering::Relaxed);
        if count.is_multiple_of(Self::DEAD_ENDS_PER_RETURN) { Place::Open } else { Place::Closed }
    }

    fn after_prefix(&self) -> Place {
        let in_word = |band| Place::InWord { band, character: 0, missing: 0 };
        self.fuzzy.map(Fuzzy::start).map_or(Place::Open, in_word)
    }
}

impl Automaton for Guide<'_> {
    type State = Place;

    fn start(&self) -> Place {
        Place::InPrefix(0)
    }

    fn is_match(&self, place: &Place) -> bool {
        matches!(place, Place::Open)
    }

    fn can_match(&self, place: &Place) -> bool {
        !matches!(place, Place::Closed)
    }

    fn accept(&self, place: &Place, byte: u8) -> Place {
        match (*place, self.fuzzy) {
            (Place::InPrefix(read), _) if self.prefix[read] != byte => Place::Closed,
            (Place::InPrefix(read), _) if read + 1 < self.prefix.len() => Place::InPrefix(read + 1),
            (Place::InPrefix(_), _) => self.after_prefix(),
            (Place::InWord { band, .. }, Some(fuzzy)) if byte == END_OF_WORD => {
                if fuzzy.accepts(&band) { Place::Open } else { self.dead_end() }
            }
            (Place::InWord { band, character, missing }, Some(fuzzy)) => {
                let (character, missing) = decode_utf8(character, missing, byte);
                let next = if missing > 0 { Some(band) } else { fuzzy.step(&band, character) };
                let in_word = |band| Place::InWord { band, character, missing };
                next.map_or_else(|| self.dead_end(), in_word)
            }
            (other, _) => other,
        }
    }
}

/// Adds a byte to a character that lacks `missing` bytes, or begins the next one.
fn decode_utf8(character: u32, missing: u32, byte: u8) -> (u32, u32) {
    if missing > 0 {
        return ((character << 6) | u32::from(byte & 0x3f), missing - 1);
    }
    let length = byte.leading_ones();
    (u32::from(byte) & (0x7f >> length), length.saturating_sub(1))
}
