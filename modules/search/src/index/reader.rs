//! [`Reader`]: makes a [`Document`] of a hash or of JSON.

use std::borrow::Cow;

use ferrokit_fulltext::Language;
use ferrokit_json::{self as json, ValueRef, View};
use ferrokit_module::failure::ErrorKind;
use ferrokit_module::{Db, Refusal, RefusalKind, Result, pace, work};
use ferrokit_vectors::{Codec, Vector, VectorError};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64;

use super::document::{Document, StringList, Values, fingerprint};
use crate::columns::code_of;
use crate::geo::parse_position;
use crate::refusals::shown;
use crate::schema::{Embedded, Field, FieldKind, Schema, Source, fingerprint_of, is_stamp};
use crate::value::{Row, Value};
use crate::words::parse_number;

/// Indexing a document holds a lock for a time in proportion to its values.
const VALUES_MAX: usize = 1 << 16;

/// Why a document cannot be indexed.
pub(super) type Fault = String;

#[derive(Default)]
pub(super) struct Reader {
    pub(super) document: Document,
    inputs: Inputs,
}

/// The values of the schema's inputs.
#[derive(Default)]
struct Inputs {
    of_hash: StringList,
    is_in_hash: Vec<bool>,
    of_json: Vec<Vec<json::Value>>,
}

impl Reader {
    /// The text for an embedded field in the last document.
    pub(super) fn text_of(&self, embedded: &Embedded) -> String {
        self.inputs.text_of(embedded)
    }

    /// Reads a key into the document. One with a fault is no member.
    pub(super) async fn read(
        &mut self,
        db: &mut Db<'_>,
        schema: &Schema,
        key: &[u8],
    ) -> Result<Option<Fault>> {
        let document = &mut self.document;
        document.clear(schema);
        document.deadline = None;
        let read = async {
            // In this order, a key that expires in between is absent.
            let deadline = db.deadline(key).await?;
            let exists = self.inputs.read(db, schema, key).await?;
            Ok::<_, Refusal>(exists.then_some(deadline))
        };
        match read.await {
            Ok(Some(deadline)) => document.deadline = deadline,
            Ok(None) => return Ok(None),
            Err(refusal) if refusal.kind() == RefusalKind::WrongType => return Ok(None),
            Err(Refusal::Engine(error)) if error.kind() != ErrorKind::Corruption => {
                return Err(error.into());
            }
            // The query that catches up lacks memory. That is no fault of the document.
            Err(refusal) if work::check().is_err() => return Err(refusal),
            Err(refusal) => return Ok(Some(refusal.to_string())),
        }
        let filled = self.inputs.fill(document, schema, key);
        Ok(filled.inspect_err(|_| document.clear(schema)).err())
    }
}

impl Inputs {
    /// Returns whether the key exists.
    async fn read(&mut self, db: &mut Db<'_>, schema: &Schema, key: &[u8]) -> Result<bool> {
        if schema.definition.source == Source::Json {
            let selected = Box::pin(json::select(db, key, &schema.paths)).await?;
            return Ok(selected.map(|matches| self.of_json = matches).is_some());
        }
        self.of_hash.clear();
        self.is_in_hash.clear();
        let names: SmallVec<[&[u8]; 16]> = schema.inputs.iter().map(String::as_bytes).collect();
        let mut keep = |value: Option<&[u8]>| {
            pace::note_bytes(value.map_or(0, <[u8]>::len));
            self.is_in_hash.push(value.is_some());
            self.of_hash.push(value.unwrap_or_default());
        };
        db.hash_get(key, &names, &mut keep).await?;
        Ok(self.is_in_hash.contains(&true) || db.type_of(key).await?.is_some())
    }

    fn in_hash(&self, input: usize) -> Option<&[u8]> {
        self.of_hash.get(input).filter(|_| self.is_in_hash[input])
    }

    /// The first value of an input.
    fn value(&self, input: usize) -> Value {
        match self.of_json.get(input) {
            Some(matches) => matches.first().map_or(Value::Null, |it| value_of_json(it.borrowed())),
            None => self.in_hash(input).map_or(Value::Null, Value::from),
        }
    }

