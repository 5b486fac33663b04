//! Makes records of the indexes and dictionaries in an RDB file of Redis.
//!
//! The layout was learnt from the files of Redis Stack 7.4; `docs/design.md` describes it. Each index
//! becomes the arguments of FT.CREATE, so it is checked as a client's would be.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ferrokit_module::Result;
use ferrokit_module::store::{Imported, Item, ModuleData, Store};

use super::record::{self, ALIAS, DICTIONARY, Record};
use crate::codec::Encoder;
use crate::refusals::shown;
use crate::schema::{Definition, Schema};
use crate::words::Words;

const INDEXES: &str = "ft_index0";
const DICTIONARIES: &str = "scdtype00";
/// The version of Redis Stack 7.4.
const KNOWN_VERSION: u16 = 23;
/// A later version may have so many further numbers behind the language of an index.
const FURTHER_NUMBERS_MAX: usize = 4;

/// The options of an index that stand for a bit that is clear.
const NEGATIVE_OPTIONS: [(u64, &str); 4] =
    [(1, "NOOFFSETS"), (1 << 1, "NOFIELDS"), (1 << 4, "NOFREQS"), (1 << 6, "NOHL")];
const HAS_STOP_WORDS: u64 = 1 << 3;
const HAS_MANY_TEXT_FIELDS: u64 = 1 << 7;
const HAS_SYNONYMS: u64 = 1 << 8;
const IS_TEMPORARY: u64 = 1 << 9;

const TEXT: u64 = 1;
const NUMERIC: u64 = 1 << 1;
const GEO: u64 = 1 << 2;
const TAG: u64 = 1 << 3;
const VECTOR: u64 = 1 << 4;
const GEOSHAPE: u64 = 1 << 5;
const FIELD_OPTIONS: [(u64, &str); 8] = [
    (1, "SORTABLE"),
    (1 << 1, "NOSTEM"),
    (1 << 2, "NOINDEX"),
    // The file does not have the language of the matcher.
    (1 << 3, "PHONETIC dm:en"),
    (1 << 5, "UNF"),
    (1 << 6, "WITHSUFFIXTRIE"),
    (1 << 8, "INDEXEMPTY"),
    (1 << 9, "INDEXMISSING"),
];
const IS_CASE_SENSITIVE: u64 = 1;

const FLAT: u64 = 0;
const HNSW: u64 = 1;
/// It wraps another algorithm.
const TIERED: u64 = 2;
/// Each with its bytes.
const ELEMENTS: [(&str, u64); 6] =
    [("FLOAT32", 4), ("FLOAT64", 8), ("BFLOAT16", 2), ("FLOAT16", 2), ("INT8", 1), ("UINT8", 1)];
const METRICS: [&str; 3] = ["L2", "IP", "COSINE"];
const LANGUAGES: &str = "english arabic basque catalan chinese danish dutch finnish french german \
    greek hindi hungarian italian indonesian irish lithuanian nepali norwegian portuguese romanian \
    russian spanish swedish tamil turkish armenian serbian yiddish";

/// An index of the file.
struct Foreign {
    name: String,
    arguments: Vec<Vec<u8>>,
    synonyms: BTreeMap<String, BTreeSet<String>>,
    aliases: Vec<String>,
}

pub(crate) fn import(store: &Store, data: &ModuleData, imported: &mut Imported) -> bool {
    let items = Items(data.items.get(1..).unwrap_or_default());
    match data.name.as_str() {
        INDEXES => import_indexes(store, items, data.version, imported),
        DICTIONARIES if items.0.is_empty() => {}
        DICTIONARIES => import_dictionaries(items, imported),
        _ => return false,
    }
    true
}

fn import_indexes(store: &Store, items: Items<'_>, version: u16, imported: &mut Imported) {
    let further = if version > KNOWN_VERSION { FURTHER_NUMBERS_MAX } else { 0 };
    let mut readings = (0..=further).filter_map(|further| read_indexes(items, further));
    // With two ways to read it, either might be wrong.
    let (Some(indexes), None) = (readings.next(), readings.next()) else {
        return imported.omissions.push(format!(
            "the definitions of indexes are left out, because their format {version} is unknown; \
             send FT.CREATE again"
        ));
    };
    for index in indexes {
        let name = shown(&index.name);
        if let Err(refusal) = add_index(store, index, imported) {
            imported.omissions.push(format!("the index {name} is left out: {refusal}"));
        }
    }
}

