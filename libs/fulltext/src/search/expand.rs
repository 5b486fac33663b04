//! Finds the words of live documents that fit a pattern.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use tantivy::postings::TermInfo;

use crate::key::{self, FieldId};
use crate::part::{Body, Buffer, END, List, Part, Segment};
use crate::query::Pattern;
use crate::task::Pacer;

/// The work of reading a key and comparing it with a pattern.
const COMPARISON: usize = 15;

/// Words, each with the parts and fields that have it.
pub(super) type Words = BTreeMap<String, BTreeSet<(usize, FieldId)>>;

/// The first `limit` words in byte order, so that the outcome does not depend on the merges.
pub(super) async fn expand(
    parts: &[Part],
    fields: &[FieldId],
    pattern: &Pattern,
    limit: usize,
    pacer: &mut Pacer,
) -> io::Result<Words> {
    let mut expansion = Expansion { parts, fields, pattern, limit, words: Words::new() };
    for (index, part) in parts.iter().enumerate() {
        match &part.body {
            Body::Buffer(buffer) => expansion.scan_buffer(index, buffer, pacer).await,
            Body::Segment(segment) => expansion.scan_segment(index, segment, pacer).await?,
        }
    }
    Ok(expansion.words)
}

struct Expansion<'a> {
    parts: &'a [Part],
    /// In order.
    fields: &'a [FieldId],
    pattern: &'a Pattern,
    limit: usize,
    words: Words,
}

impl Expansion<'_> {
    async fn scan_buffer(&mut self, part: usize, buffer: &Buffer, pacer: &mut Pacer) {
        let prefix = self.pattern.guide().prefix;
        for (doc, document) in buffer.documents() {
            if self.parts[part].deleted.contains(doc) {
                continue;
            }
            pacer.spend(COMPARISON).await;
            for (key, _) in document.entries_from(&prefix) {
                let Some((word, field)) = key::split(key) else { continue };
                if !key.starts_with(&prefix) || self.is_beyond(word) {
                    break;
                }
                if self.fits(word, field) {
                    self.add(word, part, field);
                }
                pacer.spend(COMPARISON).await;
            }
        }
    }

    async fn scan_segment(
        &mut self,
        part: usize,
        segment: &Segment,
        pacer: &mut Pacer,
    ) -> io::Result<()> {
        let guide = self.pattern.guide();
        let mut keys = segment.dictionary().search(&guide).into_stream()?;
        let mut dead_ends = 0;
        while let Some((key, place)) = keys.next() {
            let Some((word, field)) = key::split(key) else { continue };
            if self.is_beyond(word) {
                break;
            }
            if self.fits(word, field) && is_live(&self.parts[part], segment, place, pacer).await? {
                self.add(word, part, field);
            }
            pacer.spend(COMPARISON + 5 * (guide.dead_ends() - dead_ends)).await;
            dead_ends = guide.dead_ends();
        }
        Ok(())
    }

    /// Whether there are enough words before this one.
    fn is_beyond(&self, word: &str) -> bool {
        self.words.len() >= self.limit
            && self.words.last_key_value().is_none_or(|(last, _)| last.as_str() < word)
    }

    fn fits(&self, word: &str, field: FieldId) -> bool {
        self.fields.binary_search(&field).is_ok() && self.pattern.matches(word)
    }

    fn add(&mut self, word: &str, part: usize, field: FieldId) {
        self.words.entry(word.to_owned()).or_default().insert((part, field));
        if self.words.len() > self.limit {
            self.words.pop_last();
        }
    }
}

/// Whether a document that is not deleted has the key.
async fn is_live(
    part: &Part,
    segment: &Segment,
    place: &TermInfo,
    pacer: &mut Pacer,
) -> io::Result<bool> {
    if place.doc_freq > part.deleted.len() {
        return Ok(true);
    }
    let list = List::Segment(segment, place.clone());
    let mut postings = list.open(false)?;
    while part.deleted.contains(postings.doc()) {
        postings.seek(postings.doc() + 1);
        pacer.spend(1).await;
    }
    Ok(postings.doc() != END)
}
