//! A query after analysis: a tree whose leaves are terms.

use std::sync::Arc;

use roaring::RoaringBitmap;

use super::{MAX_DEPTH, Options, Pattern, Query};
use crate::analysis::{Schema, split_word};
use crate::error::{Error, Result};
use crate::key::{self, FieldId, Kind};

/// The most terms of a query.
const MAX_TERMS: usize = 4096;

pub(crate) struct Plan {
    pub(crate) terms: Vec<Term>,
    /// None if the query has only stop words.
    pub(crate) root: Option<Node>,
}

pub(crate) enum Node {
    /// An index into the terms. Each is in the tree once.
    Term(usize),
    All,
    /// A whole query that is [`Query::All`].
    ScoredAll,
    Ids(Arc<RoaringBitmap>),
    /// Of at least two nodes.
    And(Vec<Node>, Option<Proximity>),
    Or(Vec<Node>),
    Not(Box<Node>),
    Optional(Box<Node>),
    Weight(f64, Box<Node>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Proximity {
    pub(crate) slop: u32,
    pub(crate) in_order: bool,
}

impl Proximity {
    pub(crate) const PHRASE: Self = Self { slop: 0, in_order: true };
}

/// Keys that are scored as one word.
pub(crate) struct Term {
    pub(crate) form: Form,
    /// In order.
    pub(crate) fields: Arc<[FieldId]>,
    pub(crate) negated: bool,
}

pub(crate) enum Form {
    /// Keys in order, each with its field.
    Keys(Vec<(Vec<u8>, FieldId)>),
    Pattern(Pattern),
}

impl Term {
    pub(crate) fn allows(&self, field: FieldId) -> bool {
        self.fields.binary_search(&field).is_ok()
    }
}

impl Plan {
    pub(crate) fn new(schema: &Schema, query: &Query, options: &Options) -> Result<Self> {
        let fields = (0..=FieldId::MAX).take(schema.fields().len()).collect();
        let mut planner = Planner { schema, options, terms: Vec::new() };
        let root = match query {
            Query::All => Some(Node::ScoredAll),
            _ => planner.node(query, &Scope { fields, negated: false }, 1)?,
        };
        Ok(Self { terms: planner.terms, root })
    }
}

/// What the clauses around a clause say about it.
#[derive(Clone)]
struct Scope {
    fields: Arc<[FieldId]>,
    negated: bool,
}

/// What another word must share with one of the query. Each allows what those before it allow.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Likeness {
    Exact,
    Stem,
    Sound,
}

struct Planner<'a> {
    schema: &'a Schema,
    options: &'a Options,
    terms: Vec<Term>,
}

