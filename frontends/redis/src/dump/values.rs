//! Reads and writes the payloads of all types.
//!
//! The reader takes every encoding up to Redis 7.2. The writer uses the plain ones, a count and
//! then strings, which Redis packs by its own limits when it restores them.

use std::collections::HashSet;

use super::budget::Budget;
use super::listpack::read_listpack;
use super::module::{MODULE, PayloadReader};
use super::packed::{self, Item, Visit, read_intset, read_ziplist, read_zipmap};
use super::stream::{self, Revision};
use super::{Compression, Contents, DumpError, Input, STRING, Strings};
use super::{finish, push_len, push_string, require, verify, write_string};
use crate::score::parse_score;

const LIST: u8 = 1;
const SET: u8 = 2;
const SORTED_SET_TEXT_SCORES: u8 = 3;
const HASH: u8 = 4;
const SORTED_SET: u8 = 5;
const HASH_ZIPMAP: u8 = 9;
const LIST_ZIPLIST: u8 = 10;
const SET_INTSET: u8 = 11;
const SORTED_SET_ZIPLIST: u8 = 12;
const HASH_ZIPLIST: u8 = 13;
const QUICKLIST_1: u8 = 14;
const STREAM_1: u8 = 15;
const HASH_LISTPACK: u8 = 16;
const SORTED_SET_LISTPACK: u8 = 17;
const QUICKLIST_2: u8 = 18;
const STREAM_2: u8 = 19;
const SET_LISTPACK: u8 = 20;
const STREAM_3: u8 = 21;

/// A node of a quicklist that is a single element.
const PLAIN_NODE: usize = 1;
/// A node of a quicklist that is a listpack.
const PACKED_NODE: usize = 2;

/// A payload of any type.
pub(crate) enum Payload<'a> {
    Builtin(Contents),
    /// Only the module can parse the rest.
    Module(PayloadReader<'a>),
}

impl<'a> Payload<'a> {
    /// Like [`read`], but also accepts the payload of a module's type.
    pub(crate) fn parse(payload: &'a [u8], string_bytes_max: usize) -> Result<Self, DumpError> {
        if payload.first() == Some(&MODULE) {
            return PayloadReader::new(payload, string_bytes_max).map(Self::Module);
        }
        read(payload, string_bytes_max).map(Self::Builtin)
    }
}

/// Parses a payload in which no string or element is longer than `string_bytes_max`. As in Redis,
/// bytes between the value and the footer are ignored.
///
/// # Errors
/// Any [`DumpError`]. These are errors of the format:
/// - an empty collection other than a stream, a repeated member or field, a score of NaN;
/// - a stream whose parts contradict each other;
/// - contents beyond [`contents_bytes_max`](super::contents_bytes_max).
pub fn read(payload: &[u8], string_bytes_max: usize) -> Result<Contents, DumpError> {
    let mut input = Input(verify(payload)?);
    let budget = Budget::new(payload.len(), string_bytes_max);
    let [encoding] = input.array()?;
    let revision = match encoding {
        STRING => return input.string(string_bytes_max).map(Contents::String),
        STREAM_1 => Revision::First,
        STREAM_2 => Revision::WithCounters,
        STREAM_3 => Revision::WithActiveTimes,
        _ => {
            let strings = Strings::default();
            let scores = Vec::new();
            return CollectionReader { input, budget, strings, scores }.read(encoding);
        }
    };
    stream::read(input, budget, revision).map(Contents::Stream)
}

/// The payload of a value. `None` for a stream with an entry beyond the format's limit of 4 GiB.
pub fn write(contents: &Contents) -> Option<Vec<u8>> {
    let body = match contents {
        Contents::String(value) => return Some(write_string(value, true)),
        Contents::List(elements) => plain_body(LIST, elements.len(), elements, &[]),
        Contents::Set(members) => plain_body(SET, members.len(), members, &[]),
        Contents::Hash(fields) => plain_body(HASH, fields.len() / 2, fields, &[]),
        Contents::SortedSet(members, scores) => {
            plain_body(SORTED_SET, members.len(), members, scores)
        }
        Contents::Stream(contents) => {
            let mut body = vec![STREAM_3];
            stream::write(&mut body, contents)?;
            body
        }
    };
    Some(finish(body))
}

fn plain_body(encoding: u8, count: usize, strings: &Strings, scores: &[f64]) -> Vec<u8> {
    let mut body = vec![encoding];
    push_len(&mut body, count);
    for (index, string) in strings.iter().enumerate() {
        push_string(&mut body, string, Compression::of_element(string));
        if let Some(score) = scores.get(index) {
            body.extend_from_slice(&score.to_le_bytes());
        }
    }
    body
}

/// Collects the elements of a list, hash, set or sorted set.
struct CollectionReader<'a> {
    input: Input<'a>,
    budget: Budget,
    strings: Strings,
    scores: Vec<f64>,
}

