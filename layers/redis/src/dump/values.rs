//! Reads and writes the payloads of all types.
//!
//! The reader takes every encoding up to Redis 8.8 and Valkey 9. The writer uses the plain ones, a
//! count and then strings, which Redis packs by its own limits when it restores them.

use std::collections::HashSet;

use ferrokit_protocol::refusal::Refusal;
use ferrokit_work::Holding;

use super::array::{ArrayPart, ArrayReader};
use super::budget::Budget;
use super::contents::{Contents, Strings, for_each_string};
use super::elements::{CollectionReader, Elements};
use super::module::PayloadReader;
use super::source::Source;
use super::stream::{self, Revision};
use super::type_bytes::{HASH, LIST, MODULE, SET, SORTED_SET, STREAM_3, STRING, redis};
use super::{
    Compression, Dialect, DumpError, Input, Pacer, REDIS_VERSION_MAX, finish, finish_as, push_len,
    push_string, require, verify_with_dialect, write_string,
};
use crate::algorithms::paced::at_once;
use crate::collection::Collection;
use crate::datatypes::streams::{Additions, StreamContents};
use crate::layout::value::Type;

/// A payload of any type.
pub(crate) enum Payload<'a> {
    String(Vec<u8>),
    /// A list, a hash, a set or a sorted set.
    Collection(Type, Elements),
    Stream(StreamContents, Additions),
    Array(ArrayPart),
    /// Only the module can parse the rest.
    Module(PayloadReader<'a>),
}

impl<'a> Payload<'a> {
    /// Like [`read`], but also accepts the payload of a module's type or of an array, and field
    /// expiries.
    pub(crate) async fn parse(payload: &'a [u8], budget: &mut Budget) -> Result<Self, DumpError> {
        let string_bytes_max = budget.string_bytes_max;
        if payload.first() == Some(&MODULE) {
            return PayloadReader::new(payload, string_bytes_max).map(Self::Module);
        }
        let (body, dialect) = verify_with_dialect(payload)?;
        let mut input = Input(body);
        let [type_byte] = input.array()?;
        if type_byte == STRING {
            let string = input.string(string_bytes_max)?;
            // Its stored form may be a copy, and the engine makes one.
            budget.hold(3 * string.len())?;
            return Ok(Self::String(string));
        }
        if let Some(revision) = Revision::of(type_byte, dialect) {
            let (contents, additions) = stream::read(&mut input, budget, revision).await?;
            return Ok(Self::Stream(contents, additions));
        }
        if (type_byte, dialect) == (redis::ARRAY, Dialect::Redis) {
            let mut reader = ArrayReader::begin(&mut input)?;
            require(!reader.is_done())?;
            return reader.read_part(&mut input, budget, |_| false).map(Self::Array);
        }
        let reader = CollectionReader::begin(&mut input, type_byte, dialect)?;
        let mut reader = reader.ok_or(DumpError::Format)?;
        let mut elements = Elements::default();
        let mut pacer = Pacer::default();
        // Each part takes input, so a false count fails early.
        while !reader.is_done() {
            let before = elements.strings.total_bytes();
            reader.read_part(&mut input, budget, &mut elements)?;
            pacer.spend(elements.strings.total_bytes() - before).await;
        }
        require(!elements.strings.is_empty())?;
        match reader.kind {
            Type::List => {}
            Type::Hash => require_distinct(&elements.strings, 2).await?,
            _ => require_distinct(&elements.strings, 1).await?,
        }
        Ok(Self::Collection(reader.kind, elements))
    }
}

/// Parses a payload in which no string or element is longer than `string_bytes_max`. As in Redis,
/// bytes between the value and the footer are ignored.
///
/// # Errors
/// Any [`DumpError`]. These are errors of the format:
/// - an empty collection other than a stream, a repeated member or field, a score of NaN;
/// - a stream whose parts contradict each other;
/// - an array, or a hash with field expiries, which [`Contents`] cannot hold;
/// - contents beyond [`contents_bytes_max`](super::contents_bytes_max).
pub fn read(payload: &[u8], string_bytes_max: usize) -> Result<Contents, DumpError> {
    let mut budget = Budget::reserving(payload.len(), string_bytes_max);
    match at_once(Payload::parse(payload, &mut budget))? {
        Payload::String(string) => Ok(Contents::String(string)),
        Payload::Stream(stream, additions) => Ok(Contents::Stream(additions.fold_into(stream))),
        Payload::Module(_) | Payload::Array(_) => Err(DumpError::Format),
        Payload::Collection(_, elements) if elements.has_expiries() => Err(DumpError::Format),
        Payload::Collection(kind, Elements { strings, scores, .. }) => Ok(match kind {
            Type::List => Contents::List(strings),
            Type::Set => Contents::Set(strings),
            Type::Hash => Contents::Hash(strings),
            _ => Contents::SortedSet(strings, scores),
        }),
    }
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
            stream::write(&mut body, contents, None)?;
            body
        }
    };
    Some(finish(body))
}

/// Like [`write()`]. Only a stream that has additions gets the payload of Redis 8.8.
pub(crate) fn write_stream(
    contents: StreamContents,
    additions: Additions,
    dialect: Dialect,
) -> Option<Vec<u8>> {
    if additions.is_empty() || dialect == Dialect::Valkey {
        return write(&Contents::Stream(additions.fold_into(contents)));
    }
    let mut body = vec![redis::STREAM_5];
    stream::write(&mut body, &contents, Some(&additions))?;
    Some(finish_as(REDIS_VERSION_MAX, body))
}

/// Like [`write()`] for a list, a set, a hash or a sorted set, but without a copy of its contents.
pub(crate) async fn plain_payload(
    collection: &mut Collection<'_>,
    kind: Type,
) -> Result<Vec<u8>, Refusal> {
    let mut body = Vec::new();
    let mut strings = 0;
    let mut push = |string: &[u8], score: Option<f64>| {
        push_element(&mut body, string, score);
        strings += 1;
    };
    for_each_string(collection, kind, &mut push).await?;
    let (type_byte, count) = match kind {
        Type::List => (LIST, strings),
        Type::Set => (SET, strings),
        Type::Hash => (HASH, strings / 2),
        _ => (SORTED_SET, strings),
    };
    let mut start = vec![type_byte];
    push_len(&mut start, count);
    body.splice(..0, start);
    Ok(finish(body))
}

fn plain_body(encoding: u8, count: usize, strings: &Strings, scores: &[f64]) -> Vec<u8> {
    let mut body = vec![encoding];
    push_len(&mut body, count);
    for (index, string) in strings.iter().enumerate() {
        push_element(&mut body, string, scores.get(index).copied());
    }
    body
}

fn push_element(body: &mut Vec<u8>, string: &[u8], score: Option<f64>) {
    push_string(body, string, Compression::of_element(string));
    if let Some(score) = score {
        body.extend_from_slice(&score.to_le_bytes());
    }
}

/// Looks at one string in each `stride`.
async fn require_distinct(strings: &Strings, stride: usize) -> Result<(), DumpError> {
    let count = strings.len() / stride;
    // A table may be more than half empty.
    let _table = Holding::of(3 * count * size_of::<&[u8]>()).map_err(|_| DumpError::Format)?;
    let mut seen = HashSet::with_capacity(count);
    let mut pacer = Pacer::default();
    for index in (0..strings.len()).step_by(stride) {
        let string = strings.at(index);
        require(seen.insert(string))?;
        pacer.spend(string.len()).await;
    }
    Ok(())
}
