//! [`Exchange`]: the requests of a step for some items, and the check of their replies.

use std::ops::Range;

use ferrokit_engine::{Error, Result};
use ferrokit_redis_client::{push_count, push_word};

use super::draws::Draw;
use super::load::Step;
use super::reply::Pattern;
use super::template::{Fields, Template};
use crate::server::product::Product;
use crate::server::reader::Fault;
use crate::server::script::Script;

pub(super) struct Exchange<'a> {
    step: &'a Step,
    fields: &'a Fields,
    draws: &'a [Draw],
    pattern: Pattern,
    bytes: Vec<u8>,
    /// Where each request begins, and where the last one ends.
    offsets: Vec<usize>,
    /// The requests that found nothing.
    pub(super) misses: Vec<Draw>,
}

impl<'a> Exchange<'a> {
    /// # Errors
    /// `InvalidArgument` if the step is not in the notation.
    pub(super) fn new(
        product: Product,
        step: &'a Step,
        fields: &'a Fields,
        draws: &'a [Draw],
    ) -> Result<Self> {
        // Kvrocks trims streams exactly, and refuses the word that permits less.
        let is_known = |word: &&str| product != Product::Kvrocks || *word != "~";
        let words = step.request.split(' ').filter(is_known).map(Template::parse);
        let words: Vec<Template> = words.collect::<Result<_>>()?;
        let mut bytes = Vec::new();
        let mut offsets = vec![0];
        let mut text = Vec::new();
        for draw in draws {
            push_count(&mut bytes, words.len());
            for word in &words {
                word.render(fields, *draw, &mut text);
                push_word(&mut bytes, &text);
            }
            offsets.push(bytes.len());
        }
        let pattern = Pattern::of(step)?;
        Ok(Self { step, fields, draws, pattern, bytes, offsets, misses: Vec::new() })
    }

    #[cold]
    fn explained(&self, draw: Draw, error: &Error) -> Error {
        let Step { request, reply, .. } = self.step;
        let message = format!("`{request}` of item {} expects `{reply}`: {error}", draw.item);
        Error::new(error.kind(), "bench.server", message)
    }
}

impl Script for Exchange<'_> {
    fn len(&self) -> usize {
        self.draws.len()
    }

    fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    fn span(&self, requests: Range<usize>) -> Range<usize> {
        self.offsets[requests.start]..self.offsets[requests.end]
    }

    fn take_reply(&mut self, request: usize, bytes: &[u8]) -> Result<Option<usize>> {
        let draw = self.draws[request];
        match self.pattern.check(self.fields, draw, bytes) {
            Ok(accepted) => {
                self.misses.extend(accepted.is_miss.then_some(draw));
                Ok(Some(accepted.bytes))
            }
            Err(Fault::Incomplete) => Ok(None),
            Err(Fault::Failed(error)) => Err(self.explained(draw, &error)),
        }
    }
}
