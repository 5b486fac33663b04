//! Lets a query wait for the vectors of its texts.

use ferrokit_module::{Call, Reach, Result};

use super::definitions::name_at;
use crate::catalog::unembedded_texts;
use crate::embedding::{QueryVectors, embed_texts};
use crate::refusals;
use crate::syntax::Tree;

/// Puts vectors in the place of a query's texts. If it returns `false`, the handler must return at
/// once, and runs again when they are known.
pub(super) async fn embed(call: &mut Call<'_>, tree: &mut Tree) -> Result<bool> {
    // Each shard embeds for itself, and so checks that it has the index's model.
    if call.reach == Reach::Scattered {
        return Ok(true);
    }
    let known = call.take_resumed::<Result<QueryVectors>>().transpose()?.unwrap_or_default();
    let name = name_at(call, 1)?;
    let questions = unembedded_texts(&mut call.db, call.frontend, name, tree, &known).await?;
    if questions.is_empty() {
        return Ok(true);
    }
    if !call.may_wait {
        return Err(refusals::TEXT_IN_TRANSACTION);
    }
    call.wait_for(embed_texts(questions, known));
    Ok(false)
}
