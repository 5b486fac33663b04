//! [`Collection`]: the reducer COLLECT, which keeps rows of a group.

use ferrokit_module::Result;

use crate::codec::{Decoder, Encoder};
use crate::distinct::LeastDistinct;
use crate::order::{SortBy, SortKey};
use crate::refusals;
use crate::value::{Row, Value};
use crate::words::Words;

/// For the properties of an entry, and for those that it is sorted by.
const PROPERTIES_MAX: usize = 256;

/// What COLLECT keeps of the rows of a group.
///
/// The result is a list of entries. An entry is a list in which names and values alternate.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Collection {
    /// FIELDS: the properties of an entry. `None` stands for all that the row has.
    pub properties: Option<Vec<String>>,
    /// DISTINCT: of equal entries, only the first in the order stays.
    pub is_distinct: bool,
    /// SORTBY. Equal rows stay in the order of their arrival.
    pub sort_by: Vec<SortBy>,
    /// LIMIT: the entries to skip.
    pub offset: usize,
    /// LIMIT: the most entries to keep.
    pub count: usize,
}

impl Default for Collection {
    /// All rows, with all their properties.
    fn default() -> Self {
        Self {
            properties: None,
            is_distinct: false,
            sort_by: Vec::new(),
            offset: 0,
            count: usize::MAX,
        }
    }
}

impl Collection {
    /// Reads the arguments of COLLECT.
    pub(super) fn parse(words: &mut Words<'_>) -> Result<Self> {
        let mut collection = Self::default();
        let mut has_fields = false;
        while let Some(option) = words.keyword() {
            match &*option {
                "FIELDS" if !has_fields => {
                    collection.properties = parse_properties(words)?;
                    has_fields = true;
                }
                "DISTINCT" => collection.is_distinct = true,
                "SORTBY" => collection.sort_by.extend(words.counted()?.all(SortBy::parse)?),
                "LIMIT" => {
                    collection.offset = words.integer()?;
                    collection.count = words.integer()?;
                }
                _ => return Err(words.unknown()),
            }
        }
        if has_fields { Ok(collection) } else { Err(refusals::NO_COLLECTED_FIELDS) }
    }

    pub(super) fn check(&self) -> Result<()> {
        match &self.properties {
            Some(properties) if properties.is_empty() => Err(refusals::NO_COLLECTED_FIELDS),
            _ if self.reads().count() > PROPERTIES_MAX => {
                Err(refusals::too_many_step_properties(PROPERTIES_MAX))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn reads(&self) -> impl Iterator<Item = &str> {
        let properties = self.properties.iter().flatten().map(String::as_str);
        properties.chain(self.sort_by.iter().map(|by| &*by.property))
    }

    pub(super) fn start(&self) -> Collected {
        Collected {
            entries: LeastDistinct::new(self.offset.saturating_add(self.count)),
            arrivals: 0,
        }
    }

    /// Returns by about how many bytes the state has grown.
    pub(super) fn add(&self, collected: &mut Collected, row: &Row) -> usize {
        let keys = self.sort_by.iter().map(|by| by.key_of(row)).collect();
        let mut entry = Row::default();
        match &self.properties {
            Some(names) => {
                for name in names.iter().filter(|name| !row.value(name).is_null()) {
                    entry.set(&name.as_bytes().into(), row.value(name).clone());
                }
            }
            None => {
                for (name, value) in row.iter().filter(|(_, value)| !value.is_null()) {
                    entry.push(name.into(), value.clone());
                }
            }
        }
        self.offer(collected, keys, entry)
    }

    /// Adds what [`Collected::encode`] has written, and returns about its bytes.
    pub(super) fn merge(
        &self,
        collected: &mut Collected,
        input: &mut Decoder<'_>,
    ) -> Result<usize> {
        let mut bytes = 0;
        for _ in 0..input.integer()? {
            let keys = input.list(SortKey::decode)?;
            bytes += self.offer(collected, keys, Row::decode(input)?);
        }
        Ok(bytes)
    }

    fn offer(&self, collected: &mut Collected, keys: Vec<SortKey>, entry: Row) -> usize {
        collected.arrivals += 1;
        // The ranking holds each key and each entry twice.
        let bytes = 2 * (entry.bytes() + keys.iter().map(|key| key.value.bytes()).sum::<usize>());
        let identity = if self.is_distinct { 0 } else { collected.arrivals };
        let has_grown = collected.entries.offer((keys, collected.arrivals), (identity, entry));
        if has_grown { bytes } else { 0 }
    }

    pub(super) fn finish(&self, collected: Collected) -> Value {
        let flat = |entry: Row| {
            Value::List(
                entry.iter().flat_map(|(name, value)| [name.into(), value.clone()]).collect(),
            )
        };
        let entries = collected.entries.into_sorted().skip(self.offset);
        Value::List(entries.map(|(_, (_, entry))| flat(entry)).collect())
    }
}

fn parse_properties(words: &mut Words<'_>) -> Result<Option<Vec<String>>> {
    if words.take("*") {
        return Ok(None);
    }
    let names = words.counted()?.all(Words::property)?;
    Ok((names != ["*"]).then_some(names))
}

/// The entries of one group so far.
pub(super) struct Collected {
    /// Without DISTINCT, its arrival tells an entry from equal ones.
    entries: LeastDistinct<(Vec<SortKey>, u64), (u64, Row)>,
    arrivals: u64,
}

impl Collected {
    pub(super) fn encode(self, out: &mut Encoder) {
        out.list(self.entries.into_sorted(), |out, ((keys, _), (_, entry))| {
            out.list(&keys, |out, key| key.encode(out));
            entry.encode(out);
        });
    }
}