/// The reader of a packed format.
type Unpack = fn(&[u8], &mut Visit<'_>) -> Result<(), DumpError>;

impl CollectionReader<'_> {
    fn read(mut self, encoding: u8) -> Result<Contents, DumpError> {
        self.read_elements(encoding)?;
        let Self { strings, scores, .. } = self;
        require(!strings.is_empty())?;
        match encoding {
            LIST | LIST_ZIPLIST | QUICKLIST_1 | QUICKLIST_2 => Ok(Contents::List(strings)),
            SET | SET_INTSET | SET_LISTPACK => {
                require(are_distinct(strings.iter()))?;
                Ok(Contents::Set(strings))
            }
            HASH | HASH_ZIPMAP | HASH_ZIPLIST | HASH_LISTPACK => {
                require(
                    strings.len().is_multiple_of(2) && are_distinct(strings.iter().step_by(2)),
                )?;
                Ok(Contents::Hash(strings))
            }
            _ => {
                require(strings.len() == scores.len() && are_distinct(strings.iter()))?;
                require(!scores.iter().any(|score| score.is_nan()))?;
                Ok(Contents::SortedSet(strings, scores))
            }
        }
    }

    fn read_elements(&mut self, encoding: u8) -> Result<(), DumpError> {
        match encoding {
            LIST | SET => self.repeat(Self::string),
            HASH => self.repeat(Self::field),
            SORTED_SET => self.repeat(Self::member),
            SORTED_SET_TEXT_SCORES => self.repeat(Self::member_with_text_score),
            HASH_ZIPMAP => self.packed_strings(read_zipmap),
            SET_INTSET => self.packed_strings(read_intset),
            LIST_ZIPLIST | HASH_ZIPLIST => self.packed_strings(read_ziplist),
            SET_LISTPACK | HASH_LISTPACK => self.packed_strings(read_listpack),
            SORTED_SET_ZIPLIST => self.packed_members(read_ziplist),
            SORTED_SET_LISTPACK => self.packed_members(read_listpack),
            QUICKLIST_1 => self.repeat(|reader| reader.packed_strings(read_ziplist)),
            QUICKLIST_2 => self.repeat(Self::quicklist_node),
            _ => Err(DumpError::Format),
        }
    }

    /// Reads a count and that many parts. Each part takes input, so a false count fails early.
    fn repeat(&mut self, part: fn(&mut Self) -> Result<(), DumpError>) -> Result<(), DumpError> {
        for _ in 0..self.input.len()? {
            part(self)?;
        }
        Ok(())
    }

    fn string(&mut self) -> Result<(), DumpError> {
        let string = self.input.string(self.budget.string_bytes_max)?;
        self.keep(&string)
    }

    fn field(&mut self) -> Result<(), DumpError> {
        self.string()?;
        self.string()
    }

    fn member(&mut self) -> Result<(), DumpError> {
        self.string()?;
        self.scores.push(f64::from_le_bytes(self.input.array()?));
        Ok(())
    }

    fn member_with_text_score(&mut self) -> Result<(), DumpError> {
        self.string()?;
        let score = match self.input.array::<1>()? {
            [0xFD] => f64::NAN,
            [0xFE] => f64::INFINITY,
            [0xFF] => f64::NEG_INFINITY,
            [len] => parse_score(self.input.take(usize::from(len))?).ok_or(DumpError::Format)?,
        };
        self.scores.push(score);
        Ok(())
    }

    fn quicklist_node(&mut self) -> Result<(), DumpError> {
        match self.input.len()? {
            PLAIN_NODE => {
                let element = self.input.string(self.budget.string_bytes_max)?;
                require(!element.is_empty())?;
                self.keep(&element)
            }
            PACKED_NODE => self.packed_strings(read_listpack),
            _ => Err(DumpError::Format),
        }
    }

    fn packed_strings(&mut self, unpack: Unpack) -> Result<(), DumpError> {
        let bytes = self.input.string(packed::BYTES_MAX)?;
        let mut scratch = Vec::new();
        let mut visit = |item: Item<'_>| self.keep(item.text(&mut scratch));
        unpack(&bytes, &mut visit)
    }

    /// Reads members and scores in turn.
    fn packed_members(&mut self, unpack: Unpack) -> Result<(), DumpError> {
        let bytes = self.input.string(packed::BYTES_MAX)?;
        let mut scratch = Vec::new();
        let mut visit = |item: Item<'_>| -> Result<(), DumpError> {
            let text = item.text(&mut scratch);
            if self.strings.len() == self.scores.len() {
                return self.keep(text);
            }
            self.scores.push(parse_score(text).ok_or(DumpError::Format)?);
            self.budget.spend(&[], size_of::<f64>())
        };
        unpack(&bytes, &mut visit)
    }

    fn keep(&mut self, string: &[u8]) -> Result<(), DumpError> {
        self.budget.spend(string, size_of::<usize>())?;
        self.strings.push(string);
        Ok(())
    }
}

fn are_distinct<'a>(mut strings: impl Iterator<Item = &'a [u8]>) -> bool {
    let mut seen = HashSet::new();
    strings.all(|string| seen.insert(string))
}
