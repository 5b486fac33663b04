//! [`Corpus`]: texts whose words follow Zipf's law, and queries with the texts that they match.

use std::collections::HashMap;
use std::ops::Range;

use rand::Rng;
use rand::rngs::SmallRng;

pub(super) const VOCABULARY: usize = 50_000;
/// No query has one of the most frequent words.
pub(super) const STOP_WORDS: usize = 10;
const WORDS_OF_TEXT: Range<usize> = 20..101;
const CONSONANTS: &[u8] = b"bdfgklmnprstvz";
const VOWELS: &[u8] = b"aiou";

/// A word is its rank, from 0.
pub(super) struct Corpus {
    texts: Vec<Vec<usize>>,
    /// For each rank, the frequency of all words before it.
    cumulative: Vec<f64>,
    rng: SmallRng,
}

pub(super) struct Query {
    pub(super) text: String,
    /// The numbers of the texts that match, in ascending order.
    pub(super) matches: Vec<usize>,
}

impl Corpus {
    pub(super) fn new(count: usize, rng: SmallRng) -> Self {
        let mut cumulative = vec![0.0];
        for rank in 0..VOCABULARY {
            cumulative.push(cumulative[rank] + 1.0 / (rank + 1) as f64);
        }
        let mut corpus = Self { texts: Vec::new(), cumulative, rng };
        for _ in 0..count {
            let length = corpus.rng.random_range(WORDS_OF_TEXT);
            let text = (0..length).map(|_| corpus.draw(0..VOCABULARY)).collect();
            corpus.texts.push(text);
        }
        corpus
    }

    pub(super) fn texts(&self) -> Vec<String> {
        self.texts.iter().map(|words| spell(words)).collect()
    }

    /// Single words, each as often as it occurs.
    pub(super) fn terms(&mut self, ranks: Range<usize>, count: usize) -> Vec<Query> {
        let terms: Vec<usize> = (0..count).map(|_| self.draw(ranks.clone())).collect();
        self.solve(&terms, 1)
    }

    /// Pairs of words that follow each other in a text.
    pub(super) fn phrases(&mut self, count: usize) -> Vec<Query> {
        let mut pairs = Vec::new();
        while pairs.len() < 2 * count {
            let text = &self.texts[self.rng.random_range(0..self.texts.len())];
            let pair = &text[self.rng.random_range(0..text.len() - 1)..][..2];
            if pair.iter().all(|word| *word >= STOP_WORDS) {
                pairs.extend_from_slice(pair);
            }
        }
        self.solve(&pairs, 2)
    }

    fn draw(&mut self, ranks: Range<usize>) -> usize {
        let point = self.rng.random_range(self.cumulative[ranks.start]..self.cumulative[ranks.end]);
        self.cumulative.partition_point(|sum| *sum <= point) - 1
    }

    /// Makes a query of each `length` words, and finds their matches in one pass over the texts.
    fn solve(&self, words: &[usize], length: usize) -> Vec<Query> {
        let mut matches: HashMap<&[usize], Vec<usize>> =
            words.chunks(length).map(|query| (query, Vec::new())).collect();
        for (number, text) in self.texts.iter().enumerate() {
            for window in text.windows(length) {
                if let Some(found) = matches.get_mut(window)
                    && found.last() != Some(&number)
                {
                    found.push(number);
                }
            }
        }
        let quote = if length > 1 { "\"" } else { "" };
        let query = |words| Query {
            text: format!("{quote}{}{quote}", spell(words)),
            matches: matches[words].clone(),
        };
        words.chunks(length).map(query).collect()
    }
}

/// Each word has three syllables.
fn spell(words: &[usize]) -> String {
    let mut text = String::new();
    for rank in words {
        // The prime scatters the ranks over the alphabet, and gives no two the same spelling.
        let mut digits = rank * 104_729;
        for letters in [CONSONANTS, VOWELS, CONSONANTS, VOWELS, CONSONANTS, VOWELS] {
            text.push(letters[digits % letters.len()].into());
            digits /= letters.len();
        }
        text.push(' ');
    }
    text.pop();
    text
}
