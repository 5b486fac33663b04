//! The records of this module in the store.
//!
//! ```text
//! search/index/NAME  format | id (8) | arguments of FT.CREATE | (word | groups)*
//! search/alias/NAME  the name of an index
//! search/words/NAME  words
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ferrokit_module::Result;
use ferrokit_module::store::Records;

use crate::codec::{Decoder, Encoder};
use crate::refusals::{self, no_such_index};
use crate::schema::{Definition, Schema};
use crate::words::Words;

const FORMAT: u64 = 1;
pub(crate) const INDEX: &str = "search/index/";
pub(crate) const ALIAS: &str = "search/alias/";
pub(crate) const DICTIONARY: &str = "search/words/";

pub(crate) fn key(kind: &str, name: &str) -> Vec<u8> {
    [kind.as_bytes(), name.as_bytes()].concat()
}

/// The names and values of the records of one kind.
pub(crate) fn all<'r>(
    records: &'r Records,
    kind: &'r str,
) -> impl Iterator<Item = (&'r str, &'r [u8])> {
    let named = records.range(kind.as_bytes().to_vec()..);
    named.map_while(move |(key, value)| {
        Some((str::from_utf8(key).ok()?.strip_prefix(kind)?, &**value))
    })
}

/// The name of the index that has a name or an alias.
pub(crate) fn resolve<'r>(records: &'r Records, name: &'r str) -> Result<&'r str> {
    if records.contains_key(&key(INDEX, name)) {
        return Ok(name);
    }
    let target = records.get(&key(ALIAS, name)).and_then(|target| str::from_utf8(target).ok());
    target.ok_or_else(|| no_such_index(name))
}

/// All that is stored of an index.
#[derive(Clone)]
pub(crate) struct Record {
    pub(crate) name: String,
    /// Tells it from earlier indexes of its name.
    pub(crate) id: u64,
    pub(crate) schema: Arc<Schema>,
    /// The groups of each word that has synonyms.
    pub(crate) synonyms: BTreeMap<String, BTreeSet<String>>,
}

impl Record {
    /// The index that has a name or an alias.
    pub(crate) fn find(records: &Records, name: &str) -> Result<Self> {
        let name = resolve(records, name)?;
        Self::decode(name, records.get(&key(INDEX, name)).ok_or_else(|| no_such_index(name))?)
    }

    /// Refuses a record that could not be read again.
    pub(crate) fn store(&self, records: &mut Records) -> Result<()> {
        let bytes = self.encode();
        Self::decode(&self.name, &bytes)?;
        records.insert(key(INDEX, &self.name), bytes);
        Ok(())
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Encoder::default();
        out.integer(FORMAT);
        out.word(self.id);
        out.list(self.schema.definition.arguments(), Encoder::bytes);
        out.list(&self.synonyms, |out, (word, groups)| {
            out.bytes(word);
            out.list(groups, Encoder::bytes);
        });
        out.0
    }

    pub(crate) fn decode(name: &str, bytes: &[u8]) -> Result<Self> {
        let mut input = Decoder(bytes);
        if input.integer()? != FORMAT {
            return Err(refusals::later_definition(name));
        }
        let id = input.word()?;
        let arguments: Vec<&[u8]> = input.list(Decoder::bytes)?;
        let schema = Arc::new(Schema::new(Definition::parse(Words::new(&arguments))?)?);
        let mut record = Self { name: name.to_owned(), id, schema, synonyms: BTreeMap::new() };
        for _ in 0..input.integer()? {
            // A stored word may be in lower case, and yet not folded.
            record.add_synonym(&input.string()?, input.list::<_, Vec<_>>(Decoder::string)?);
        }
        Ok(record)
    }

    pub(crate) fn add_synonym(&mut self, word: &str, groups: impl IntoIterator<Item = String>) {
        self.synonyms.entry(self.schema.language.fold(word)).or_default().extend(groups);
    }

    /// The words that share a group with a word, which is among them.
    pub(crate) fn synonyms_of(&self, word: &str) -> Option<Vec<String>> {
        if self.synonyms.is_empty() {
            return None;
        }
        let groups = self.synonyms.get(&self.schema.language.fold(word))?;
        let sharing = self.synonyms.iter().filter(|(_, others)| !others.is_disjoint(groups));
        Some(sharing.map(|(word, _)| word.clone()).collect())
    }
}
