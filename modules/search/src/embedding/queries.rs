//! Text in place of the vector of a query.

use std::sync::Arc;

use ferrokit_module::Result;

use super::{Embedder, Embedders};
use crate::refusals::{self, shown};
use crate::schema::Schema;
use crate::syntax::{Tree, VectorClause};

/// Each one is a call of a model.
const TEXTS_MAX: usize = 16;

/// The texts of a query that were embedded.
#[derive(Default)]
pub(crate) struct QueryVectors(Vec<(Question, Vec<f32>)>);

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
    tree: &mut Tree,
    schema: &Schema,
    embedders: &Embedders,
    known: &QueryVectors,
) -> Result<Vec<Question>> {
    let mut questions = Vec::new();
    for clause in tree.vector_clauses() {
        let Some((number, _)) = schema.field(&clause.field) else { continue };
        let Some((embedded, text)) = schema.embedded(number).zip(clause.text()) else { continue };
        if text.trim().is_empty() {
            return Err(refusals::EMPTY_QUERY_TEXT);
        }
        let embedder = Arc::clone(embedders.of(&embedded.embedding)?);
        let is_asked = |it: &Question| Arc::ptr_eq(&it.embedder, &embedder) && it.text == text;
        match known.0.iter().find(|(question, _)| is_asked(question)) {
            Some((_, vector)) if vector.len() == embedded.dimensions => {
                clause.vector = vector.iter().flat_map(|number| number.to_le_bytes()).collect();
            }
            Some((_, it)) => return Err(refusals::other_dimensions(it.len(), embedded.dimensions)),
            None if questions.iter().any(is_asked) => {}
            None if questions.len() == TEXTS_MAX => {
                return Err(refusals::too_many_texts(TEXTS_MAX));
            }
            None => questions.push(Question { text: text.to_owned(), embedder }),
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
    for question in questions {
        let embedder = &question.embedder;
        let vector = embedder.embed_query(question.text.trim()).await;
        let vector =
            vector.map_err(|why| refusals::not_embedded(shown(embedder.model.name()), why));
        known.0.push((question, vector?));
    }
    Ok(known)
}