fn add_index(store: &Store, index: Foreign, imported: &mut Imported) -> Result<()> {
    let Foreign { name, arguments, synonyms, aliases } = index;
    let arguments: Vec<&[u8]> = arguments.iter().map(Vec::as_slice).collect();
    let schema = Arc::new(Schema::new(Definition::parse(Words::new(&arguments))?)?);
    let record = Record { name, id: store.env().random.next_u64(), schema, synonyms };
    record.store(&mut imported.records)?;
    for alias in aliases {
        imported.records.insert(record::key(ALIAS, &alias), record.name.clone().into());
    }
    Ok(())
}

fn import_dictionaries(mut items: Items<'_>, imported: &mut Imported) {
    let word = |items: &mut Items<'_>| {
        let word = items.string()?.to_vec();
        let _score = items.float()?;
        Some(word)
    };
    let dictionaries = items.list(|items| Some((items.text()?, items.list(word)?)));
    let Some(dictionaries): Option<Vec<(String, BTreeSet<_>)>> = dictionaries else {
        let why = "the dictionaries of search are left out, because their format is unknown";
        return imported.omissions.push(why.to_owned());
    };
    for (name, words) in dictionaries.into_iter().filter(|(_, words)| !words.is_empty()) {
        let mut out = Encoder::default();
        out.list(&words, Encoder::bytes);
        imported.records.insert(record::key(DICTIONARY, &name), out.0);
    }
}

fn read_indexes(mut items: Items<'_>, further_numbers: usize) -> Option<Vec<Foreign>> {
    let indexes: Vec<_> = items.list(|items| read_index(items, further_numbers))?;
    (items.0.is_empty() && (further_numbers == 0 || !indexes.is_empty())).then_some(indexes)
}

fn read_index(items: &mut Items<'_>, further_numbers: usize) -> Option<Foreign> {
    let name = items.text()?;
    let flags = items.integer()?;
    let fields: Vec<_> = items.list(read_field)?;
    let mut out = Arguments::default();
    out.option("ON", items.string()?);
    out.list("PREFIX", items.list(Items::string)?);
    for option in ["FILTER", "LANGUAGE_FIELD", "SCORE_FIELD", "PAYLOAD_FIELD"] {
        items.optional()?.into_iter().for_each(|value| out.option(option, value));
    }
    out.option("SCORE", items.float()?.to_string());
    out.option("LANGUAGE", LANGUAGES.split(' ').nth(items.index()?)?);
    (0..further_numbers).try_for_each(|_| items.integer().map(drop))?;
    if flags & HAS_STOP_WORDS != 0 {
        out.list("STOPWORDS", items.list(Items::bytes)?);
    }
    let synonym = |items: &mut Items<'_>| Some((items.text()?, items.list(Items::text)?));
    let synonyms = if flags & HAS_SYNONYMS != 0 { items.list(synonym)? } else { BTreeMap::new() };
    let idle_millis = items.integer()?;
    if flags & IS_TEMPORARY != 0 {
        out.option("TEMPORARY", (idle_millis / 1000).to_string());
    }
    NEGATIVE_OPTIONS.iter().filter(|(bit, _)| flags & bit == 0).for_each(|(_, it)| out.words(it));
    if flags & HAS_MANY_TEXT_FIELDS != 0 {
        out.words("MAXTEXTFIELDS");
    }
    out.words("SCHEMA");
    out.0.extend(fields.into_iter().flat_map(|field| field.0));
    Some(Foreign { name, arguments: out.0, synonyms, aliases: items.list(Items::text)? })
}

fn read_field(items: &mut Items<'_>) -> Option<Arguments> {
    let name = items.string()?;
    let mut out = Arguments(vec![items.optional()?.unwrap_or(name).to_vec()]);
    out.option("AS", name);
    let kind = items.integer()?;
    let options = items.integer()?;
    let _place_among_sortables = items.integer()?;
    match kind {
        TEXT => {
            let _number_among_texts = items.integer()?;
            out.option("TEXT WEIGHT", items.float()?.to_string());
        }
        NUMERIC => out.words("NUMERIC"),
        GEO => out.words("GEO"),
        TAG => read_tag(items, &mut out)?,
        VECTOR => read_vector(items, &mut out)?,
        GEOSHAPE => out.option("GEOSHAPE", *["FLAT", "SPHERICAL"].get(items.index()?)?),
        _ => return None,
    }
    FIELD_OPTIONS.iter().filter(|(bit, _)| options & bit != 0).for_each(|(_, it)| out.words(it));
    Some(out)
}

