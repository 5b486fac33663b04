//! [`Completion`]: finds the best suggestions for a prefix.

use std::ops::ControlFlow;

use ferrokit_module::types::ValueReader;
use ferrokit_module::{End, Result};

use super::Suggestion;
use super::stored::{self, END, Place, RANKED_CHARACTERS, TEXT_BYTES_MAX};
use crate::distinct::LeastDistinct;
use crate::pace::{Pace, STEP};
use crate::refusals::DAMAGED;

/// The score of a text that is the prefix itself, as in Redis.
const EXACT_SCORE: f64 = 2_147_483_648.0;
/// By this factor a mistake in the prefix lowers a score.
const MISTAKE_FACTOR: f64 = 8.0;
const KEYS_PER_STEP: usize = 1024;

/// What FT.SUGGET asks for.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Completion {
    /// What the user has typed.
    pub prefix: String,
    /// FUZZY: the prefix may have one wrong, missing or surplus character.
    pub is_fuzzy: bool,
    /// MAX: the most suggestions.
    pub count: usize,
    /// WITHPAYLOADS.
    pub with_payloads: bool,
}

impl Completion {
    /// The five best suggestions, without their payloads.
    pub fn new(prefix: &str) -> Self {
        Self { prefix: prefix.to_owned(), is_fuzzy: false, count: 5, with_payloads: false }
    }

    pub(super) async fn find(
        &self,
        dictionary: &mut ValueReader<'_>,
        pace: &mut Pace,
    ) -> Result<Vec<Suggestion>> {
        // Folding changes the length of a character by less than this factor.
        if self.prefix.len() > 4 * TEXT_BYTES_MAX {
            return Ok(Vec::new());
        }
        let prefix = stored::fold(&self.prefix);
        let best = LeastDistinct::new(self.count);
        let mut finder = Finder { dictionary, pace, best, count: self.count };
        finder.add_equal(&prefix).await?;
        finder.add(&prefix, |score| score).await?;
        if self.is_fuzzy {
            finder.add_variants(&prefix).await?;
        }
        let mut suggestions = Vec::new();
        for (place, text) in finder.best.into_sorted() {
            let text = String::from_utf8(text).map_err(|_| DAMAGED)?;
            let mut payload = None;
            if self.with_payloads {
                let entry = stored::get(dictionary, &text).await?.ok_or(DAMAGED)?;
                payload = Some(entry.payload).filter(|it| !it.is_empty());
            }
            suggestions.push(Suggestion { text, score: place.score(), payload });
            pace.after(1).await?;
        }
        Ok(suggestions)
    }
}

struct Finder<'f, 'v> {
    dictionary: &'f mut ValueReader<'v>,
    pace: &'f mut Pace,
    best: LeastDistinct<Place, Vec<u8>>,
    count: usize,
}

impl Finder<'_, '_> {
    /// Adds the texts that differ from the prefix at most in case.
    async fn add_equal(&mut self, prefix: &str) -> Result<()> {
        let mut start = stored::alphabetic_key(prefix);
        start.push(END);
        self.offer(&start, self.count, |text, _| Ok((Place::of(EXACT_SCORE), text))).await
    }

    /// Adds the best texts with a prefix. `adjust` must keep the order of scores.
    async fn add(&mut self, prefix: &str, adjust: fn(f64) -> f64) -> Result<()> {
        let adjusted = move |place: Place| Place::of(adjust(place.score()));
        if (1..=RANKED_CHARACTERS).contains(&prefix.chars().count()) {
            let start = stored::ranking_key(prefix);
            return self
                .offer(&start, self.count, |rest, _| {
                    stored::read_ranked(rest).map(|(place, text)| (adjusted(place), text))
                })
                .await;
        }
        self.offer(&stored::alphabetic_key(prefix), usize::MAX, |rest, weight| {
            stored::read_alphabetic(rest, weight).map(|(place, text)| (adjusted(place), text))
        })
        .await
    }

    /// Adds the texts of each prefix that is one edit away. It tries only characters that occur.
    async fn add_variants(&mut self, prefix: &str) -> Result<()> {
        for (offset, typed) in prefix.char_indices() {
            let (head, tail) = prefix.split_at(offset);
            let after = &tail[typed.len_utf8()..];
            if !head.is_empty() || !after.is_empty() {
                self.add(&format!("{head}{after}"), lowered).await?;
            }
            let mut goes_on = false;
            let mut previous = None;
            while let Some(next) = self.next_character(head, previous).await? {
                // Before an equal character, an insertion is the same as one behind it.
                if next == typed {
                    goes_on = true;
                } else {
                    self.add(&format!("{head}{next}{after}"), lowered).await?;
                    self.add(&format!("{head}{next}{tail}"), lowered).await?;
                }
                previous = Some(next);
            }
            if !goes_on {
                break;
            }
        }
        Ok(())
    }

    /// The least character above `previous` that follows `head` in any text.
    async fn next_character(&mut self, head: &str, previous: Option<char>) -> Result<Option<char>> {
        let start = stored::alphabetic_key(head);
        let mut from = start.clone();
        if let Some(previous) = previous {
            from.extend(previous.to_string().bytes().chain([END, END]));
        }
        let rank = self.dictionary.tree_rank(&from).await?;
        let mut next = None;
        let mut visit = |key: &[u8], _: &[u8]| {
            let rest = key.strip_prefix(&*start).and_then(|rest| rest.utf8_chunks().next());
            next = rest.and_then(|rest| rest.valid().chars().next());
            ControlFlow::Break(())
        };
        self.dictionary.tree_visit(rank..rank + 1, End::Front, &mut visit).await?;
        Ok(next)
    }

    /// Offers the first `count` keys that begin with `start`. `read` gets the rest of each.
    async fn offer(
        &mut self,
        start: &[u8],
        count: usize,
        read: impl for<'k> Fn(&'k [u8], &[u8]) -> Result<(Place, &'k [u8])> + Send + Sync,
    ) -> Result<()> {
        let first = self.dictionary.tree_rank(start).await?;
        let end = first.saturating_add(count).min(self.dictionary.tree_len());
        self.pace.after(1).await?;
        for from in (first..end).step_by(KEYS_PER_STEP) {
            let mut ending = None;
            let mut visit = |key: &[u8], value: &[u8]| {
                match key.strip_prefix(start).map(|rest| read(rest, value)) {
                    Some(Ok((place, _))) if self.best.is_beyond(&place) => {}
                    Some(Ok((place, text))) => _ = self.best.offer(place, text.to_vec()),
                    Some(Err(refusal)) => ending = Some(Err(refusal)),
                    None => ending = Some(Ok(())),
                }
                if ending.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            };
            let ranks = from..end.min(from + KEYS_PER_STEP);
            self.dictionary.tree_visit(ranks.clone(), End::Front, &mut visit).await?;
            if let Some(outcome) = ending {
                return outcome;
            }
            self.pace.after(ranks.len() * STEP / KEYS_PER_STEP).await?;
        }
        Ok(())
    }
}

fn lowered(score: f64) -> f64 {
    if score < 0.0 { score * MISTAKE_FACTOR } else { score / MISTAKE_FACTOR }
}
