//! Marks the words of a query in a text, and cuts out the fragments around them.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::fmt;
use std::ops::Range;

use crate::analysis::{Language, Schema, Tokens};
use crate::error::{Error, Result};
use crate::key::{self, FieldId, Kind};
use crate::query::{Form, Options, Plan, Query, Term};
use crate::task::{Pacer, Task};

/// The work of splitting off a word, stemming it and looking it up.
const WORD: usize = 30;
/// The work of comparing a word with a pattern.
const COMPARISON: usize = 15;
/// The most bytes that tags may add to one text.
const TAG_BYTES_MAX: usize = 64 << 20;

/// What is put around a word that matches.
#[derive(Clone, Copy, Debug)]
pub struct Tags<'a> {
    /// Before the word.
    pub open: &'a str,
    /// After the word.
    pub close: &'a str,
}

impl Default for Tags<'_> {
    fn default() -> Self {
        Self { open: "<b>", close: "</b>" }
    }
}

/// The shape of a summary.
#[derive(Clone, Copy, Debug)]
pub struct Summary<'a> {
    /// The most fragments.
    pub fragments: usize,
    /// The most words of a fragment.
    pub words: usize,
    /// What follows each fragment.
    pub separator: &'a str,
}

impl Default for Summary<'_> {
    fn default() -> Self {
        Self { fragments: 3, words: 20, separator: "... " }
    }
}

/// Finds the words of a query in texts. It needs no index.
///
/// Every word that is not negated is marked wherever it occurs, also outside its phrase.
pub struct Highlighter {
    schema: Schema,
    language: Language,
    /// The term that each key belongs to.
    keys: HashMap<Vec<u8>, usize>,
    patterns: Vec<(usize, Term)>,
}

/// A word of the text.
struct Word {
    span: Range<usize>,
    /// The term that it matches.
    term: Option<usize>,
}

/// Matches that fit into one fragment.
struct Cluster {
    /// From the first word that matches to the last.
    words: Range<usize>,
    terms: Vec<usize>,
}

impl Highlighter {
    /// Prepares for the texts of the documents that a query found.
    pub fn new(schema: &Schema, query: &Query, options: &Options) -> Result<Self> {
        let terms = Plan::new(schema, query, options)?.terms.into_iter().enumerate();
        let mut keys = HashMap::new();
        let mut patterns = Vec::new();
        for (index, term) in terms.filter(|(_, term)| !term.negated) {
            match term.form {
                Form::Keys(own) => keys.extend(own.into_iter().map(|(key, _)| (key, index))),
                Form::Pattern(_) => patterns.push((index, term)),
            }
        }
        Ok(Self { schema: schema.clone(), language: options.language, keys, patterns })
    }

    /// The whole text, with tags around the words that match.
    pub fn highlight<'a>(
        &'a self,
        field: FieldId,
        text: &'a str,
        tags: Tags<'a>,
    ) -> Task<'a, Result<String>> {
        Task::new(async move {
            let words = self.words(field, text, |word| word.term.is_some()).await;
            check_tags(&words, tags)?;
            let mut output = String::with_capacity(text.len());
            write(&mut output, text, 0..text.len(), &words, Some(tags));
            Ok(output)
        })
    }

    /// The fragments with the most different matches, the best first, each with the separator.
    ///
    /// A text in which nothing matches gives its beginning, as long as all fragments together.
    pub fn summarize<'a>(
        &'a self,
        field: FieldId,
        text: &'a str,
        summary: Summary<'a>,
        tags: Option<Tags<'a>>,
    ) -> Task<'a, Result<String>> {
        Task::new(async move {
            let words = self.words(field, text, |_| true).await;
            let fragments = fragments(&words, text, summary);
            if fragments.is_empty() {
                let first_left_out = words.get(summary.fragments.saturating_mul(summary.words));
                let beginning = first_left_out.map(|word| text[..word.span.start].trim_end());
                return Ok(beginning.unwrap_or(text).to_owned());
            }
            if let Some(tags) = tags {
                check_tags(fragments.iter().flat_map(|(range, _)| &words[range.clone()]), tags)?;
            }
            let mut output = String::new();
            for (fragment, span) in fragments {
                write(&mut output, text, span, &words[fragment], tags);
                output.push_str(summary.separator);
            }
            Ok(output)
        })
    }

    async fn words(&self, field: FieldId, text: &str, is_kept: fn(&Word) -> bool) -> Vec<Word> {
        let mut pacer = Pacer::default();
        let mut words = Vec::new();
        let mut tokens = Tokens::new(text, self.language);
        while let Some((word, span)) = tokens.next_word() {
            words.extend(Some(Word { span, term: self.term(field, word) }).filter(is_kept));
            pacer.spend(WORD + COMPARISON * self.patterns.len()).await;
        }
        words
    }

    /// A compound is marked as a whole if a part of it matches.
    fn term(&self, field: FieldId, word: &str) -> Option<usize> {
        let parts = || self.language.parts_of(word).into_iter();
        self.own_term(field, word).or_else(|| parts().find_map(|part| self.own_term(field, part)))
    }

    fn own_term(&self, field: FieldId, word: &str) -> Option<usize> {
        if self.schema.stop_words().contains_folded(word) {
            return None;
        }
        let by_key = |kind, word: &str| self.keys.get(&key::new(kind, word, field)).copied();
        let fits = |term: &Term| {
            term.allows(field) && matches!(&term.form, Form::Pattern(it) if it.matches(word))
        };
        by_key(Kind::Word, word)
            .or_else(|| by_key(Kind::Stem, &self.language.stem(word)))
            .or_else(|| by_key(Kind::Sound, &self.schema.sound_in(field, word)?))
            .or_else(|| self.patterns.iter().find(|(_, term)| fits(term)).map(|&(index, _)| index))
    }
}