fn read_tag(items: &mut Items<'_>, out: &mut Arguments) -> Option<()> {
    out.words("TAG");
    if items.integer()? & IS_CASE_SENSITIVE != 0 {
        out.words("CASESENSITIVE");
    }
    let separator = items.string()?;
    if !separator.is_empty() {
        out.option("SEPARATOR", separator);
    }
    Some(())
}

fn read_vector(items: &mut Items<'_>, out: &mut Arguments) -> Option<()> {
    let vector_bytes = items.integer()?;
    let mut algorithm = items.integer()?;
    if algorithm == TIERED {
        algorithm = items.integer()?;
        let _tuning = items.integer()?;
    }
    let (element, element_bytes) = *ELEMENTS.get(items.index()?)?;
    let dimensions = items.integer()?;
    let metric = *METRICS.get(items.index()?)?;
    // Whether a document may have several vectors, and capacities. A graph's settings come last.
    let numbers: Vec<_> = std::iter::from_fn(|| items.integer()).collect();
    let epsilon = items.float();
    if dimensions.checked_mul(element_bytes)? != vector_bytes {
        return None;
    }
    match (algorithm, &numbers[..]) {
        (FLAT, _) => out.words("VECTOR FLAT 6"),
        (HNSW, [_, .., degree, build_width, width]) => out.words(&format!(
            "VECTOR HNSW 14 M {degree} EF_CONSTRUCTION {build_width} EF_RUNTIME {width} EPSILON {}",
            epsilon.unwrap_or(0.01)
        )),
        _ => return None,
    }
    out.words(&format!("TYPE {element} DIM {dimensions} DISTANCE_METRIC {metric}"));
    Some(())
}

#[derive(Default)]
struct Arguments(Vec<Vec<u8>>);

impl Arguments {
    fn words(&mut self, words: &str) {
        self.0.extend(words.split(' ').map(Vec::from));
    }

    fn option(&mut self, name: &str, value: impl AsRef<[u8]>) {
        self.words(name);
        self.0.push(value.as_ref().to_vec());
    }

    fn list(&mut self, name: &str, values: Vec<&[u8]>) {
        self.option(name, values.len().to_string());
        self.0.extend(values.into_iter().map(Vec::from));
    }
}

/// Each method takes nothing unless the next item is of its kind.
#[derive(Clone, Copy)]
struct Items<'a>(&'a [Item]);

impl<'a> Items<'a> {
    fn integer(&mut self) -> Option<u64> {
        let [Item::Integer(number), rest @ ..] = self.0 else { return None };
        self.0 = rest;
        Some(*number)
    }

    fn index(&mut self) -> Option<usize> {
        self.integer()?.try_into().ok()
    }

    fn float(&mut self) -> Option<f64> {
        let [Item::Float(bits), rest @ ..] = self.0 else { return None };
        self.0 = rest;
        Some(f64::from_bits(*bits))
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let [Item::Bytes(bytes), rest @ ..] = self.0 else { return None };
        self.0 = rest;
        Some(bytes)
    }

    /// Without the zero that ends it.
    fn string(&mut self) -> Option<&'a [u8]> {
        self.bytes().map(|bytes| bytes.strip_suffix(&[0]).unwrap_or(bytes))
    }

    fn text(&mut self) -> Option<String> {
        self.string().map(|bytes| String::from_utf8_lossy(bytes).into_owned())
    }

    fn optional(&mut self) -> Option<Option<&'a [u8]>> {
        if self.integer()? == 0 { Some(None) } else { self.string().map(Some) }
    }

    fn list<T, C: FromIterator<T>>(
        &mut self,
        mut read: impl FnMut(&mut Self) -> Option<T>,
    ) -> Option<C> {
        (0..self.integer()?).map(|_| read(self)).collect()
    }
}
