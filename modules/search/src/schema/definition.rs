//! The options of an index and of its fields.

use super::VectorOptions;

/// The type of the keys that an index covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// Hashes. A field's identifier is the name of a field of the hash.
    Hash,
    /// JSON documents. A field's identifier is a path.
    Json,
}

/// What an index covers. The members are the options of FT.CREATE.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Definition {
    /// ON.
    pub source: Source,
    /// PREFIX. The empty prefix covers all keys.
    pub prefixes: Vec<Vec<u8>>,
    /// FILTER: what a document must satisfy, such as `@age > 16`.
    pub filter: Option<String>,
    /// LANGUAGE.
    pub language: String,
    /// LANGUAGE_FIELD: where a document names a language of its own.
    pub language_field: Option<String>,
    /// SCORE: the factor of a document's scores, from 0 to 1.
    pub score: f64,
    /// SCORE_FIELD: where a document has a factor of its own.
    pub score_field: Option<String>,
    /// PAYLOAD_FIELD.
    pub payload_field: Option<String>,
    /// STOPWORDS. `None` stands for a short English list.
    pub stop_words: Option<Vec<String>>,
    /// TEMPORARY: the index **and its documents** are deleted after so many seconds without use.
    pub temporary_seconds: Option<u32>,
    /// SKIPINITIALSCAN: the keys that exist are left out, until the next start.
    pub skips_initial_scan: bool,
    /// MAXTEXTFIELDS. It is only reported, because any field may be a TEXT field without it.
    pub has_many_text_fields: bool,
    /// SCHEMA.
    pub fields: Vec<Field>,
    /// Those of NOOFFSETS, NOHL, NOFIELDS and NOFREQS that were given.
    pub(crate) omissions: Vec<&'static str>,
}

impl Definition {
    /// An index of the keys that have a type and a prefix.
    pub fn new(source: Source, prefix: impl AsRef<[u8]>, fields: impl Into<Vec<Field>>) -> Self {
        Self {
            source,
            prefixes: vec![prefix.as_ref().to_vec()],
            filter: None,
            language: "english".to_owned(),
            language_field: None,
            score: 1.0,
            score_field: None,
            payload_field: None,
            stop_words: None,
            temporary_seconds: None,
            skips_initial_scan: false,
            has_many_text_fields: false,
            fields: fields.into(),
            omissions: Vec::new(),
        }
    }
}

/// One field of an index.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Field {
    /// Where a document has its value.
    pub identifier: String,
    /// AS: its name in queries.
    pub name: String,
    /// Its type.
    pub kind: FieldKind,
    /// SORTABLE: the index keeps the value, so that a sort need not read the documents.
    pub is_sortable: bool,
    /// UNF: the value for sorting keeps its case.
    pub is_unnormalized: bool,
    /// `false` for NOINDEX.
    pub is_indexed: bool,
    /// INDEXMISSING: allows `ismissing(@name)`.
    pub indexes_missing: bool,
    /// INDEXEMPTY: allows a search for the empty string.
    pub indexes_empty: bool,
    /// PHONETIC: in a TEXT field, words also match by their sound. The matcher is `dm:en`, `dm:fr`,
    /// `dm:pt` or `dm:es`, which all use the same rules.
    pub phonetic: Option<String>,
    /// WITHSUFFIXTRIE. Suffixes can be searched without it.
    pub(crate) has_suffix_trie: bool,
}

/// The type of a field.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum FieldKind {
    /// Words.
    Text {
        /// The factor of its words in scores.
        weight: f32,
        /// Whether a word also matches its other forms.
        is_stemmed: bool,
    },
    /// Exact strings.
    Tag {
        /// What separates several tags. `None` is a comma in a hash, and nothing in JSON.
        separator: Option<u8>,
        /// Whether case matters.
        is_case_sensitive: bool,
    },
    /// Numbers.
    Numeric,
    /// Places, as `longitude,latitude`.
    Geo,
    /// Vectors.
    Vector(VectorOptions),
}

impl FieldKind {
    pub(crate) const TEXT: Self = Self::Text { weight: 1.0, is_stemmed: true };
    pub(crate) const TAG: Self = Self::Tag { separator: None, is_case_sensitive: false };

    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Text { .. } => "TEXT",
            Self::Tag { .. } => "TAG",
            Self::Numeric => "NUMERIC",
            Self::Geo => "GEO",
            Self::Vector(_) => "VECTOR",
        }
    }
}

impl Field {
    /// A field whose name is its identifier.
    pub fn new(identifier: &str, kind: FieldKind) -> Self {
        Self {
            identifier: identifier.to_owned(),
            name: identifier.to_owned(),
            kind,
            is_sortable: false,
            is_unnormalized: false,
            is_indexed: true,
            indexes_missing: false,
            indexes_empty: false,
            phonetic: None,
            has_suffix_trie: false,
        }
    }

    /// A TEXT field.
    pub fn text(identifier: &str) -> Self {
        Self::new(identifier, FieldKind::TEXT)
    }

    /// A TAG field.
    pub fn tag(identifier: &str) -> Self {
        Self::new(identifier, FieldKind::TAG)
    }

    /// A NUMERIC field.
    pub fn numeric(identifier: &str) -> Self {
        Self::new(identifier, FieldKind::Numeric)
    }

    /// A GEO field.
    pub fn geo(identifier: &str) -> Self {
        Self::new(identifier, FieldKind::Geo)
    }

    /// A VECTOR field.
    pub fn vector(identifier: &str, options: VectorOptions) -> Self {
        Self::new(identifier, FieldKind::Vector(options))
    }

    /// This field with another name in queries.
    #[must_use]
    pub fn named(self, name: &str) -> Self {
        Self { name: name.to_owned(), ..self }
    }

    /// This field, but sortable.
    #[must_use]
    pub fn sortable(self) -> Self {
        Self { is_sortable: true, ..self }
    }

    /// What separates the tags in a string.
    pub(crate) fn separator(&self, source: Source) -> Option<u8> {
        let FieldKind::Tag { separator, .. } = self.kind else { return None };
        separator.or((source == Source::Hash).then_some(b','))
    }

    /// Its options that have no argument.
    pub(crate) fn flags(&self) -> impl Iterator<Item = &'static str> {
        let flags = [
            (matches!(self.kind, FieldKind::Tag { is_case_sensitive: true, .. }), "CASESENSITIVE"),
            (self.is_sortable, "SORTABLE"),
            (self.is_unnormalized, "UNF"),
            (matches!(self.kind, FieldKind::Text { is_stemmed: false, .. }), "NOSTEM"),
            (!self.is_indexed, "NOINDEX"),
            (self.has_suffix_trie, "WITHSUFFIXTRIE"),
            (self.indexes_empty, "INDEXEMPTY"),
            (self.indexes_missing, "INDEXMISSING"),
        ];
        flags.into_iter().filter_map(|(is_set, name)| is_set.then_some(name))
    }
}
