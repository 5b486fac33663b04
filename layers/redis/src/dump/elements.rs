//! Reads the elements of a list, a set, a hash or a sorted set, part by part.
//!
//! A *part* is one element, or one string into which several are packed. A reader of a file can
//! stop after any part, so it never holds a large collection.

use ferrokit_engine::UnixMillis;
use ferrokit_protocol::integer::parse_integer;
use ferrokit_protocol::score::parse_score;

use super::budget::Budget;
use super::contents::Strings;
use super::listpack::read_listpack;
use super::packed::{self, Item, Visit, read_intset, read_ziplist, read_zipmap};
use super::source::Source;
use super::type_bytes::{self, redis, valkey};
use super::{Dialect, DumpError, expiring_fields, require};
use crate::layout::value::Type;

/// A node of a quicklist that is a single element.
const PLAIN_NODE: usize = 1;
/// A node of a quicklist that is a listpack.
const PACKED_NODE: usize = 2;
/// Buffers that have grown beyond this are not used again.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// Some or all elements of a collection.
#[derive(Default)]
pub(crate) struct Elements {
    /// Each field of a hash is followed by its value.
    pub(crate) strings: Strings,
    /// One for each member of a sorted set.
    pub(crate) scores: Vec<f64>,
    /// One for each field of a hash, if its encoding has expiries.
    pub(crate) expiries: Vec<Option<UnixMillis>>,
    /// The last packed string.
    packed: Vec<u8>,
    /// The text of the last packed integer.
    digits: Vec<u8>,
}

impl Elements {
    pub(crate) fn has_expiries(&self) -> bool {
        self.expiries.iter().any(Option::is_some)
    }

    pub(crate) fn clear(&mut self) {
        self.strings.clear(KEPT_BYTES_MAX);
        self.scores.clear();
        self.expiries.clear();
        self.packed.clear();
        self.packed.shrink_to(KEPT_BYTES_MAX);
    }

    #[inline]
    fn read_string(
        &mut self,
        input: &mut impl Source,
        budget: &mut Budget,
    ) -> Result<&[u8], DumpError> {
        let bytes_max = budget.string_bytes_max;
        let string = self.strings.push_with(|out| input.append_string(out, bytes_max))?;
        budget.spend(string, size_of::<usize>())?;
        Ok(string)
    }

    fn read_field(
        &mut self,
        input: &mut impl Source,
        budget: &mut Budget,
    ) -> Result<(), DumpError> {
        self.read_string(input, budget)?;
        self.read_string(input, budget).map(drop)
    }

    fn read_packed(
        &mut self,
        input: &mut impl Source,
        budget: &mut Budget,
        unpack: Unpack,
        roles: &[Role],
    ) -> Result<(), DumpError> {
        let Self { strings, scores, expiries, packed, digits } = self;
        packed.clear();
        input.append_string(packed, packed::BYTES_MAX)?;
        let mut next = 0;
        let mut visit = |item: Item<'_>| {
            let role = roles[next];
            next = if next + 1 == roles.len() { 0 } else { next + 1 };
            match role {
                Role::String => {
                    let string = item.text(digits);
                    budget.spend(string, size_of::<usize>())?;
                    strings.push(string);
                }
                Role::Score => {
                    budget.spend(&[], size_of::<f64>())?;
                    scores.push(score_of(item)?);
                }
                Role::Expiry => {
                    budget.spend(&[], size_of::<Option<UnixMillis>>())?;
                    expiries.push(expiry_of(item)?);
                }
            }
            Ok(())
        };
        unpack(packed, &mut visit)?;
        require(next == 0)
    }
}

