//! The fields of an index, and how their values become a document.

use std::sync::Arc;

use super::document::{Document, Occurrences};
use super::sound::sound_of;
use super::{Language, StopWords, Tokens};
use crate::key::{FieldId, Kind};

/// Positions left out between two values of a field: RediSearch's `MULTI_TEXT_SLOP`.
const VALUE_GAP: u32 = 100;
/// Positions left out between two fields. A phrase does not cross them, but a slop does.
const FIELD_GAP: u32 = 1;

/// A text field.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Field {
    /// How many times a word in this field counts.
    pub weight: f32,
    /// Whether a word is also found by other words with its stem.
    pub stemmed: bool,
}

impl Default for Field {
    fn default() -> Self {
        Self { weight: 1.0, stemmed: true }
    }
}

/// The fields and the stop words of an index. Clones share them.
#[derive(Clone, Debug)]
pub struct Schema {
    fields: Arc<[Field]>,
    /// In order.
    phonetic_fields: Arc<[FieldId]>,
    stop_words: Arc<StopWords>,
}

impl Schema {
    /// A schema in which the [`FieldId`] of a field is its position in `fields`.
    pub fn new(fields: Vec<Field>, stop_words: StopWords) -> Self {
        Self {
            fields: fields.into(),
            phonetic_fields: Arc::default(),
            stop_words: Arc::new(stop_words),
        }
    }

    /// This schema, but in these fields a word is also found by the words that sound like it.
    #[must_use]
    pub fn with_phonetic(self, mut fields: Vec<FieldId>) -> Self {
        fields.sort_unstable();
        Self { phonetic_fields: fields.into(), ..self }
    }

    /// Whether the words of a field are found by their sound.
    pub fn is_phonetic(&self, field: FieldId) -> bool {
        self.phonetic_fields.binary_search(&field).is_ok()
    }

    /// How a word sounds, if that counts in a field.
    pub(crate) fn sound_in(&self, field: FieldId, word: &str) -> Option<String> {
        self.is_phonetic(field).then(|| sound_of(word))?
    }

    /// The fields, by their ids.
    pub fn fields(&self) -> &[Field] {
        &self.fields
    }

    /// The words that are not indexed.
    pub fn stop_words(&self) -> &StopWords {
        &self.stop_words
    }

    /// Makes a document of values. A field may have several, or none.
    ///
    /// `score` is the document's own, by which all its scores are multiplied.
    ///
    /// # Panics
    ///
    /// If a field is not in the schema.
    pub fn analyze<'t>(
        &self,
        values: impl IntoIterator<Item = (FieldId, &'t str)>,
        language: Language,
        score: f32,
    ) -> Document {
        let mut values: Vec<_> = values.into_iter().collect();
        values.sort_by_key(|&(field, _)| field);
        let mut occurrences = Occurrences::default();
        for values_of_field in values.chunk_by(|left, right| left.0 == right.0) {
            for (index, &(field, text)) in values_of_field.iter().enumerate() {
                occurrences.skip(if index == 0 { FIELD_GAP } else { VALUE_GAP });
                self.add_value(&mut occurrences, field, text, language);
            }
        }
        occurrences.into_document(&self.fields, score)
    }

    fn add_value(
        &self,
        occurrences: &mut Occurrences,
        field: FieldId,
        text: &str,
        language: Language,
    ) {
        if text.is_empty() {
            occurrences.add(Kind::Empty, "", field);
        }
        let stemmed = self.fields[usize::from(field)].stemmed;
        let mut tokens = Tokens::new(text, language);
        while let Some((word, _)) = tokens.next_word() {
            if self.stop_words.contains_folded(word) {
                continue;
            }
            occurrences.add(Kind::Word, word, field);
            for part in language.parts_of(word) {
                if !self.stop_words.contains_folded(part) {
                    occurrences.add(Kind::Word, part, field);
                }
            }
            if let Some(sound) = self.sound_in(field, word) {
                occurrences.add(Kind::Sound, &sound, field);
            }
            if stemmed {
                let stem = language.stem(word);
                if stem != word {
                    occurrences.add(Kind::Stem, &stem, field);
                }
            }
            occurrences.end_word();
        }
    }
}
