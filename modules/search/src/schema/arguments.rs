//! A definition as the arguments of FT.CREATE, which are also its stored form.

use ferrokit_module::Result;

use super::{Definition, Field, FieldKind, Source, VectorOptions};
use crate::refusals::{NO_GEOSHAPE, refusal, shown};
use crate::words::Words;

const OMISSIONS: [&str; 4] = ["NOOFFSETS", "NOHL", "NOFIELDS", "NOFREQS"];

impl Definition {
    /// Reads what follows the name of the index.
    pub(crate) fn parse(mut words: Words<'_>) -> Result<Self> {
        let mut definition = Self::new(Source::Hash, "", []);
        while !words.take("SCHEMA") {
            let option = words.keyword().ok_or_else(|| refusal!("No schema found"))?;
            definition.parse_option(&option, &mut words)?;
        }
        if definition.prefixes.is_empty() {
            definition.prefixes.push(Vec::new());
        }
        definition.fields = parse_fields(words)?;
        Ok(definition)
    }

    fn parse_option(&mut self, option: &str, words: &mut Words<'_>) -> Result<()> {
        match option {
            "ON" if words.take("HASH") => self.source = Source::Hash,
            "ON" if words.take("JSON") => self.source = Source::Json,
            "ON" => return Err(words.bad("the type is HASH or JSON")),
            "PREFIX" => self.prefixes = words.counted()?.all(|it| Ok(it.bytes()?.to_vec()))?,
            "FILTER" => self.filter = Some(words.string()?),
            "LANGUAGE" => self.language = words.text()?.to_lowercase(),
            "LANGUAGE_FIELD" => self.language_field = Some(words.string()?),
            "SCORE" => self.score = words.float()?,
            "SCORE_FIELD" => self.score_field = Some(words.string()?),
            "PAYLOAD_FIELD" => self.payload_field = Some(words.string()?),
            "STOPWORDS" => self.stop_words = Some(words.counted()?.all(Words::string)?),
            "TEMPORARY" => self.temporary_seconds = Some(words.integer()?),
            "SKIPINITIALSCAN" => self.skips_initial_scan = true,
            // An index always has the set of its documents.
            "INDEXALL" if words.take("ENABLE") || words.take("DISABLE") => {}
            "INDEXALL" => return Err(words.bad("the value is ENABLE or DISABLE")),
            "MAXTEXTFIELDS" => self.has_many_text_fields = true,
            _ => {
                let omission = OMISSIONS.iter().find(|it| **it == option);
                self.omissions.push(omission.ok_or_else(|| words.unknown())?);
            }
        }
        Ok(())
    }

    /// What [`parse`](Self::parse) reads.
    pub(crate) fn arguments(&self) -> Vec<Vec<u8>> {
        let mut out = Arguments::default();
        out.option("ON", Some(self.source_name()));
        out.option("PREFIX", Some(self.prefixes.len()));
        out.words(&self.prefixes);
        out.option("FILTER", self.filter.as_ref());
        out.option("LANGUAGE", Some(&self.language));
        out.option("LANGUAGE_FIELD", self.language_field.as_ref());
        out.option("SCORE", Some(self.score));
        out.option("SCORE_FIELD", self.score_field.as_ref());
        out.option("PAYLOAD_FIELD", self.payload_field.as_ref());
        out.option("STOPWORDS", self.stop_words.as_ref().map(Vec::len));
        out.words(self.stop_words.iter().flatten());
        out.option("TEMPORARY", self.temporary_seconds);
        out.words(self.skips_initial_scan.then_some("SKIPINITIALSCAN"));
        out.words(self.flags());
        out.words(["SCHEMA"]);
        self.fields.iter().for_each(|field| out.field(field));
        out.0
    }