/// The reader of a packed format.
type Unpack = fn(&[u8], &mut Visit<'_>) -> Result<(), DumpError>;

/// What an item of a packed string is.
#[derive(Clone, Copy)]
enum Role {
    String,
    Score,
    Expiry,
}

const STRINGS: &[Role] = &[Role::String];
const FIELDS: &[Role] = &[Role::String, Role::String];
const EXPIRING_FIELDS: &[Role] = &[Role::String, Role::String, Role::Expiry];
const MEMBERS: &[Role] = &[Role::String, Role::Score];

/// What each part of a value is.
#[derive(Clone, Copy)]
enum Part {
    String,
    Field,
    /// Its expiry comes first, and counts from 1 at this time.
    RedisField {
        base: u64,
    },
    ValkeyField,
    Member,
    MemberWithTextScore,
    Packed(Unpack, &'static [Role]),
    QuicklistNode,
}

/// A position among the parts of a value.
pub(crate) struct CollectionReader {
    pub(crate) kind: Type,
    part: Part,
    parts_left: u64,
}

impl CollectionReader {
    /// Reads what precedes the first part. `None` if the byte names no such collection.
    pub(crate) fn begin(
        input: &mut impl Source,
        type_byte: u8,
        dialect: Dialect,
    ) -> Result<Option<Self>, DumpError> {
        let (kind, part) = match (type_byte, dialect) {
            (type_bytes::LIST, _) => (Type::List, Part::String),
            (type_bytes::LIST_ZIPLIST | type_bytes::QUICKLIST_1, _) => {
                (Type::List, Part::Packed(read_ziplist, STRINGS))
            }
            (type_bytes::QUICKLIST_2, _) => (Type::List, Part::QuicklistNode),
            (type_bytes::SET, _) => (Type::Set, Part::String),
            (type_bytes::SET_INTSET, _) => (Type::Set, Part::Packed(read_intset, STRINGS)),
            (type_bytes::SET_LISTPACK, _) => (Type::Set, Part::Packed(read_listpack, STRINGS)),
            (type_bytes::SORTED_SET, _) => (Type::SortedSet, Part::Member),
            (type_bytes::SORTED_SET_TEXT_SCORES, _) => (Type::SortedSet, Part::MemberWithTextScore),
            (type_bytes::SORTED_SET_ZIPLIST, _) => {
                (Type::SortedSet, Part::Packed(read_ziplist, MEMBERS))
            }
            (type_bytes::SORTED_SET_LISTPACK, _) => {
                (Type::SortedSet, Part::Packed(read_listpack, MEMBERS))
            }
            (type_bytes::HASH, _) => (Type::Hash, Part::Field),
            (type_bytes::HASH_ZIPMAP, _) => (Type::Hash, Part::Packed(read_zipmap, FIELDS)),
            (type_bytes::HASH_ZIPLIST, _) => (Type::Hash, Part::Packed(read_ziplist, FIELDS)),
            (type_bytes::HASH_LISTPACK, _) => (Type::Hash, Part::Packed(read_listpack, FIELDS)),
            (valkey::EXPIRING_HASH, Dialect::Valkey) => (Type::Hash, Part::ValkeyField),
            (redis::EARLY_EXPIRING_HASH, Dialect::Redis) => {
                (Type::Hash, Part::RedisField { base: 1 })
            }
            (redis::EXPIRING_HASH, Dialect::Redis) => {
                (Type::Hash, Part::RedisField { base: input.millis()? })
            }
            (redis::EARLY_EXPIRING_HASH_LISTPACK, Dialect::Redis) => {
                (Type::Hash, Part::Packed(read_listpack, EXPIRING_FIELDS))
            }
            (redis::EXPIRING_HASH_LISTPACK, Dialect::Redis) => {
                let _earliest_expiry = input.millis()?;
                (Type::Hash, Part::Packed(read_listpack, EXPIRING_FIELDS))
            }
            _ => return Ok(None),
        };
        let is_one_part = matches!(part, Part::Packed(..)) && type_byte != type_bytes::QUICKLIST_1;
        let parts_left = if is_one_part { 1 } else { input.number()? };
        Ok(Some(Self { kind, part, parts_left }))
    }

    pub(crate) fn is_done(&self) -> bool {
        self.parts_left == 0
    }

    /// Adds the elements of the next part.
    pub(crate) fn read_part(
        &mut self,
        input: &mut impl Source,
        budget: &mut Budget,
        elements: &mut Elements,
    ) -> Result<(), DumpError> {
        self.parts_left = self.parts_left.checked_sub(1).ok_or(DumpError::Format)?;
        match self.part {
            Part::String => _ = elements.read_string(input, budget)?,
            Part::Field => elements.read_field(input, budget)?,
            Part::RedisField { base } => {
                elements.expiries.push(expiring_fields::read_of_redis(input, base)?);
                elements.read_field(input, budget)?;
            }
            Part::ValkeyField => {
                elements.read_field(input, budget)?;
                elements.expiries.push(expiring_fields::read_of_valkey(input)?);
            }
            Part::Member => {
                elements.read_string(input, budget)?;
                let score = f64::from_le_bytes(input.array()?);
                require(!score.is_nan())?;
                elements.scores.push(score);
            }
            Part::MemberWithTextScore => {
                elements.read_string(input, budget)?;
                elements.scores.push(read_text_score(input)?);
            }
            Part::Packed(unpack, roles) => elements.read_packed(input, budget, unpack, roles)?,
            Part::QuicklistNode => match input.len()? {
                PLAIN_NODE => require(!elements.read_string(input, budget)?.is_empty())?,
                PACKED_NODE => elements.read_packed(input, budget, read_listpack, STRINGS)?,
                _ => return Err(DumpError::Format),
            },
        }
        Ok(())
    }
}

fn read_text_score(input: &mut impl Source) -> Result<f64, DumpError> {
    match input.array::<1>()? {
        // It stands for NaN.
        [0xFD] => Err(DumpError::Format),
        [0xFE] => Ok(f64::INFINITY),
        [0xFF] => Ok(f64::NEG_INFINITY),
        [len] => score_of(Item::Bytes(input.lend(usize::from(len))?)),
    }
}

fn score_of(item: Item<'_>) -> Result<f64, DumpError> {
    match item {
        Item::Integer(number) => Ok(number as f64),
        Item::Bytes(text) => parse_score(text).filter(|it| !it.is_nan()).ok_or(DumpError::Format),
    }
}

fn expiry_of(item: Item<'_>) -> Result<Option<UnixMillis>, DumpError> {
    let number = match item {
        Item::Integer(number) => number,
        Item::Bytes(text) => parse_integer(text).ok_or(DumpError::Format)?,
    };
    let millis = u64::try_from(number).map_err(|_| DumpError::Format)?;
    Ok((millis != 0).then_some(UnixMillis(millis)))
}
