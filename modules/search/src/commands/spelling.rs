//! The handler of FT.SPELLCHECK, and its reply.

use std::cmp::Reverse;

use ferrokit_module::{Call, Outcome, Reply, Result};

use super::definitions::{name_at, words_from};
use super::queries::limits_of;
use super::shape::has_maps;
use super::shards::{self, Answer};
use crate::codec::{Decoder, Encoder};
use crate::spelling::{Checked, SpellCheck, Spelling};
use crate::words::Words;

pub(super) async fn check(call: &mut Call<'_>) -> Outcome {
    let name = name_at(call, 1)?;
    let limits = limits_of(call)?;
    let check = SpellCheck::parse(Words::new(&words_from(call, 2)), &limits)?;
    let ask =
        async |call: &mut Call<'_>| check.run(&mut call.db, call.frontend, name, limits).await;
    shards::answer(call, ask, write).await
}

impl Answer for Spelling {
    fn merge(mut self, other: Self) -> Self {
        self.documents = self.documents.saturating_add(other.documents);
        for (ours, theirs) in self.words.iter_mut().zip(other.words) {
            ours.is_known |= theirs.is_known;
            for (suggestion, documents) in theirs.suggestions {
                let sum = ours.suggestions.entry(suggestion).or_default();
                *sum = sum.saturating_add(documents);
            }
        }
        self
    }

    fn encode(self, out: &mut Encoder) {
        out.integer(self.documents);
        out.list(&self.words, |out, checked| {
            out.bytes(&checked.word);
            out.flag(checked.is_known);
            out.list(&checked.suggestions, |out, (suggestion, documents)| {
                out.bytes(suggestion);
                out.integer(*documents);
            });
        });
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self> {
        let checked = |input: &mut Decoder<'_>| {
            Ok(Checked {
                word: input.string()?,
                is_known: input.flag()?,
                suggestions: input.list(|input| Ok((input.string()?, input.integer()?)))?,
            })
        };
        Ok(Self { documents: input.integer()?, words: input.list(checked)? })
    }
}

fn write(Spelling { documents, mut words }: Spelling, reply: &mut Reply) {
    words.retain(|checked| !checked.is_known);
    if has_maps(reply) {
        reply.map(1);
        reply.status("results");
        reply.map(words.len());
    } else {
        reply.array(words.len());
    }
    words.into_iter().for_each(|checked| write_word(checked, documents, reply));
}

/// The score of a suggestion is the share of the documents that have it.
fn write_word(checked: Checked, all_documents: u64, reply: &mut Reply) {
    if !has_maps(reply) {
        reply.array(3);
        reply.bulk(b"TERM");
    }
    reply.bulk(checked.word.as_bytes());
    let mut suggestions = Vec::from_iter(checked.suggestions);
    suggestions.sort_by_key(|(_, documents)| Reverse(*documents));
    reply.array(suggestions.len());
    for (suggestion, documents) in suggestions {
        let score = (documents as f64 / all_documents.max(1) as f64).min(1.0).to_string();
        if has_maps(reply) {
            reply.map(1);
            reply.bulk(suggestion.as_bytes());
            reply.printed_double(&score);
        } else {
            reply.array(2);
            reply.printed_double(&score);
            reply.bulk(suggestion.as_bytes());
        }
    }
}
