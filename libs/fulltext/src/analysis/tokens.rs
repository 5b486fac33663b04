//! Splits text into words in lower case.

use std::iter::Peekable;
use std::ops::Range;
use std::str::CharIndices;

use super::Language;

/// A word is cut once it has this length, in documents and in queries.
pub(crate) const MAX_WORD_BYTES: usize = 512;

/// The words of a text in lower case, split and unescaped as those of a document are.
///
/// Stop words stay, and Chinese is not split: a [`Query`](crate::Query) sees to both.
pub fn words(text: &str) -> Vec<String> {
    Tokens::new(text, Language::ENGLISH).into_words()
}

/// The words in one word of a query, whose parser has dealt with ASCII separators and escapes.
pub(crate) fn split_word(word: &str, language: Language) -> Vec<String> {
    Tokens { unescaped: true, ..Tokens::new(word, language) }.into_words()
}

/// A word as it is indexed.
pub(crate) fn fold(word: &str) -> String {
    let mut folded = String::with_capacity(word.len());
    word.chars().for_each(|character| push_folded(&mut folded, character));
    folded
}

/// A cursor over the words of a text.
pub(crate) struct Tokens<'a> {
    characters: Peekable<CharIndices<'a>>,
    splits_ideographs: bool,
    unescaped: bool,
    word: String,
}

impl<'a> Tokens<'a> {
    pub(crate) fn new(text: &'a str, language: Language) -> Self {
        Self {
            characters: text.char_indices().peekable(),
            splits_ideographs: language == Language::CHINESE,
            unescaped: false,
            word: String::new(),
        }
    }

    /// The next word, and where it is in the text.
    pub(crate) fn next_word(&mut self) -> Option<(&str, Range<usize>)> {
        self.word.clear();
        let mut span = 0..0;
        while let Some(&(offset, character)) = self.characters.peek() {
            let stands_alone = self.splits_ideographs && is_ideograph(character);
            if stands_alone && !self.word.is_empty() {
                break;
            }
            self.characters.next();
            let Some((last_offset, letter)) = self.letter(offset, character) else {
                if self.word.is_empty() {
                    continue;
                }
                break;
            };
            if self.word.is_empty() {
                span.start = offset;
            }
            span.end = last_offset + letter.len_utf8();
            push_folded(&mut self.word, letter);
            if stands_alone {
                break;
            }
        }
        (!self.word.is_empty()).then_some((self.word.as_str(), span))
    }

    /// What a character adds to a word, which is nothing for a separator.
    fn letter(&mut self, offset: usize, character: char) -> Option<(usize, char)> {
        if self.unescaped && is_escapable(character) {
            return Some((offset, character));
        }
        if character == '\\' {
            return self.characters.next_if(|&(_, next)| is_escapable(next));
        }
        (!is_separator(character)).then_some((offset, character))
    }

    fn into_words(mut self) -> Vec<String> {
        std::iter::from_fn(|| self.next_word().map(|(word, _)| word.to_owned())).collect()
    }
}

fn push_folded(word: &mut String, character: char) {
    if word.len() >= MAX_WORD_BYTES {
        return;
    }
    match character {
        '\0'..='\x7f' => word.push(character.to_ascii_lowercase()),
        // Both small sigmas have the same capital.
        'ς' => word.push('σ'),
        _ => word.extend(character.to_lowercase()),
    }
}

fn is_escapable(character: char) -> bool {
    matches!(character, ' '..='~' | '\t')
}

fn is_separator(character: char) -> bool {
    if character.is_ascii() {
        return !character.is_ascii_alphanumeric() && character != '_';
    }
    let is_punctuation = matches!(
        character,
        '¡' | '«' | '»' | '¿' | '،' | '؟' | '।'
            // Dashes and quotation marks.
            | '\u{2010}'..='\u{2027}'
            | '\u{2039}'..='\u{203a}'
            // The stops and brackets of East Asian scripts.
            | '\u{3001}'..='\u{3003}'
            | '\u{3008}'..='\u{3011}'
            | '\u{3014}'..='\u{301f}'
            | '\u{ff01}'..='\u{ff0f}'
            | '\u{ff1a}'..='\u{ff20}'
    );
    is_punctuation || character.is_whitespace() || character.is_control()
}

fn is_ideograph(character: char) -> bool {
    matches!(
        character,
        '\u{3400}'..='\u{4dbf}'
            | '\u{4e00}'..='\u{9fff}'
            | '\u{f900}'..='\u{faff}'
            | '\u{20000}'..='\u{3ffff}'
    )
}
