//! [`Definition`]: what an index covers, and [`Schema`]: a definition that is checked and prepared.

mod arguments;
mod definition;
mod embedding;
mod vector;

use ferrokit_fulltext::{self as fulltext, FieldId, Language, StopWords};
use ferrokit_json::Path;
use ferrokit_module::{Access, Frontend, Result};

pub(crate) use self::arguments::parse_fields;
pub use self::definition::{Definition, Field, FieldKind, Source};
pub use self::embedding::Embedding;
pub(crate) use self::embedding::{Embedded, fingerprint_of, is_stamp};
pub use self::vector::VectorOptions;
use crate::expression::Expression;
use crate::refusals::{self, refusal, shown};

const FIELDS_MAX: usize = 1024;
const PREFIXES_MAX: usize = 1024;
const PHONETIC_MATCHERS: [&str; 4] = ["dm:en", "dm:fr", "dm:pt", "dm:es"];

pub(crate) struct Schema {
    pub(crate) definition: Definition,
    /// What indexing reads of a document: first the fields, then what the options name.
    pub(crate) inputs: Vec<String>,
    /// The inputs of an index on JSON.
    pub(crate) paths: Vec<Path>,
    pub(crate) language_input: Option<usize>,
    pub(crate) score_input: Option<usize>,
    /// With the input of each property.
    pub(crate) filter: Option<(Expression, Vec<usize>)>,
    pub(crate) embedded: Vec<Embedded>,
    pub(crate) language: Language,
    pub(crate) text: fulltext::Schema,
    /// For each field, its number in the text index.
    pub(crate) text_ids: Vec<Option<FieldId>>,
}

impl Schema {
    pub(crate) fn new(definition: Definition) -> Result<Self> {
        check(&definition)?;
        let mut inputs: Vec<_> = definition.fields.iter().map(|it| it.identifier.clone()).collect();
        let mut input_of = |name: &str| {
            definition.fields.iter().position(|field| field.name == name).unwrap_or_else(|| {
                inputs.push(name.to_owned());
                inputs.len() - 1
            })
        };
        let language_input = definition.language_field.as_deref().map(&mut input_of);
        let score_input = definition.score_field.as_deref().map(&mut input_of);
        let filter = definition.filter.as_deref().map(Expression::parse).transpose()?;
        let filter = filter.map(|expression| {
            let inputs = expression.properties().into_iter().map(input_of).collect();
            (expression, inputs)
        });
        let embedded = embedding::prepare(&definition, &mut inputs)?;
        let paths = match definition.source {
            Source::Hash => Vec::new(),
            Source::Json => {
                inputs.iter().map(|it| Path::parse(it.as_bytes())).collect::<Result<_>>()?
            }
        };
        let language = language_named(&definition.language)?;
        let (text, text_ids) = text_schema(&definition, language);
        Ok(Self {
            definition,
            inputs,
            paths,
            language_input,
            score_input,
            filter,
            embedded,
            language,
            text,
            text_ids,
        })
    }

    pub(crate) fn fields(&self) -> &[Field] {
        &self.definition.fields
    }

    /// The field that queries know by a name, with its number.
    pub(crate) fn field(&self, name: &str) -> Option<(usize, &Field)> {
        self.fields().iter().enumerate().find(|(_, field)| field.name == name)
    }

    pub(crate) fn embedded(&self, field: usize) -> Option<&Embedded> {
        self.embedded.iter().find(|embedded| embedded.field == field)
    }

    /// The text index also keeps the scores of documents.
    pub(crate) fn has_text_index(&self) -> bool {
        self.score_input.is_some() || self.text_ids.iter().any(Option::is_some)
    }

    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        self.definition.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Whether this is an earlier schema with further fields, or with none.
    pub(crate) fn extends(&self, earlier: &Self) -> bool {
        let fields = self.fields().iter().take(earlier.fields().len()).cloned().collect();
        Definition { fields, ..self.definition.clone() } == earlier.definition
    }
}

/// Refuses a user who may not use all keys that have these prefixes.
pub(crate) fn check_access(
    frontend: &(impl Frontend + ?Sized),
    prefixes: &[Vec<u8>],
    access: Access,
) -> Result<()> {
    match prefixes.iter().all(|prefix| frontend.may_use_prefix(prefix, access)) {
        true => Ok(()),
        false => {
            Err(refusal!("NOPERM User does not have the required permissions to query the index"))
        }
    }
}

pub(crate) fn language_named(name: &str) -> Result<Language> {
    Language::named(name).ok_or_else(|| refusals::invalid_language(shown(name)))
}

fn text_schema(
    definition: &Definition,
    language: Language,
) -> (fulltext::Schema, Vec<Option<FieldId>>) {
    let mut fields = Vec::new();
    let id_of = |field: &Field| match field.kind {
        FieldKind::Text { weight, is_stemmed } if field.is_indexed => {
            fields.push(fulltext::Field { weight, stemmed: is_stemmed });
            Some(fields.len() as FieldId - 1)
        }
        _ => None,
    };
    let ids: Vec<_> = definition.fields.iter().map(id_of).collect();
    let phonetic = definition.fields.iter().zip(&ids).filter(|(field, _)| field.phonetic.is_some());
    let phonetic = phonetic.filter_map(|(_, id)| *id).collect();
    let folded = |words: &Vec<String>| StopWords::new(words.iter().map(|word| language.fold(word)));
    let stop_words = definition.stop_words.as_ref().map_or_else(StopWords::default, folded);
    (fulltext::Schema::new(fields, stop_words).with_phonetic(phonetic), ids)
}

fn check(definition: &Definition) -> Result<()> {
    let fields = &definition.fields;
    if fields.is_empty() {
        return Err(refusals::NO_FIELDS);
    }
    if fields.len() > FIELDS_MAX {
        return Err(refusals::too_many_fields(FIELDS_MAX));
    }
    if !(1..=PREFIXES_MAX).contains(&definition.prefixes.len()) {
        return Err(refusals::invalid_prefixes(PREFIXES_MAX));
    }
    if !(0.0..=1.0).contains(&definition.score) {
        return Err(refusals::INVALID_SCORE);
    }
    for (number, field) in fields.iter().enumerate() {
        if fields[..number].iter().any(|earlier| earlier.name == field.name) {
            return Err(refusals::duplicate_field(shown(&field.name)));
        }
        check_field(field)?;
    }
    Ok(())
}

fn check_field(field: &Field) -> Result<()> {
    let is_text = matches!(field.kind, FieldKind::Text { .. });
    let is_known = |matcher: &str| is_text && PHONETIC_MATCHERS.contains(&matcher);
    let fault = match &field.kind {
        _ if !field.phonetic.as_deref().is_none_or(is_known) => "a wrong PHONETIC matcher",
        FieldKind::Text { weight, .. } if !weight.is_finite() || *weight < 0.0 => "a wrong WEIGHT",
        FieldKind::Vector(_) if field.is_sortable || !field.is_indexed => {
            "SORTABLE or NOINDEX, which do not apply to vectors"
        }
        _ if field.indexes_missing && !field.is_indexed => "both NOINDEX and INDEXMISSING",
        FieldKind::Text { .. } | FieldKind::Tag { .. } => return Ok(()),
        _ if field.indexes_empty || field.has_suffix_trie => "an option of TEXT and TAG fields",
        FieldKind::Vector(options) => return options.codec().map(drop),
        FieldKind::Numeric | FieldKind::Geo => return Ok(()),
    };
    Err(refusals::invalid_field(shown(&field.name), fault))
}