impl Planner<'_> {
    fn node(&mut self, query: &Query, scope: &Scope, depth: usize) -> Result<Option<Node>> {
        if depth > MAX_DEPTH {
            return Err(Error::TooComplex);
        }
        let depth = depth + 1;
        Ok(match query {
            Query::Word(word) => {
                self.synonyms(std::slice::from_ref(word), Likeness::Sound, scope)?
            }
            Query::Synonyms(words) => self.synonyms(words, Likeness::Stem, scope)?,
            Query::Phrase(words) => {
                let words = words.iter().flat_map(|word| self.split(word)).collect();
                self.phrase(words, scope)?
            }
            Query::Prefix(text) => self.affix(text, false, true, scope)?,
            Query::Suffix(text) => self.affix(text, true, false, scope)?,
            Query::Infix(text) => self.affix(text, true, true, scope)?,
            Query::Wildcard(text) => {
                Some(self.pattern(Pattern::wildcard(text, self.options.language)?, scope)?)
            }
            Query::Fuzzy(word, edits) => {
                Some(self.pattern(Pattern::fuzzy(word, *edits, self.options.language)?, scope)?)
            }
            Query::Empty => {
                let keys = scope.fields.iter().map(|&field| keyed(Kind::Empty, "", field));
                Some(self.term(Form::Keys(keys.collect()), scope)?)
            }
            Query::All => Some(Node::All),
            Query::Ids(ids) => Some(Node::Ids(Arc::clone(ids))),
            Query::And(clauses) => all_of(self.nodes(clauses, scope, depth)?, None),
            Query::Near { clauses, slop, in_order } => {
                let proximity = Proximity { slop: slop.unwrap_or(u32::MAX), in_order: *in_order };
                let restricts = slop.is_some() || *in_order;
                all_of(self.nodes(clauses, scope, depth)?, restricts.then_some(proximity))
            }
            Query::Or(clauses) => any_of(self.nodes(clauses, scope, depth)?),
            Query::Not(clause) => {
                let scope = Scope { negated: true, ..scope.clone() };
                self.node(clause, &scope, depth)?.map(Box::new).map(Node::Not)
            }
            Query::Optional(clause) => {
                self.node(clause, scope, depth)?.map(Box::new).map(Node::Optional)
            }
            Query::Fields(named, clause) => {
                let fields = scope.fields.iter().copied().filter(|field| named.contains(field));
                self.node(clause, &Scope { fields: fields.collect(), ..*scope }, depth)?
            }
            Query::Weight(weight, clause) => {
                self.node(clause, scope, depth)?.map(|node| Node::Weight(*weight, Box::new(node)))
            }
        })
    }

    fn nodes(&mut self, clauses: &[Query], scope: &Scope, depth: usize) -> Result<Vec<Node>> {
        clauses.iter().filter_map(|clause| self.node(clause, scope, depth).transpose()).collect()
    }

    /// The words that a word of the query consists of, without stop words.
    fn split(&self, word: &str) -> Vec<String> {
        let mut words = split_word(word, self.options.language);
        if !self.options.keep_stop_words {
            words.retain(|word| !self.schema.stop_words().contains_folded(word));
        }
        words
    }

    fn synonyms(
        &mut self,
        synonyms: &[String],
        likeness: Likeness,
        scope: &Scope,
    ) -> Result<Option<Node>> {
        let mut single_words = Vec::new();
        let mut alternatives = Vec::new();
        for synonym in synonyms {
            let words = self.split(synonym);
            if words.len() == 1 {
                single_words.extend(words);
            } else {
                alternatives.extend(self.phrase(words, scope)?);
            }
        }
        if !single_words.is_empty() {
            let likeness = if self.options.verbatim { Likeness::Exact } else { likeness };
            alternatives.push(self.words(&single_words, likeness, scope)?);
        }
        Ok(any_of(alternatives))
    }

    fn phrase(&mut self, words: Vec<String>, scope: &Scope) -> Result<Option<Node>> {
        let nodes = words.into_iter().map(|word| self.words(&[word], Likeness::Exact, scope));
        Ok(all_of(nodes.collect::<Result<_>>()?, Some(Proximity::PHRASE)))
    }

    /// A text of several words, as Chinese is, becomes a phrase whose ends are patterns.
    fn affix(
        &mut self,
        text: &str,
        open_start: bool,
        open_end: bool,
        scope: &Scope,
    ) -> Result<Option<Node>> {
        let words = split_word(text, self.options.language);
        let count = words.len();
        let mut nodes = Vec::new();
        for (index, word) in words.into_iter().enumerate() {
            let pattern = match (open_start && index == 0, open_end && index + 1 == count) {
                (true, true) => Pattern::Infix(word),
                (true, false) => Pattern::Suffix(word),
                (false, true) => Pattern::Prefix(word),
                (false, false) => {
                    nodes.extend(self.phrase(self.split(&word), scope)?);
                    continue;
                }
            };
            nodes.push(self.pattern(pattern, scope)?);
        }
        Ok(all_of(nodes, Some(Proximity::PHRASE)))
    }

    fn words(&mut self, words: &[String], likeness: Likeness, scope: &Scope) -> Result<Node> {
        let mut keys = Vec::new();
        for word in words {
            let stem = (likeness != Likeness::Exact).then(|| self.options.language.stem(word));
            for &field in &*scope.fields {
                keys.push(keyed(Kind::Word, word, field));
                if likeness == Likeness::Sound
                    && let Some(sound) = self.schema.sound_in(field, word)
                {
                    keys.push(keyed(Kind::Sound, &sound, field));
                }
                if let Some(stem) = &stem
                    && self.schema.fields()[usize::from(field)].stemmed
                {
                    keys.push(keyed(Kind::Stem, stem, field));
                    // A word that is its own stem is indexed only as a word.
                    keys.push(keyed(Kind::Word, stem, field));
                }
            }
        }
        keys.sort_unstable();
        keys.dedup();
        self.term(Form::Keys(keys), scope)
    }

    fn pattern(&mut self, pattern: Pattern, scope: &Scope) -> Result<Node> {
        self.term(Form::Pattern(pattern), scope)
    }

    fn term(&mut self, form: Form, scope: &Scope) -> Result<Node> {
        if self.terms.len() == MAX_TERMS {
            return Err(Error::TooComplex);
        }
        self.terms.push(Term { form, fields: Arc::clone(&scope.fields), negated: scope.negated });
        Ok(Node::Term(self.terms.len() - 1))
    }
}

fn keyed(kind: Kind, word: &str, field: FieldId) -> (Vec<u8>, FieldId) {
    (key::new(kind, word, field), field)
}

fn all_of(mut nodes: Vec<Node>, proximity: Option<Proximity>) -> Option<Node> {
    if nodes.len() > 1 { Some(Node::And(nodes, proximity)) } else { nodes.pop() }
}

fn any_of(mut nodes: Vec<Node>) -> Option<Node> {
    if nodes.len() > 1 { Some(Node::Or(nodes)) } else { nodes.pop() }
}
