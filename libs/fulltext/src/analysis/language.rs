//! Languages and their Snowball stemmers, which are those of tantivy.

use std::borrow::Cow;

use frostem::{Algorithm, Stemmer};

use super::tokens::{Tokens, split_word};
use super::{case, chinese};

/// The language of a document or a query. It selects the stemmer, and the rules for case and for
/// the ends of words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Language {
    name: &'static str,
    stemmer: Option<Algorithm>,
}

const LANGUAGES: &[Language] = &[
    Language::stemmed("arabic", Algorithm::Arabic),
    Language::stemmed("armenian", Algorithm::Armenian),
    Language::stemmed("basque", Algorithm::Basque),
    Language::stemmed("catalan", Algorithm::Catalan),
    Language::CHINESE,
    Language::stemmed("danish", Algorithm::Danish),
    Language::stemmed("dutch", Algorithm::Dutch),
    Language::ENGLISH,
    Language::stemmed("finnish", Algorithm::Finnish),
    Language::stemmed("french", Algorithm::French),
    Language::stemmed("german", Algorithm::German),
    Language::stemmed("greek", Algorithm::Greek),
    Language::stemmed("hindi", Algorithm::Hindi),
    Language::stemmed("hungarian", Algorithm::Hungarian),
    Language::stemmed("indonesian", Algorithm::Indonesian),
    Language::stemmed("irish", Algorithm::Irish),
    Language::stemmed("italian", Algorithm::Italian),
    Language::stemmed("lithuanian", Algorithm::Lithuanian),
    // Malay and Indonesian share their affixes.
    Language::stemmed("malay", Algorithm::Indonesian),
    Language::stemmed("nepali", Algorithm::Nepali),
    Language::stemmed("norwegian", Algorithm::Norwegian),
    Language::stemmed("portuguese", Algorithm::Portuguese),
    Language::stemmed("romanian", Algorithm::Romanian),
    Language::stemmed("russian", Algorithm::Russian),
    Language::stemmed("serbian", Algorithm::Serbian),
    Language::stemmed("spanish", Algorithm::Spanish),
    Language::stemmed("swedish", Algorithm::Swedish),
    Language { name: "tagalog", stemmer: None },
    Language::stemmed("tamil", Algorithm::Tamil),
    Language::stemmed("turkish", Algorithm::Turkish),
    Language::stemmed("yiddish", Algorithm::Yiddish),
];

impl Language {
    /// The default.
    pub const ENGLISH: Self = Self::stemmed("english", Algorithm::English);
    /// A dictionary separates the words, and nothing is stemmed.
    pub const CHINESE: Self = Self { name: "chinese", stemmer: None };

    const fn stemmed(name: &'static str, algorithm: Algorithm) -> Self {
        Self { name, stemmer: Some(algorithm) }
    }

    /// The language with this English name, in any case.
    pub fn named(name: &str) -> Option<Self> {
        LANGUAGES.iter().copied().find(|language| language.name.eq_ignore_ascii_case(name))
    }

    /// The English name, in lower case.
    pub fn name(self) -> &'static str {
        self.name
    }

    /// The text in the case in which words are compared, which is lower case with few exceptions.
    pub fn fold(self, text: &str) -> String {
        let mut folded = String::with_capacity(text.len());
        text.chars().for_each(|character| case::push_folded(&mut folded, character, self));
        folded
    }

    /// Whether `I` is the capital of `ı`, and not of `i`.
    pub fn has_dotless_i(self) -> bool {
        self.stemmer == Some(Algorithm::Turkish)
    }

    /// The folded words of a text, split and unescaped as those of a document are. Stop words stay.
    pub fn words(self, text: &str) -> Vec<String> {
        Tokens::new(text, self).into_words()
    }

    /// The folded words in one word of a query, in which ASCII characters separate nothing.
    pub fn split(self, word: &str) -> Vec<String> {
        split_word(word, self)
    }

    /// The shorter words by which a compound is found too.
    pub(crate) fn parts_of(self, word: &str) -> Vec<&str> {
        if self == Self::CHINESE { chinese::parts_of(word) } else { Vec::new() }
    }

    /// The stem of a word in lower case.
    pub fn stem(self, word: &str) -> Cow<'_, str> {
        let stem = self.stemmer.map(|algorithm| Stemmer::new(algorithm).stem(word));
        stem.filter(|stem| !stem.is_empty()).unwrap_or(Cow::Borrowed(word))
    }
}

impl Default for Language {
    fn default() -> Self {
        Self::ENGLISH
    }
}