    fn fill(&self, document: &mut Document, schema: &Schema, key: &[u8]) -> Result<(), Fault> {
        if !self.passes_filter(schema, key) {
            return Ok(());
        }
        for (input, (field, values)) in schema.fields().iter().zip(&mut document.fields).enumerate()
        {
            let mut filling = Filling {
                field,
                source: schema.definition.source,
                language: schema.language,
                values,
            };
            let filled = match self.of_json.get(input) {
                Some(matches) => matches.iter().try_for_each(|it| filling.add_json(it.borrowed())),
                None => self.in_hash(input).map_or(Ok(()), |bytes| filling.add_bytes(bytes)),
            };
            if let Some(embedded) = schema.embedded(input) {
                self.check_stamp(embedded, values, filled.is_ok());
                continue;
            }
            filled.map_err(|fault| format!("{fault} (field `{}`)", shown(&field.name)))?;
        }
        document.is_member = true;
        if schema.has_text_index() {
            let named =
                |input| Language::named(str::from_utf8(&self.value(input).as_bytes()?).ok()?);
            document.language = schema.language_input.and_then(named).unwrap_or(schema.language);
            let score = schema.score_input.and_then(|input| self.value(input).as_number());
            let score = score.filter(|score| (*score as f32).is_finite());
            document.score = score.unwrap_or(schema.definition.score) as f32;
            document.fingerprint_text(schema);
        }
        Ok(())
    }

    /// Leaves out a vector that was not made of the document's text, by the field's model.
    fn check_stamp(&self, embedded: &Embedded, values: &mut Values, is_valid: bool) {
        let text = self.text_of(embedded);
        let fingerprint = fingerprint_of(&text);
        let stamp = self.strings(embedded.stamp).pop();
        let has_vector = is_valid && values.vectors.len() == 1 && !text.is_empty();
        if !has_vector || stamp.as_deref() != Some(&embedded.embedding.stamp(fingerprint)) {
            values.clear();
            let has_own_stamp = stamp.is_some_and(|it| is_stamp(&it, &embedded.embedding.model));
            values.unembedded = (!text.is_empty() || has_own_stamp).then_some(fingerprint);
        }
    }

    /// Each value of the source is a line.
    fn text_of(&self, embedded: &Embedded) -> String {
        let mut lines = self.strings(embedded.source);
        lines.retain(|line| !is_stamp(line, &embedded.embedding.model));
        lines.join("\n").trim().to_owned()
    }

    /// The strings among the values of an input, and among their elements.
    fn strings(&self, input: usize) -> Vec<Cow<'_, str>> {
        let Some(matches) = self.of_json.get(input) else {
            return Vec::from_iter(self.in_hash(input).map(String::from_utf8_lossy));
        };
        let values = matches.iter().flat_map(|value| match value.view() {
            View::Array(elements) => elements.map(ValueRef::view).collect(),
            view => vec![view],
        });
        let string = |view| if let View::String(text) = view { Some(text.into()) } else { None };
        values.filter_map(string).collect()
    }

    fn passes_filter(&self, schema: &Schema, key: &[u8]) -> bool {
        let Some((expression, inputs)) = &schema.filter else { return true };
        let mut row = Row::default();
        for (name, input) in expression.properties().into_iter().zip(inputs) {
            let value = if name == "__key" { key.into() } else { self.value(*input) };
            row.set(&name.as_bytes().into(), value);
        }
        expression.holds(&row).unwrap_or(false)
    }
}

/// An array or an object becomes its text.
pub(crate) fn value_of_json(json: ValueRef<'_>) -> Value {
    match json.view() {
        View::Null => Value::Null,
        View::Bool(is_true) => is_true.into(),
        View::Number(number) => number.as_f64().into(),
        View::String(text) => text.into(),
        View::Array(_) | View::Object(_) => json.to_json().into(),
    }
}

/// Adds values to one field of a document.
struct Filling<'f> {
    field: &'f Field,
    source: Source,
    /// That of the index, because a query does not know the language of a document.
    language: Language,
    values: &'f mut Values,
}