    pub(crate) fn source_name(&self) -> &'static str {
        if self.source == Source::Hash { "HASH" } else { "JSON" }
    }

    /// The options that FT.INFO lists.
    pub(crate) fn flags(&self) -> impl Iterator<Item = &'static str> {
        self.omissions.iter().copied().chain(self.has_many_text_fields.then_some("MAXTEXTFIELDS"))
    }

    pub(crate) fn allows_highlighting(&self) -> bool {
        !self.omissions.iter().any(|it| matches!(*it, "NOOFFSETS" | "NOHL"))
    }
}

pub(crate) fn parse_fields(words: Words<'_>) -> Result<Vec<Field>> {
    words.all(parse_field)
}

fn parse_field(words: &mut Words<'_>) -> Result<Field> {
    let identifier = words.text()?;
    let name = if words.take("AS") { words.text()? } else { identifier };
    let kind = match words.keyword().as_deref() {
        Some("TEXT") => FieldKind::TEXT,
        Some("TAG") => FieldKind::TAG,
        Some("NUMERIC") => FieldKind::Numeric,
        Some("GEO") => FieldKind::Geo,
        Some("VECTOR") => FieldKind::Vector(VectorOptions::parse(words)?),
        Some("GEOSHAPE") => return Err(NO_GEOSHAPE),
        Some(_) => return Err(refusal!("Invalid field type for field `{}`", shown(name))),
        None => return Err(refusal!("Field `{}` does not have a type", shown(name))),
    };
    let mut field = Field::new(identifier, kind).named(name);
    while parse_field_option(&mut field, words)? {}
    Ok(field)
}

/// Returns `false` if the next word is no option.
fn parse_field_option(field: &mut Field, words: &mut Words<'_>) -> Result<bool> {
    match &mut field.kind {
        FieldKind::Text { weight, .. } if words.take("WEIGHT") => *weight = words.float()? as f32,
        FieldKind::Text { is_stemmed, .. } if words.take("NOSTEM") => *is_stemmed = false,
        FieldKind::Text { .. } if words.take("PHONETIC") => {
            field.phonetic = Some(words.text()?.to_ascii_lowercase())
        }
        FieldKind::Tag { separator, .. } if words.take("SEPARATOR") => match words.bytes()? {
            [byte] => *separator = Some(*byte),
            _ => return Err(words.bad("a separator is a single character")),
        },
        FieldKind::Tag { is_case_sensitive, .. } if words.take("CASESENSITIVE") => {
            *is_case_sensitive = true;
        }
        _ if words.take("SORTABLE") => field.is_sortable = true,
        _ if words.take("UNF") => field.is_unnormalized = true,
        _ if words.take("NOINDEX") => field.is_indexed = false,
        _ if words.take("INDEXMISSING") => field.indexes_missing = true,
        _ if words.take("INDEXEMPTY") => field.indexes_empty = true,
        _ if words.take("WITHSUFFIXTRIE") => field.has_suffix_trie = true,
        _ => return Ok(false),
    }
    Ok(true)
}

#[derive(Default)]
struct Arguments(Vec<Vec<u8>>);

impl Arguments {
    fn words(&mut self, words: impl IntoIterator<Item: AsRef<[u8]>>) {
        self.0.extend(words.into_iter().map(|word| word.as_ref().to_vec()));
    }

    fn option(&mut self, name: &str, value: Option<impl ToString>) {
        if let Some(value) = value {
            self.words([name, &value.to_string()]);
        }
    }

    fn field(&mut self, field: &Field) {
        self.words([&field.identifier, "AS", &field.name, field.kind.name()]);
        match &field.kind {
            FieldKind::Text { weight, .. } => self.option("WEIGHT", Some(weight)),
            FieldKind::Tag { separator: Some(byte), .. } => {
                self.words([&b"SEPARATOR"[..], &[*byte]])
            }
            FieldKind::Vector(options) => {
                let attributes = options.attributes();
                self.option(options.algorithm_name(), Some(2 * attributes.len()));
                attributes.iter().for_each(|(name, value)| self.words([name, value.as_str()]));
            }
            _ => {}
        }
        self.option("PHONETIC", field.phonetic.as_ref());
        self.words(field.flags());
    }
}
