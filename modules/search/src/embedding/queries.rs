//! Text in place of the vector of a query.

use std::sync::Arc;

use ferrokit_module::Result;

use super::{Embedder, Embedders};
use crate::codec::{Decoder, Encoder};
use crate::refusals::{self, shown};
use crate::schema::Schema;
use crate::syntax::{Tree, VectorClause};

/// Each one is a call of a model.
const TEXTS_MAX: usize = 16;

/// The texts of a query that were embedded.
#[derive(Default)]
pub(crate) struct QueryVectors(Vec<QueryVector>);

struct QueryVector {
    model: String,
    text: String,
    /// Little-endian numbers of single precision.
    bytes: Vec<u8>,
}

impl QueryVectors {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Encoder::default();
        out.list(&self.0, |out, vector| {
            out.bytes(&vector.model);
            out.bytes(&vector.text);
            out.bytes(&vector.bytes);
        });
        out.0
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self> {
        let vector = |input: &mut Decoder<'_>| {
            Ok(QueryVector { model: input.string()?, text: input.string()?, bytes: input.vec()? })
        };
        Decoder(bytes).list(vector).map(Self)
    }

    fn find(&self, model: &str, text: &str) -> Option<&[u8]> {
        self.0.iter().find(|it| it.model == model && it.text == text).map(|it| &*it.bytes)
    }
}

/// A text, and the embedder that its field has.
pub(crate) struct Question {
    embedder: Arc<Embedder>,
    text: String,
}

impl VectorClause {
    /// The bytes of a real vector are practically never UTF-8 without a zero.
    pub(crate) fn text(&self) -> Option<&str> {
        str::from_utf8(&self.vector).ok().filter(|text| !text.contains('\0'))
    }
}

/// Puts the known vectors in the place of their texts, and returns the texts that remain.
pub(crate) fn replace_texts(
    clauses: Vec<&mut VectorClause>,
    schema: &Schema,
    embedders: &Embedders,
    known: &QueryVectors,
) -> Result<Vec<Question>> {
    let mut questions = Vec::new();
    for clause in clauses {
        let Some((number, _)) = schema.field(&clause.field) else { continue };
        let Some((embedded, text)) = schema.embedded(number).zip(clause.text()) else { continue };
        if text.trim().is_empty() {
            return Err(refusals::EMPTY_QUERY_TEXT);
        }
        if let Some(bytes) = known.find(&embedded.embedding.model, text) {
            let dimensions = bytes.len() / size_of::<f32>();
            if dimensions != embedded.dimensions {
                return Err(refusals::other_dimensions(dimensions, embedded.dimensions));
            }
            clause.vector = bytes.to_vec();
            continue;
        }
        let embedder = Arc::clone(embedders.of(&embedded.embedding)?);
        let is_asked = |it: &Question| Arc::ptr_eq(&it.embedder, &embedder) && it.text == text;
        if !questions.iter().any(is_asked) {
            questions.push(Question { text: text.to_owned(), embedder });
        }
        if questions.len() > TEXTS_MAX {
            return Err(refusals::too_many_texts(TEXTS_MAX));
        }
    }
    Ok(questions)
}

/// Puts any vectors in the place of a query's texts, for a plan that does not run.
pub(crate) fn stand_in_for_texts(tree: &mut Tree, schema: &Schema) {
    for clause in tree.vector_clauses().into_iter().filter(|clause| clause.text().is_some()) {
        if let Some(embedded) = schema.field(&clause.field).and_then(|it| schema.embedded(it.0)) {
            clause.vector = 1_f32.to_le_bytes().repeat(embedded.dimensions);
        }
    }
}

/// Adds the vectors of these texts to the known ones.
pub(crate) async fn embed_texts(
    questions: Vec<Question>,
    mut known: QueryVectors,
) -> Result<QueryVectors> {
    for Question { embedder, text } in questions {
        let model = embedder.model.name().to_owned();
        let vector = embedder.embed_query(text.trim()).await;
        let vector = vector.map_err(|why| refusals::not_embedded(shown(&model), why))?;
        let bytes = vector.iter().flat_map(|number| number.to_le_bytes()).collect();
        known.0.push(QueryVector { model, text, bytes });
    }
    Ok(known)
}
