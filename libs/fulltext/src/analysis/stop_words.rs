//! Words that are not indexed.

use std::collections::HashSet;

use super::Language;
use super::tokens::fold;

const DEFAULT: &str = "a an and are as at be but by for if in into is it no not of on or such \
                       that the their then there these they this to was will with";

/// Words that documents and queries are read without. The default is RediSearch's English list.
#[derive(Clone, Debug)]
pub struct StopWords {
    words: HashSet<String>,
    /// Most words are longer, and need not be hashed.
    longest: usize,
}

impl StopWords {
    /// These words, in any case. Words of a language with other rules for case must come folded.
    pub fn new(words: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let words: HashSet<String> =
            words.into_iter().map(|word| fold(word.as_ref(), Language::ENGLISH)).collect();
        let longest = words.iter().map(String::len).max().unwrap_or(0);
        Self { words, longest }
    }

    /// Whether this word, in any case, is one of them.
    pub fn contains(&self, word: &str) -> bool {
        self.contains_folded(&fold(word, Language::ENGLISH))
    }

    pub(crate) fn contains_folded(&self, word: &str) -> bool {
        word.len() <= self.longest && self.words.contains(word)
    }
}

impl Default for StopWords {
    fn default() -> Self {
        Self::new(DEFAULT.split(' '))
    }
}
