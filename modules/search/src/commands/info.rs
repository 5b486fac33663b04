//! FT.INFO.

use std::sync::Arc;

use ferrokit_module::{Call, Outcome, Reply, Result};
use ferrokit_vectors::Algorithm;

use super::definitions::name_at;
use super::shape::{Shape, has_maps};
use super::shards::{self, Answer};
use crate::catalog::Record;
use crate::codec::{Decoder, Encoder};
use crate::index::Statistics;
use crate::manage;
use crate::schema::{Definition, Field, FieldKind, Source, VectorOptions};

type Pairs = Vec<(&'static str, Shape)>;

pub(super) struct Description {
    pub(super) record: Arc<Record>,
    statistics: Statistics,
}

impl Description {
    /// Describes the index that argument 1 names.
    pub(super) async fn of(call: &mut Call<'_>) -> Result<Self> {
        let name = name_at(call, 1)?;
        let (record, statistics) = manage::describe(&mut call.db, call.frontend, name).await?;
        Ok(Self { record, statistics })
    }
}

impl Answer for Description {
    fn encode(self, out: &mut Encoder) {
        out.bytes(&self.record.name);
        out.bytes(self.record.encode());
        self.statistics.encode(out);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self> {
        let record = Record::decode(&input.string()?, input.bytes()?)?;
        Ok(Self { record: Arc::new(record), statistics: Statistics::decode(input)? })
    }

    fn merge(mut self, other: Self) -> Self {
        self.statistics.add(other.statistics);
        self
    }
}

pub(super) async fn info(call: &mut Call<'_>) -> Outcome {
    shards::answer(call, Description::of, write).await
}

fn write(Description { record, statistics }: Description, reply: &mut Reply) {
    let definition = &record.schema.definition;
    let attribute = |field| attribute(field, definition.source, has_maps(reply));
    let mut pairs = vec![
        ("index_name", record.name.as_str().into()),
        ("index_options", Shape::texts(definition.flags())),
        ("index_definition", Shape::Map(options(definition))),
        ("attributes", Shape::List(definition.fields.iter().map(attribute).collect())),
    ];
    pairs.extend(sizes(&statistics));
    pairs.extend(state(&statistics));
    if !record.schema.embedded.is_empty() {
        pairs.push(("embedding_backlog", statistics.embedding_backlog.into()));
        pairs.push(("texts_embedded", statistics.embedded.into()));
        pairs.push(("texts_rejected", statistics.rejected_texts.into()));
    }
    pairs.extend(
        definition.stop_words.as_ref().map(|words| ("stopwords_list", Shape::texts(words))),
    );
    Shape::Map(pairs).write(reply);
}

fn options(definition: &Definition) -> Pairs {
    let text = |name, value: &Option<String>| value.as_deref().map(|value| (name, value.into()));
    let mut pairs = vec![
        ("key_type", definition.source_name().into()),
        ("prefixes", Shape::texts(&definition.prefixes)),
    ];
    pairs.extend(text("filter", &definition.filter));
    if definition.language != "english" {
        pairs.push(("default_language", definition.language.as_str().into()));
    }
    pairs.extend(text("language_field", &definition.language_field));
    pairs.push(("default_score", definition.score.into()));
    pairs.extend(text("score_field", &definition.score_field));
    pairs.extend(text("payload_field", &definition.payload_field));
    pairs
}

fn attribute(field: &Field, source: Source, has_maps: bool) -> Shape {
    let mut pairs = vec![
        ("identifier", field.identifier.as_str().into()),
        ("attribute", field.name.as_str().into()),
        ("type", field.kind.name().into()),
    ];
    match &field.kind {
        FieldKind::Text { weight, .. } => {
            // The digits that were given, and not those of the nearest `f32`.
            pairs.push(("WEIGHT", Shape::Double(weight.to_string().parse().unwrap_or_default())));
            pairs.extend(field.phonetic.as_deref().map(|matcher| ("PHONETIC", matcher.into())));
        }
        FieldKind::Tag { .. } => {
            pairs.push(("SEPARATOR", Shape::Text(Vec::from_iter(field.separator(source)))))
        }
        FieldKind::Vector(options) => pairs.extend(vector_attributes(options)),
        FieldKind::Numeric | FieldKind::Geo => {}
    }
    // Only the text of a hash is ever normalized.
    let is_unnormalized = field.is_unnormalized
        || field.is_sortable && (source == Source::Json || field.kind == FieldKind::Numeric);
    let mut field = field.clone();
    field.is_unnormalized = is_unnormalized;
    if has_maps {
        pairs.push(("flags", Shape::texts(field.flags())));
        return Shape::Map(pairs);
    }
    let flat = pairs.into_iter().flat_map(|(name, value)| [name.into(), value]);
    Shape::List(flat.chain(field.flags().map(Shape::from)).collect())
}

fn vector_attributes(options: &VectorOptions) -> Pairs {
    let mut pairs = vec![
        ("algorithm", options.algorithm_name().into()),
        ("data_type", options.element_name().into()),
        ("dim", options.dimensions.into()),
        ("distance_metric", options.metric_name().into()),
    ];
    if let Algorithm::Hnsw(shape) = options.algorithm {
        pairs.push(("M", shape.degree().into()));
        pairs.push(("ef_construction", shape.build_width().into()));
        pairs.push(("ef_runtime", options.ef_runtime.into()));
    }
    if options.is_quantized {
        pairs.push(("compression", "SQ8".into()));
        pairs.push(("training_threshold", options.training_threshold.into()));
    }
    if let Some(embedding) = &options.embedding {
        pairs.push(("embedder", embedding.embedder.as_str().into()));
        pairs.push(("source", embedding.source.as_str().into()));
        pairs.push(("model", embedding.model.as_str().into()));
    }
    pairs
}

fn sizes(of: &Statistics) -> Pairs {
    let megabytes = |bytes: u64| Shape::Double(bytes as f64 / f64::from(1 << 20));
    let ratio = |above: u64, below: u64| Shape::Double(above as f64 / below.max(1) as f64);
    vec![
        ("num_docs", of.documents.into()),
        ("max_doc_id", of.ids.into()),
        ("num_terms", of.terms.into()),
        ("num_records", of.records.into()),
        ("inverted_sz_mb", megabytes(of.postings_bytes + of.lookup_bytes)),
        ("vector_index_sz_mb", megabytes(of.vector_bytes)),
        ("offset_vectors_sz_mb", megabytes(of.position_bytes)),
        ("doc_table_size_mb", megabytes(of.document_bytes)),
        ("sortable_values_size_mb", megabytes(of.sort_key_bytes)),
        ("key_table_size_mb", megabytes(of.key_bytes)),
        ("total_index_memory_sz_mb", megabytes(of.total_bytes())),
        ("records_per_doc_avg", ratio(of.records, of.documents)),
        ("bytes_per_record_avg", ratio(of.postings_bytes, of.records)),
        ("offsets_per_term_avg", ratio(of.positions, of.records)),
        ("offset_bits_per_record_avg", ratio(of.position_bytes * 8, of.positions)),
    ]
}

fn state(of: &Statistics) -> Pairs {
    let failure = of.last_failure.as_ref();
    let errors = vec![
        ("indexing failures", of.failures.into()),
        ("last indexing error", failure.map_or("N/A", |(_, reason)| reason).into()),
        (
            "last indexing error key",
            failure.map_or("N/A".into(), |(key, _)| Shape::Text(key.clone())),
        ),
        ("background indexing status", of.background_error.as_deref().unwrap_or("OK").into()),
    ];
    vec![
        ("hash_indexing_failures", of.failures.into()),
        ("indexing", u64::from(of.progress.is_some()).into()),
        ("percent_indexed", of.progress.unwrap_or(1.0).into()),
        ("vector_backlog", of.vector_backlog.into()),
        ("texts_analyzed", of.analyzed.into()),
        ("number_of_uses", of.uses.into()),
        ("Index Errors", Shape::Map(errors)),
    ]
}
