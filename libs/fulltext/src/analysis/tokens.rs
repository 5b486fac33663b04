//! Splits text into words in lower case.

use std::collections::VecDeque;
use std::iter::Peekable;
use std::ops::Range;
use std::str::CharIndices;

use super::chinese::{self, is_ideograph};
use super::{Language, case};

/// A word is cut once it has this length, in documents and in queries.
pub(crate) const MAX_WORD_BYTES: usize = 512;
/// So many ideographs in a row are separated at once.
const MAX_RUN_CHARACTERS: usize = 1024;

/// The words of a text in lower case, split and unescaped as those of a document are.
///
/// This is [`Language::words`] for English.
pub fn words(text: &str) -> Vec<String> {
    Language::ENGLISH.words(text)
}

/// The words in one word of a query, whose parser has dealt with ASCII separators and escapes.
pub(crate) fn split_word(word: &str, language: Language) -> Vec<String> {
    Tokens { unescaped: true, ..Tokens::new(word, language) }.into_words()
}

/// A word as it is indexed.
pub(crate) fn fold(word: &str, language: Language) -> String {
    let mut folded = String::with_capacity(word.len());
    word.chars().for_each(|character| push_folded(&mut folded, character, language));
    folded
}

/// A cursor over the words of a text.
pub(crate) struct Tokens<'a> {
    text: &'a str,
    characters: Peekable<CharIndices<'a>>,
    language: Language,
    /// The Chinese words that come before the remaining characters.
    separated: VecDeque<Range<usize>>,
    splits_ideographs: bool,
    unescaped: bool,
    word: String,
}

impl<'a> Tokens<'a> {
    pub(crate) fn new(text: &'a str, language: Language) -> Self {
        Self {
            text,
            characters: text.char_indices().peekable(),
            language,
            separated: VecDeque::new(),
            splits_ideographs: language == Language::CHINESE,
            unescaped: false,
            word: String::new(),
        }
    }

    /// The next word, and where it is in the text.
    pub(crate) fn next_word(&mut self) -> Option<(&str, Range<usize>)> {
        if !self.separated.is_empty() {
            return self.next_separated();
        }
        self.word.clear();
        let mut span = 0..0;
        while let Some(&(offset, character)) = self.characters.peek() {
            if self.splits_ideographs && is_ideograph(character) {
                if !self.word.is_empty() {
                    break;
                }
                self.separate_run(offset);
                return self.next_separated();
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
            push_folded(&mut self.word, letter, self.language);
        }
        (!self.word.is_empty()).then_some((self.word.as_str(), span))
    }

    /// Takes the ideographs that begin at this offset, and notes their words.
    fn separate_run(&mut self, mut start: usize) {
        let run = std::iter::from_fn(|| self.characters.next_if(|&(_, next)| is_ideograph(next)));
        let last = run.take(MAX_RUN_CHARACTERS).last();
        let end = last.map_or(start, |(offset, character)| offset + character.len_utf8());
        for word in chinese::words_of(&self.text[start..end]) {
            self.separated.push_back(start..start + word.len());
            start += word.len();
        }
    }

    fn next_separated(&mut self) -> Option<(&'a str, Range<usize>)> {
        let span = self.separated.pop_front()?;
        Some((&self.text[span.clone()], span))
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

    pub(super) fn into_words(mut self) -> Vec<String> {
        std::iter::from_fn(|| self.next_word().map(|(word, _)| word.to_owned())).collect()
    }
}

fn push_folded(word: &mut String, character: char, language: Language) {
    if word.len() < MAX_WORD_BYTES {
        case::push_folded(word, character, language);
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