impl Filling<'_> {
    fn add_bytes(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        self.values.is_present = true;
        match &self.field.kind {
            FieldKind::Numeric => {
                let invalid = || format!("Invalid numeric value: '{}'", shown(bytes));
                self.add_code(code_of(parse_number(bytes).ok_or_else(invalid)?))
            }
            FieldKind::Geo => {
                let invalid = || format!("Invalid geo string: '{}'", shown(bytes));
                self.add_code(code_of(parse_position(bytes).ok_or_else(invalid)?.score()))
            }
            FieldKind::Vector(_) => self.add_vector(|codec| codec.encode_bytes(bytes)),
            FieldKind::Text { .. } => {
                self.add_sort_key(bytes, false);
                if !bytes.is_empty() || self.field.indexes_empty {
                    self.values.strings.push(bytes);
                }
                Ok(())
            }
            FieldKind::Tag { is_case_sensitive, .. } => {
                self.add_sort_key(bytes, *is_case_sensitive);
                self.add_tags(bytes, *is_case_sensitive)
            }
        }
    }

    fn add_json(&mut self, value: ValueRef<'_>) -> Result<(), Fault> {
        self.values.is_present = true;
        let is_vector = matches!(self.field.kind, FieldKind::Vector(_));
        match value.view() {
            View::Array(_) if is_vector && numbers_of(value).is_some() => self.add_element(value),
            View::Array(mut elements) => elements.try_for_each(|it| self.add_element(it)),
            _ => self.add_element(value),
        }
    }

    fn add_element(&mut self, value: ValueRef<'_>) -> Result<(), Fault> {
        let mistyped = || format!("Invalid JSON type for a {} field", self.field.kind.name());
        match (value.view(), &self.field.kind) {
            (View::Null, _) => Ok(()),
            (View::Number(number), FieldKind::Numeric) => self.add_code(code_of(number.as_f64())),
            (View::Bool(is_true), FieldKind::Tag { .. }) => {
                self.add_bytes(is_true.to_string().as_bytes())
            }
            (
                View::String(text),
                FieldKind::Text { .. } | FieldKind::Tag { .. } | FieldKind::Geo,
            ) => self.add_bytes(text.as_bytes()),
            (View::Array(_), FieldKind::Vector(_)) => {
                let numbers = numbers_of(value).ok_or_else(mistyped)?;
                self.add_vector(|codec| codec.encode_numbers(&numbers))
            }
            _ => Err(mistyped()),
        }
    }

    fn add_code(&mut self, code: u64) -> Result<(), Fault> {
        self.values.codes.push(code);
        if self.values.codes.len() > VALUES_MAX { Err(too_many()) } else { Ok(()) }
    }

    fn add_vector(
        &mut self,
        encode: impl FnOnce(Codec) -> Result<Vector, VectorError>,
    ) -> Result<(), Fault> {
        let FieldKind::Vector(options) = &self.field.kind else { return Ok(()) };
        let codec = options.codec().map_err(|refusal| refusal.to_string())?;
        let vector = encode(codec).map_err(|error| format!("Could not add vector: {error}"))?;
        self.add_code(fingerprint(xxh3_64(vector.as_bytes())))?;
        self.values.vectors.push(vector);
        Ok(())
    }

    fn add_tags(&mut self, text: &[u8], keeps_case: bool) -> Result<(), Fault> {
        let separator = self.field.separator(self.source);
        let tags = text.split(|byte| Some(*byte) == separator).map(<[u8]>::trim_ascii);
        let field = self.field;
        for tag in tags.filter(|tag| field.is_indexed && (field.indexes_empty || !tag.is_empty())) {
            let strings = &mut self.values.strings;
            if keeps_case {
                strings.push(tag)
            } else {
                strings.push_folded(tag, self.language)
            }
            if strings.get(VALUES_MAX).is_some() {
                return Err(too_many());
            }
        }
        Ok(())
    }

    fn add_sort_key(&mut self, text: &[u8], keeps_case: bool) {
        let sort_key = &mut self.values.sort_key;
        if self.field.is_sortable && sort_key.get(0).is_none() {
            match keeps_case || self.field.is_unnormalized || self.source == Source::Json {
                true => sort_key.push(text),
                false => sort_key.push_folded(text, self.language),
            }
        }
    }
}

fn too_many() -> Fault {
    format!("More than {VALUES_MAX} values")
}

/// `None` unless the value is an array of at least one number, and of nothing else.
fn numbers_of(value: ValueRef<'_>) -> Option<Vec<f64>> {
    let View::Array(elements) = value.view() else { return None };
    let number = |element: ValueRef<'_>| match element.view() {
        View::Number(number) => Some(number.as_f64()),
        _ => None,
    };
    elements.map(number).collect::<Option<Vec<_>>>().filter(|numbers| !numbers.is_empty())
}
