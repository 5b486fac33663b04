//! [`Embedding`]: says that the server makes the vectors of a field from a text.
//!
//! The vector is stored in the document, beside a *stamp* that names its model and its text. So the
//! index stays a function of the keys, and no copy of the data has to embed again.

use ferrokit_module::Result;
use ferrokit_vectors::Element;
use xxhash_rust::xxh3::xxh3_64;

use super::{Definition, Field, FieldKind, Source};
use crate::refusals::{self, shown};

/// The stamp of the vector in `name` lies in `name_model`.
const STAMP_SUFFIX: &str = "_model";
const FINGERPRINT_DIGITS: usize = 16;

/// Says that the server makes the vectors of a field.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Embedding {
    /// EMBEDDER: one of those in the parameter `search-embedders`.
    pub embedder: String,
    /// SOURCE: the name of a TEXT field of the index.
    pub source: String,
    /// MODEL: the embedder's model. If it is empty, creating the field fills it in.
    pub model: String,
}

impl Embedding {
    /// The vectors that an embedder makes of a TEXT field.
    pub fn new(embedder: &str, source: &str) -> Self {
        Self { embedder: embedder.to_owned(), source: source.to_owned(), model: String::new() }
    }

    /// The stamp for the text of this fingerprint.
    pub(crate) fn stamp(&self, fingerprint: u64) -> String {
        format!("{}#{fingerprint:016x}", self.model)
    }
}

pub(crate) fn fingerprint_of(text: &str) -> u64 {
    xxh3_64(text.as_bytes())
}

/// A source such as `$.*` selects stamps too. If they counted, each vector would outdate itself.
pub(crate) fn is_stamp(text: &str, model: &str) -> bool {
    let digits = text.strip_prefix(model).and_then(|rest| rest.strip_prefix('#'));
    digits.is_some_and(|it| it.len() == FINGERPRINT_DIGITS && u64::from_str_radix(it, 16).is_ok())
}

/// A field that has an embedding, with the numbers of its inputs.
pub(crate) struct Embedded {
    pub(crate) field: usize,
    pub(crate) source: usize,
    pub(crate) stamp: usize,
    pub(crate) dimensions: usize,
    pub(crate) embedding: Embedding,
}

impl Field {
    pub(crate) fn embedding(&self) -> Option<&Embedding> {
        let FieldKind::Vector(options) = &self.kind else { return None };
        options.embedding.as_ref()
    }

    /// The places in a document that the server writes for this field.
    fn written_places(&self) -> Vec<String> {
        let stamp = format!("{}{STAMP_SUFFIX}", self.identifier);
        self.embedding().map_or_else(Vec::new, |_| vec![self.identifier.clone(), stamp])
    }
}

/// Checks the fields that have embeddings, and adds their stamps to the inputs.
pub(super) fn prepare(definition: &Definition, inputs: &mut Vec<String>) -> Result<Vec<Embedded>> {
    let mut all = Vec::new();
    for (number, field) in definition.fields.iter().enumerate() {
        let FieldKind::Vector(options) = &field.kind else { continue };
        let Some(embedding) = options.embedding.clone() else { continue };
        let fault = |why| refusals::invalid_field(shown(&field.name), why);
        let source = definition.source_of(&embedding);
        let source = source.ok_or_else(|| fault("a SOURCE that is no TEXT field of the index"))?;
        if options.element != Element::F32 {
            return Err(fault("an EMBEDDER, which needs the TYPE FLOAT32"));
        }
        if definition.source == Source::Json && !is_member_of_root(&field.identifier) {
            return Err(fault("an EMBEDDER, which needs a path such as $.embedding"));
        }
        inputs.extend(field.written_places().pop());
        let stamp = inputs.len() - 1;
        let dimensions = options.dimensions;
        all.push(Embedded { field: number, source, stamp, dimensions, embedding });
    }
    definition.check_embeddings_beside(definition)?;
    Ok(all)
}

fn is_member_of_root(path: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    path.strip_prefix("$.").is_some_and(|name| !name.is_empty() && name.bytes().all(is_plain))
}

impl Definition {
    fn source_of(&self, embedding: &Embedding) -> Option<usize> {
        let is_text = |field: &Field| matches!(field.kind, FieldKind::Text { .. });
        self.fields.iter().position(|field| field.name == embedding.source && is_text(field))
    }

    /// What determines the vectors of a field: the model, the place of the text, and their length.
    fn recipe_of<'d>(&'d self, field: &'d Field) -> Option<(&'d str, &'d str, usize)> {
        let FieldKind::Vector(options) = &field.kind else { return None };
        let embedding = options.embedding.as_ref()?;
        let source = &self.fields[self.source_of(embedding)?];
        Some((&embedding.model, &source.identifier, options.dimensions))
    }

    /// Refuses to write where a field of the `other` index expects something else. That would destroy
    /// its values, or two fields would replace each other's vectors for ever.
    pub(crate) fn check_embeddings_beside(&self, other: &Self) -> Result<()> {
        let overlaps = |one: &Vec<u8>| {
            other.prefixes.iter().any(|it| one.starts_with(it) || it.starts_with(one))
        };
        if self.source != other.source || !self.prefixes.iter().any(overlaps) {
            return Ok(());
        }
        for field in self.fields.iter().filter(|field| field.embedding().is_some()) {
            let written = field.written_places();
            let collides = |it: &&Field| match (it.embedding(), &it.kind) {
                (Some(_), _) if it.identifier == field.identifier => {
                    other.recipe_of(it) != self.recipe_of(field)
                }
                (Some(_), _) => it.written_places().iter().any(|place| written.contains(place)),
                // Another index may read the vectors, and the stamps as tags.
                (None, FieldKind::Vector(_)) => it.identifier == written[1],
                (None, FieldKind::Tag { .. }) => it.identifier == written[0],
                (None, _) => written.contains(&it.identifier),
            };
            if let Some(colliding) = other.fields.iter().find(collides) {
                return Err(refusals::colliding_fields(shown(&field.name), shown(&colliding.name)));
            }
        }
        Ok(())
    }
}
