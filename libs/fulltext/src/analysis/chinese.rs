//! Separates Chinese words, by the dictionary and the word frequencies of jieba.

use std::sync::LazyLock;

use jieba_rs::Jieba;

/// Only a program that meets Chinese text pays for unpacking the dictionary.
static JIEBA: LazyLock<Jieba> = LazyLock::new(Jieba::new);

/// Guessed words depend on their neighbours, which differ between a document and a query.
const GUESSES_WORDS: bool = false;

/// The words of a run of ideographs. Together they are the whole run.
pub(super) fn words_of(run: &str) -> impl Iterator<Item = &str> {
    JIEBA.cut(run, GUESSES_WORDS).into_iter().map(|token| token.word)
}

/// The words of two or three ideographs within a longer word, each once.
pub(super) fn parts_of(word: &str) -> Vec<&str> {
    if !word.chars().nth(2).is_some_and(is_ideograph) {
        return Vec::new();
    }
    let tokens = JIEBA.cut_for_search(word, GUESSES_WORDS).into_iter();
    let mut parts: Vec<_> = tokens.map(|token| token.word).filter(|part| *part != word).collect();
    parts.sort_unstable();
    parts.dedup();
    parts
}

pub(super) fn is_ideograph(character: char) -> bool {
    matches!(
        character,
        '\u{3400}'..='\u{4dbf}'
            | '\u{4e00}'..='\u{9fff}'
            | '\u{f900}'..='\u{faff}'
            | '\u{20000}'..='\u{3ffff}'
    )
}
