//! Lets a query wait for the vectors of its texts.
//!
//! In a cluster, the server that is asked embeds them, and sends the vectors along to the shards.

use ferrokit_module::{Call, Reach, Result};

use super::definitions::{name_at, words_from};
use crate::catalog::unembedded_texts;
use crate::embedding::{QueryVectors, embed_texts};
use crate::syntax::Tree;

/// It stands before the vectors, at the end of a shard's request.
const VECTORS: &[u8] = b"_VECTORS";

/// The words of a query's request behind the name of the index.
pub(super) fn query_words<'c>(call: &Call<'c>) -> Vec<&'c [u8]> {
    let mut words = words_from(call, 2);
    if sent_vectors(call).is_some() {
        words.truncate(words.len() - 2);
    }
    words
}

fn sent_vectors<'c>(call: &Call<'c>) -> Option<&'c [u8]> {
    let last = call.args.len() - 1;
    let has_vectors = call.reach == Reach::Part && last > 3 && call.args.at(last - 1) == VECTORS;
    has_vectors.then(|| call.args.at(last))
}

/// Puts vectors in the place of a query's texts. If it returns `false`, the handler must return at
/// once, and runs again when they are known.
pub(super) async fn embed(call: &mut Call<'_>, trees: &mut [&mut Tree]) -> Result<bool> {
    let sent = sent_vectors(call).map(QueryVectors::decode);
    let known = call.take_resumed::<Result<QueryVectors>>().or(sent);
    let known = known.transpose()?.unwrap_or_default();
    let name = name_at(call, 1)?;
    let unembedded =
        unembedded_texts(&mut call.db, call.frontend, name, trees, &known, call.may_wait);
    let questions = match unembedded.await {
        // The shards may have the index or the embedder that this server lacks.
        Err(_) if call.reach == Reach::Scattered => return Ok(true),
        questions => questions?,
    };
    if questions.is_empty() {
        if call.reach == Reach::Scattered && !known.is_empty() {
            call.further_arguments = vec![VECTORS.to_vec(), known.encode()];
        }
        return Ok(true);
    }
    call.wait_for(embed_texts(questions, known));
    Ok(false)
}
