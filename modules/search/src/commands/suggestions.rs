//! The handlers of FT.SUGADD, FT.SUGGET, FT.SUGDEL and FT.SUGLEN.

use ferrokit_module::{Call, Outcome, Result};

use super::definitions::words_from;
use crate::pace::Pace;
use crate::refusals::INVALID_WEIGHT;
use crate::suggestions::{self, Completion, Suggestion};
use crate::words::Words;

/// Redis takes any bytes, and refusing them would end the link to it.
fn text_of(call: &Call<'_>) -> Result<String> {
    let bytes = [call.args.at(2)];
    if call.frontend.is_replaying() {
        return Ok(String::from_utf8_lossy(bytes[0]).into_owned());
    }
    Words::new(&bytes).string()
}

pub(super) async fn add(call: &mut Call<'_>) -> Outcome {
    let key = call.args.at(1);
    let text = text_of(call)?;
    let words = words_from(call, 3);
    let mut words = Words::new(&words);
    let mut suggestion = Suggestion::new(&text, words.float().map_err(|_| INVALID_WEIGHT)?);
    let mut increments = false;
    while let Some(option) = words.keyword() {
        match &*option {
            "INCR" => increments = true,
            "PAYLOAD" => suggestion.payload = Some(words.bytes()?.to_vec()),
            _ => return Err(words.unknown()),
        }
    }
    let len = if increments {
        suggestions::increment(&mut call.db, key, suggestion).await?
    } else {
        suggestions::add(&mut call.db, key, suggestion).await?
    };
    call.reply.count(len);
    Ok(())
}

pub(super) async fn get(call: &mut Call<'_>) -> Outcome {
    let words = words_from(call, 2);
    let mut words = Words::new(&words);
    let mut completion = Completion::new(words.text()?);
    let mut with_scores = false;
    while let Some(option) = words.keyword() {
        match &*option {
            "FUZZY" => completion.is_fuzzy = true,
            "MAX" => completion.count = words.integer()?,
            "WITHSCORES" => with_scores = true,
            "WITHPAYLOADS" => completion.with_payloads = true,
            _ => return Err(words.unknown()),
        }
    }
    let found = suggestions::complete(&mut call.db, call.args.at(1), &completion).await?;
    let mut pace = Pace::unhurried(call.db.store().env());
    let parts = 1 + usize::from(with_scores) + usize::from(completion.with_payloads);
    call.reply.array(found.len() * parts);
    for suggestion in found {
        call.reply.bulk(suggestion.text.as_bytes());
        if with_scores {
            call.reply.printed_double(&suggestion.score.to_string());
        }
        if completion.with_payloads {
            call.reply.bulk_or_null(suggestion.payload.as_deref());
        }
        pace.after(1).await?;
    }
    Ok(())
}

pub(super) async fn delete(call: &mut Call<'_>) -> Outcome {
    let text = text_of(call)?;
    let existed = suggestions::remove(&mut call.db, call.args.at(1), &text).await?;
    call.reply.integer(existed.into());
    Ok(())
}

pub(super) async fn len(call: &mut Call<'_>) -> Outcome {
    let len = suggestions::len(&mut call.db, call.args.at(1)).await?;
    call.reply.count(len);
    Ok(())
}