impl fmt::Debug for Highlighter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Highlighter").finish_non_exhaustive()
    }
}

/// The words and the bytes of the best fragments, the best first. They do not overlap.
fn fragments(
    words: &[Word],
    text: &str,
    summary: Summary<'_>,
) -> Vec<(Range<usize>, Range<usize>)> {
    let mut clusters = clusters(words, summary.words);
    clusters.sort_by_cached_key(Cluster::rank);
    clusters.truncate(summary.fragments);
    clusters.sort_by_key(|cluster| cluster.words.start);

    let mut fragments = Vec::new();
    let mut floor = 0;
    for (index, cluster) in clusters.iter().enumerate() {
        let ceiling = clusters.get(index + 1).map_or(words.len(), |next| next.words.start);
        let context = summary.words.saturating_sub(cluster.words.len()) / 2;
        let start = cluster.words.start.saturating_sub(context).max(floor);
        let end = (cluster.words.end + context).min(ceiling);
        let last = &words[end - 1];
        // As in RediSearch, context stops before a word that nothing follows.
        let drops_last = last.term.is_none() && last.span.end == text.len();
        let last_byte = if drops_last { last.span.start } else { last.span.end };
        fragments.push((cluster.rank(), (start..end, words[start].span.start..last_byte)));
        floor = end;
    }
    fragments.sort_by_key(|&(rank, _)| rank);
    fragments.into_iter().map(|(_, fragment)| fragment).collect()
}

fn clusters(words: &[Word], max_words: usize) -> Vec<Cluster> {
    let mut clusters: Vec<Cluster> = Vec::new();
    for (index, word) in words.iter().enumerate() {
        let Some(term) = word.term else { continue };
        match clusters.last_mut() {
            Some(cluster) if index - cluster.words.start < max_words => {
                cluster.words.end = index + 1;
                cluster.terms.push(term);
            }
            _ => clusters.push(Cluster { words: index..index + 1, terms: vec![term] }),
        }
    }
    clusters.iter_mut().for_each(|cluster| cluster.terms.sort_unstable());
    clusters
}

impl Cluster {
    /// The better is the lesser: first by different terms, then by all matches.
    fn rank(&self) -> Reverse<(usize, usize)> {
        Reverse((self.terms.chunk_by(usize::eq).count(), self.terms.len()))
    }
}

fn check_tags<'w>(words: impl IntoIterator<Item = &'w Word>, tags: Tags<'_>) -> Result<()> {
    let matches = words.into_iter().filter(|word| word.term.is_some()).count();
    let bytes = matches.saturating_mul(tags.open.len() + tags.close.len());
    if bytes > TAG_BYTES_MAX { Err(Error::TooManyTags) } else { Ok(()) }
}

/// Appends a span of the text, which contains all the `words` that match.
fn write(
    output: &mut String,
    text: &str,
    span: Range<usize>,
    words: &[Word],
    tags: Option<Tags<'_>>,
) {
    let tags = tags.unwrap_or(Tags { open: "", close: "" });
    let mut written = span.start;
    for word in words.iter().filter(|word| word.term.is_some()) {
        let before = &text[written..word.span.start];
        output.extend([before, tags.open, &text[word.span.clone()], tags.close]);
        written = word.span.end;
    }
    output.push_str(&text[written..span.end]);
}
