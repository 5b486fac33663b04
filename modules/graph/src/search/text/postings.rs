//! The stored postings. A *posting* says where one word is in the text of one node or edge.

use std::collections::BTreeMap;

use ferrokit_cypher::Result;
use ferrokit_cypher::graph::Host;

use super::TextIndex;
use crate::run::{Entries, damaged};
use crate::search::keys;

/// A long text is analysed in pieces, between which the query's limits apply.
const PIECE_BYTES: usize = 16 << 10;
const BYTES_PER_WORD: usize = 128;
const BYTES_PER_POSITION: usize = 8;

/// The value of a posting.
pub(super) struct Posting<'b>(pub(super) &'b [u8]);

/// The words of a text, with their positions.
#[derive(Default)]
struct Document {
    words: BTreeMap<String, Vec<u32>>,
    /// How often the most frequent word occurs.
    peak: usize,
    reserved_bytes: usize,
}

impl Posting<'_> {
    /// How often the word occurs, relative to the most frequent one of its text.
    pub(super) fn frequency(&self) -> f64 {
        let mut numbers = keys::numbers_in(self.0);
        numbers.next().map_or(1.0, |peak| numbers.len() as f64 / f64::from(peak.max(1)))
    }

    pub(super) fn positions(&self) -> impl Iterator<Item = u32> {
        keys::numbers_in(self.0).skip(1)
    }
}

impl TextIndex {
    pub(in crate::search) fn update(
        &self,
        entries: &mut Entries<'_, '_>,
        id: u32,
        old: Option<&str>,
        new: Option<&str>,
    ) -> Result<()> {
        let member = keys::with_id(&keys::members(self.number), id);
        match (old, new) {
            (None, Some(_)) => _ = entries.tree_put(&member, &[])?,
            (Some(_), None) => _ = entries.tree_remove(&member)?,
            _ => {}
        }
        let old = self.analyse(entries, old.unwrap_or_default())?;
        let new = self.analyse(entries, new.unwrap_or_default())?;
        for word in old.words.keys().filter(|word| !new.words.contains_key(*word)) {
            self.remove_posting(entries, word, id)?;
        }
        for (word, positions) in &new.words {
            if old.peak != new.peak || old.words.get(word) != Some(positions) {
                let numbers = std::iter::once(new.peak as u32).chain(positions.iter().copied());
                let value: Vec<u8> = numbers.flat_map(u32::to_le_bytes).collect();
                self.put_posting(entries, word, id, &value)?;
            }
        }
        entries.release(old.reserved_bytes + new.reserved_bytes);
        Ok(())
    }

    /// The prefix of the postings of a word. No word has a zero byte.
    pub(super) fn postings_key(&self, word: &str) -> Vec<u8> {
        keys::of(self.number, b'w', &[word.as_bytes(), b"\0"].concat())
    }

    /// The other words under which a word is found, because they have its stem.
    pub(super) fn forms_of(
        &self,
        entries: &mut Entries<'_, '_>,
        word: &str,
    ) -> Result<Vec<String>> {
        if !self.is_stemmed {
            return Ok(Vec::new());
        }
        let stem = self.language.stem(word);
        let prefix = self.form_key(&stem, "");
        let mut forms = vec![stem.into_owned()];
        let ranks = entries.tree_ranks_of(&prefix)?;
        keys::visit(entries, ranks, &mut |_, key, _| {
            forms.push(word_in(key, prefix.len())?.to_owned());
            Ok(())
        })?;
        forms.retain(|form| form != word);
        Ok(forms)
    }

    /// The first indexed word with a prefix, or the one that follows `previous`.
    pub(super) fn next_word(
        &self,
        entries: &mut Entries<'_, '_>,
        prefix: &str,
        previous: Option<&str>,
    ) -> Result<Option<String>> {
        let first = keys::of(self.number, b'w', prefix.as_bytes());
        let rank = match previous {
            Some(word) => entries.tree_ranks_of(&self.postings_key(word))?.end,
            None => entries.tree_rank(&first)?,
        };
        let key = entries.tree_key_at(rank)?;
        if !key.starts_with(&first) {
            return Ok(None);
        }
        Ok(Some(word_in(&key, first.len() - prefix.len())?.to_owned()))
    }

    fn analyse(&self, entries: &mut Entries<'_, '_>, mut text: &str) -> Result<Document> {
        let mut document = Document::default();
        let mut position = 0u32;
        while !text.is_empty() {
            let (piece, rest) = text.split_at(piece_len(text));
            text = rest;
            entries.work(piece.len())?;
            for word in self.words(piece) {
                let word_bytes = BYTES_PER_WORD + word.len();
                let positions = document.words.entry(word).or_default();
                let bytes = if positions.is_empty() { word_bytes } else { BYTES_PER_POSITION };
                entries.reserve(bytes)?;
                document.reserved_bytes += bytes;
                positions.push(position);
                position = position.saturating_add(1);
                document.peak = document.peak.max(positions.len());
            }
        }
        Ok(document)
    }

    fn put_posting(
        &self,
        entries: &mut Entries<'_, '_>,
        word: &str,
        id: u32,
        value: &[u8],
    ) -> Result<()> {
        entries.tree_put(&keys::with_id(&self.postings_key(word), id), value)?;
        if let Some(form) = self.form_key_of(word)
            && entries.tree_get(&form)?.is_none()
        {
            entries.tree_put(&form, &[])?;
        }
        Ok(())
    }

    fn remove_posting(&self, entries: &mut Entries<'_, '_>, word: &str, id: u32) -> Result<()> {
        let postings = self.postings_key(word);
        entries.tree_remove(&keys::with_id(&postings, id))?;
        if let Some(form) = self.form_key_of(word)
            && entries.tree_ranks_of(&postings)?.is_empty()
        {
            entries.tree_remove(&form)?;
        }
        Ok(())
    }

    /// A word that is its own stem needs no entry.
    fn form_key_of(&self, word: &str) -> Option<Vec<u8>> {
        let stem = self.is_stemmed.then(|| self.language.stem(word))?;
        (stem != word).then(|| self.form_key(&stem, word))
    }

    fn form_key(&self, stem: &str, word: &str) -> Vec<u8> {
        keys::of(self.number, b's', &[stem.as_bytes(), b"\0", word.as_bytes()].concat())
    }
}

/// The word that begins at an offset, and ends with a zero byte or with the key.
fn word_in(key: &[u8], offset: usize) -> Result<&str> {
    let word = key.get(offset..).and_then(|rest| rest.split(|&byte| byte == 0).next());
    word.and_then(|word| str::from_utf8(word).ok()).ok_or_else(damaged)
}

/// A piece ends before a separator that is not escaped. If none is near, it ends within a word.
fn piece_len(text: &str) -> usize {
    let is_end = |(offset, character): &(usize, char)| {
        let separates = character.is_whitespace() || matches!(character, ',' | '.' | '，' | '。');
        *offset >= 2 * PIECE_BYTES || (separates && !text[..*offset].ends_with('\\'))
    };
    let mut late = text.char_indices().skip_while(|(offset, _)| *offset < PIECE_BYTES);
    late.find(is_end).map_or(text.len(), |(offset, _)| offset)
}
