//! [`Document`]: what an index takes from one key. One document is used again for many keys.

use std::hash::Hasher;

use ferrokit_fulltext::{self as fulltext, Language};
use ferrokit_module::Result;
use ferrokit_module::env::UnixMillis;
use ferrokit_vectors::Vector;
use xxhash_rust::xxh3::Xxh3Default;

use crate::codec::Decoder;
use crate::schema::Schema;

/// The flags of a field in the file of an index.
pub(super) const IS_PRESENT: u64 = 1;
pub(super) const IS_UNEMBEDDED: u64 = 2;

#[derive(Default)]
pub(super) struct Document {
    /// `false` for a key that is absent, or that the index does not accept.
    pub(super) is_member: bool,
    /// When the key may change without a write.
    pub(super) deadline: Option<UnixMillis>,
    pub(super) language: Language,
    pub(super) score: f32,
    /// Of all that the text index gets.
    pub(super) text_fingerprint: Option<u64>,
    pub(super) fields: Vec<Values>,
}

/// What a document has in one field.
#[derive(Default)]
pub(super) struct Values {
    pub(super) is_present: bool,
    /// Numbers, places, or the fingerprints of the vectors.
    pub(super) codes: Vec<u64>,
    /// Tags or texts.
    pub(super) strings: StringList,
    /// At most one.
    pub(super) sort_key: StringList,
    pub(super) vectors: Vec<Vector>,
    /// The fingerprint of the text, if the stored vector does not fit it.
    pub(super) unembedded: Option<u64>,
}

#[derive(Default)]
pub(super) struct StringList {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Values {
    pub(super) fn clear(&mut self) {
        self.is_present = false;
        self.codes.clear();
        self.strings.clear();
        self.sort_key.clear();
        self.vectors.clear();
        self.unembedded = None;
    }
}

impl StringList {
    pub(super) fn push(&mut self, string: &[u8]) {
        self.bytes.extend_from_slice(string);
        self.ends.push(self.bytes.len());
    }

    pub(super) fn push_folded(&mut self, string: &[u8], language: Language) {
        push_folded(&mut self.bytes, string, language);
        self.ends.push(self.bytes.len());
    }

    pub(super) fn get(&self, index: usize) -> Option<&[u8]> {
        let end = *self.ends.get(index)?;
        Some(&self.bytes[index.checked_sub(1).map_or(0, |before| self.ends[before])..end])
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        (0..).map_while(|index| self.get(index))
    }

    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }
}

/// What is not UTF-8 is taken for ASCII.
pub(crate) fn push_folded(out: &mut Vec<u8>, string: &[u8], language: Language) {
    let is_simple = string.is_ascii() && !language.has_dotless_i();
    match (!is_simple).then(|| str::from_utf8(string).ok()).flatten() {
        Some(text) => out.extend(language.fold(text).bytes()),
        None => out.extend(string.iter().map(u8::to_ascii_lowercase)),
    }
}

/// Makes a hash into a code that a column can hold.
pub(super) fn fingerprint(hash: u64) -> u64 {
    (hash >> 1) | 1
}

impl Document {
    /// Makes this a key that is no member. It keeps its deadline.
    pub(super) fn clear(&mut self, schema: &Schema) {
        self.is_member = false;
        self.text_fingerprint = None;
        self.fields.resize_with(schema.fields().len(), Values::default);
        self.fields.iter_mut().for_each(Values::clear);
    }

    fn texts<'d>(
        &'d self,
        schema: &'d Schema,
    ) -> impl Iterator<Item = (fulltext::FieldId, &'d [u8])> {
        let fields = schema.text_ids.iter().zip(&self.fields);
        let text_fields = fields.filter_map(|(id, values)| Some(((*id)?, values)));
        text_fields.flat_map(|(id, values)| values.strings.iter().map(move |text| (id, text)))
    }

    pub(super) fn fingerprint_text(&mut self, schema: &Schema) {
        let mut hasher = Xxh3Default::new();
        hasher.write(self.language.name().as_bytes());
        hasher.write(&self.score.to_le_bytes());
        for (field, text) in self.texts(schema) {
            hasher.write(&field.to_le_bytes());
            hasher.write(&(text.len() as u64).to_le_bytes());
            hasher.write(text);
        }
        self.text_fingerprint = Some(fingerprint(hasher.finish()));
    }

    pub(super) fn analyze(&self, schema: &Schema) -> fulltext::Document {
        let texts: Vec<_> = self
            .texts(schema)
            .map(|(field, text)| (field, String::from_utf8_lossy(text)))
            .collect();
        let texts = texts.iter().map(|(field, text)| (*field, &**text));
        schema.text.analyze(texts, self.language, self.score)
    }

    /// Reads what [`Contents::export`](super::Contents::export) has written. That lacks the texts
    /// and the vectors.
    pub(super) fn import(&mut self, schema: &Schema, input: &mut Decoder<'_>) -> Result<()> {
        self.clear(schema);
        self.is_member = input.flag()?;
        self.deadline = Some(input.integer()?).filter(|at| *at > 0).map(UnixMillis);
        self.text_fingerprint = Some(input.integer()?).filter(|code| *code > 0);
        for values in &mut self.fields {
            let flags = input.integer()?;
            values.is_present = flags & IS_PRESENT != 0;
            values.unembedded = (flags & IS_UNEMBEDDED != 0).then_some(0);
            input.list::<_, ()>(|input| input.word().map(|code| values.codes.push(code)))?;
            input.list::<_, ()>(|input| input.bytes().map(|tag| values.strings.push(tag)))?;
            input.list::<_, ()>(|input| input.bytes().map(|key| values.sort_key.push(key)))?;
        }
        Ok(())
    }
}
