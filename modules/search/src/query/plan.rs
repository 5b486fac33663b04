//! [`Plan`]: a query whose names have been looked up in a schema.

use std::ops::{Bound, RangeInclusive};

use ferrokit_fulltext::{FieldId, Language, Options, Query as TextQuery, Scorer};
use ferrokit_module::Result;
use ferrokit_vectors as vectors;

use super::Query;
use super::scaling::Scaling;
use crate::catalog::Record;
use crate::columns::code_of;
use crate::geo::Circle;
use crate::index::push_folded;
use crate::refusals::{self, shown};
use crate::schema::{Field, FieldKind, VectorOptions, language_named};
use crate::settings::Limits;
use crate::syntax::{Node, Pattern, Range, Tag, Term, Tree, Tuning, VectorClause};
use crate::value::Name;

/// They are all looked up under one lock.
const LEAVES_MAX: usize = 2048;
const TAGS_MAX: usize = 1 << 16;
/// For the words that are separated from Chinese text.
const WORDS_MAX: usize = 4096;

pub(crate) struct Plan {
    pub(super) root: Clause,
    pub(super) leaves: Vec<Leaf>,
    pub(super) nearest: Option<VectorLeaf>,
    pub(super) options: Options,
    pub(super) scaling: Scaling,
    /// Whether the query has named its scorer.
    pub(super) has_scorer: bool,
    pub(super) limits: Limits,
}

pub(super) enum Clause {
    All,
    /// The number of a leaf.
    Leaf(usize),
    Text(TextQuery),
    And(Vec<Clause>, Tuning),
    Or(Vec<Clause>),
    Not(Box<Clause>),
    Optional(Box<Clause>),
    Weight(f64, Box<Clause>),
}

const NOTHING: Clause = Clause::Or(Vec::new());

/// A condition that is not about text. A `usize` is the number of its field.
pub(super) enum Leaf {
    /// With exact tags, and with patterns in the syntax of KEYS.
    Tags(usize, Vec<Vec<u8>>, Vec<Vec<u8>>),
    Range(usize, RangeInclusive<u64>),
    Within(usize, Circle),
    Missing(usize),
    Keys(Vec<Vec<u8>>),
    Near(VectorLeaf),
}

pub(super) struct VectorLeaf {
    pub(super) field: usize,
    pub(super) query: vectors::Query,
    pub(super) distance_as: Option<Name>,
}

impl Plan {
    pub(crate) fn new(record: &Record, query: &Query, tree: &Tree, limits: Limits) -> Result<Self> {
        let (scorer, scaling) = Scaling::of(query, &limits)?;
        let options = text_options(record, query, scorer, &limits)?;
        let mut planner =
            Planner { record, query, options, limits, leaves: Vec::new(), tags: 0, words: 0 };
        let fields = query.in_fields.as_deref().map(|names| planner.text_fields(names, true));
        let tuning =
            Tuning { slop: query.slop, in_order: Some(query.is_in_order), ..Tuning::default() };
        let scope = Scope { fields: fields.transpose()?, tuning };
        let mut root = planner.clause(&tree.filter, &scope)?.unwrap_or(NOTHING);
        if let Some(keys) = &query.in_keys {
            planner.count_tags(keys.len())?;
            let keys = planner.leaf(Leaf::Keys(keys.clone()))?;
            root = Clause::And(vec![root, keys], Tuning::default());
        }
        let nearest = tree.nearest.as_ref().map(|nearest| {
            let radius = nearest.radius.map(|radius| radius as f32);
            let query = |vector| vectors::Query {
                radius,
                ..vectors::Query::nearest(vector, nearest.count)
            };
            planner.vector_leaf(&nearest.clause, Some(&nearest.distance_name()), query)
        });
        let nearest = nearest.transpose()?;
        let has_scorer = query.scorer.is_some();
        Ok(Self { root, leaves: planner.leaves, nearest, options, scaling, has_scorer, limits })
    }

    /// The properties that get distances. That of KNN is the last.
    pub(crate) fn distance_names(&self) -> impl Iterator<Item = &Name> {
        let ranges = self.leaves.iter().filter_map(|leaf| match leaf {
            Leaf::Near(leaf) => Some(leaf),
            _ => None,
        });
        ranges.chain(&self.nearest).filter_map(|leaf| leaf.distance_as.as_ref())
    }
}

fn text_options(
    record: &Record,
    query: &Query,
    scorer: Scorer,
    limits: &Limits,
) -> Result<Options> {
    Ok(Options {
        language: query.language.as_deref().map_or(Ok(record.schema.language), language_named)?,
        verbatim: query.is_verbatim,
        keep_stop_words: query.keeps_stop_words,
        scorer,
        max_expansions: limits.expansions_max,
    })
}

/// What a clause inherits.
#[derive(Clone)]
struct Scope {
    fields: Option<Vec<FieldId>>,
    tuning: Tuning,
}

impl Scope {
    fn allows(&self, id: FieldId) -> bool {
        self.fields.as_ref().is_none_or(|ids| ids.contains(&id))
    }
}

struct Planner<'p> {
    record: &'p Record,
    query: &'p Query,
    options: Options,
    limits: Limits,
    leaves: Vec<Leaf>,
    tags: usize,
    words: usize,
}

impl<'p> Planner<'p> {
    /// `None` for a clause of stop words, which counts as not written.
    fn clause(&mut self, node: &Node, scope: &Scope) -> Result<Option<Clause>> {
        Ok(match node {
            Node::All => Some(Clause::All),
            Node::Term(Term::Word(text)) if self.options.language == Language::CHINESE => {
                self.unspaced_words(text, scope)?
            }
            Node::Term(term) => self.term(term, scope)?,
            Node::And(nodes) => self.clauses(nodes, scope)?.map(|it| Clause::And(it, scope.tuning)),
            Node::Or(nodes) => self.clauses(nodes, scope)?.map(Clause::Or),
            Node::Not(node) => self.clause(node, scope)?.map(|it| Clause::Not(it.into())),
            Node::Optional(node) => self.clause(node, scope)?.map(|it| Clause::Optional(it.into())),
            Node::InFields(names, node) => {
                let mut fields = self.text_fields(names, self.query.dialect == 1)?;
                fields.retain(|id| scope.allows(*id));
                self.clause(node, &Scope { fields: Some(fields), tuning: scope.tuning })?
            }
            Node::Tuned(own, node) => {
                let slop = own.slop.or(scope.tuning.slop);
                let in_order = own.in_order.or(scope.tuning.in_order);
                let phonetic = own.phonetic.or(scope.tuning.phonetic);
                let tuning = Tuning { slop, in_order, phonetic, ..*own };
                let clause = self.clause(node, &Scope { tuning, ..scope.clone() })?;
                clause.map(|it| Clause::Weight(own.weight.unwrap_or(1.0), it.into()))
            }
            Node::Tags(name, tags) => {
                Some(self.condition(name, "TAG", |it, at| it.tags(at, tags))?)
            }
            Node::Range(name, range) => {
                Some(self.condition(name, "NUMERIC", |_, at| Ok(Leaf::Range(at, codes_of(range))))?)
            }
            Node::Within(name, circle) => {
                Some(self.condition(name, "GEO", |_, at| Ok(Leaf::Within(at, *circle)))?)
            }
            Node::Missing(name) => Some(self.missing(name)?),
            Node::Near(clause, radius) => {
                let query = |vector| vectors::Query::within(vector, *radius as f32);
                let leaf = self.vector_leaf(clause, clause.distance_as.as_deref(), query)?;
                Some(self.leaf(Leaf::Near(leaf))?)
            }
        })
    }

    fn clauses(&mut self, nodes: &[Node], scope: &Scope) -> Result<Option<Vec<Clause>>> {
        let clauses = nodes.iter().filter_map(|node| self.clause(node, scope).transpose());
        Ok(Some(clauses.collect::<Result<Vec<_>>>()?).filter(|clauses| !clauses.is_empty()))
    }

    fn leaf(&mut self, leaf: Leaf) -> Result<Clause> {
        if self.leaves.len() == LEAVES_MAX {
            return Err(refusals::too_many_conditions(LEAVES_MAX));
        }
        self.leaves.push(leaf);
        Ok(Clause::Leaf(self.leaves.len() - 1))
    }

    fn field(&self, name: &str, kind: Option<&str>) -> Result<(usize, &'p Field)> {
        let found = self.record.schema.field(name);
        let (number, field) = found.ok_or_else(|| refusals::unknown_field(shown(name)))?;
        match kind.filter(|kind| *kind != field.kind.name()) {
            Some(kind) => Err(refusals::wrong_field_kind(kind, shown(name))),
            None => Ok((number, field)),
        }
    }

    /// Dialect 1 finds nothing in a wrong field.
    fn condition(
        &mut self,
        name: &str,
        kind: &str,
        leaf: impl FnOnce(&mut Self, usize) -> Result<Leaf>,
    ) -> Result<Clause> {
        match self.field(name, Some(kind)) {
            Ok((number, field)) if field.is_indexed => {
                leaf(self, number).and_then(|it| self.leaf(it))
            }
            Err(refusal) if self.query.dialect > 1 => Err(refusal),
            _ => Ok(NOTHING),
        }
    }

    fn text_fields(&self, names: &[String], is_lenient: bool) -> Result<Vec<FieldId>> {
        let mut ids = Vec::new();
        for name in names {
            match self.field(name, Some("TEXT")) {
                Ok((number, _)) => ids.extend(self.record.schema.text_ids[number]),
                Err(_) if is_lenient => {}
                Err(refusal) => return Err(refusal),
            }
        }
        ids.sort_unstable();
        ids.dedup();
        Ok(ids)
    }

    fn term(&self, term: &Term, scope: &Scope) -> Result<Option<Clause>> {
        let schema = &self.record.schema;
        let query = match term {
            Term::Word(word) => self.word(word, scope)?,
            Term::Phrase(text) if text.is_empty() => self.empty_text(scope)?,
            Term::Phrase(text) => TextQuery::Phrase(self.options.language.words(text)),
            Term::Fuzzy(word, distance) => TextQuery::Fuzzy(word.clone(), *distance),
            Term::Pattern(pattern) if self.is_too_short(pattern) => return Ok(Some(NOTHING)),
            Term::Pattern(Pattern::Prefix(part)) => TextQuery::Prefix(part.clone()),
            Term::Pattern(Pattern::Suffix(part)) => TextQuery::Suffix(part.clone()),
            Term::Pattern(Pattern::Infix(part)) => TextQuery::Infix(part.clone()),
            Term::Pattern(Pattern::Wildcard(pattern)) => TextQuery::Wildcard(pattern.clone()),
        };
        if schema.text.ignores(&query, &self.options) {
            return Ok(None);
        }
        Ok(Some(match &scope.fields {
            _ if !schema.has_text_index() => NOTHING,
            Some(fields) => Clause::Text(TextQuery::Fields(fields.clone(), query.into())),
            None => Clause::Text(query),
        }))
    }

    fn word(&self, word: &str, scope: &Scope) -> Result<TextQuery> {
        let schema = &self.record.schema;
        let mut ids = schema.text_ids.iter().flatten().copied();
        let has_sounds = ids.any(|id| schema.text.is_phonetic(id) && scope.allows(id));
        if scope.tuning.phonetic == Some(true) && !has_sounds {
            return Err(refusals::NOT_PHONETIC);
        }
        let by_sound = has_sounds && scope.tuning.phonetic != Some(false);
        let own = TextQuery::Word(word.to_owned());
        // Synonyms match by their stems, but not by their sounds.
        Ok(match self.record.synonyms_of(word).filter(|_| !self.query.is_verbatim) {
            Some(synonyms) if by_sound => TextQuery::Or(vec![own, TextQuery::Synonyms(synonyms)]),
            Some(synonyms) => TextQuery::Synonyms(synonyms),
            None if has_sounds && !by_sound => TextQuery::Synonyms(vec![word.to_owned()]),
            None => own,
        })
    }

    /// Chinese has no spaces, so one word of the syntax may be several words that must all match.
    fn unspaced_words(&mut self, text: &str, scope: &Scope) -> Result<Option<Clause>> {
        if self.record.synonyms_of(text).is_some() {
            return self.term(&Term::Word(text.to_owned()), scope);
        }
        let words = self.options.language.split(text);
        self.words += words.len();
        if self.words > WORDS_MAX {
            return Err(refusals::COMPLEX_TEXT_QUERY);
        }
        let terms = words.into_iter().map(|word| self.term(&Term::Word(word), scope));
        let clauses: Vec<_> = terms.filter_map(Result::transpose).collect::<Result<_>>()?;
        Ok((!clauses.is_empty()).then_some(Clause::And(clauses, scope.tuning)))
    }

    fn empty_text(&self, scope: &Scope) -> Result<TextQuery> {
        let schema = &self.record.schema;
        let mut fields = schema.fields().iter().zip(&schema.text_ids);
        match fields.any(|(field, id)| field.indexes_empty && id.is_some_and(|id| scope.allows(id)))
        {
            true => Ok(TextQuery::Empty),
            false => Err(refusals::EMPTY_NOT_INDEXED),
        }
    }

    fn is_too_short(&self, pattern: &Pattern) -> bool {
        let (Pattern::Prefix(part) | Pattern::Suffix(part) | Pattern::Infix(part)) = pattern else {
            return false;
        };
        part.len() < self.limits.prefix_len_min
    }

    fn count_tags(&mut self, count: usize) -> Result<()> {
        self.tags += count;
        match self.tags <= TAGS_MAX {
            true => Ok(()),
            false => Err(refusals::too_many_tags(TAGS_MAX)),
        }
    }

    fn tags(&mut self, number: usize, tags: &[Tag]) -> Result<Leaf> {
        self.count_tags(tags.len())?;
        let field = &self.record.schema.fields()[number];
        let normalized = |tag: &[u8]| {
            let mut normalized = Vec::new();
            match field.kind {
                FieldKind::Tag { is_case_sensitive: true, .. } => normalized.extend_from_slice(tag),
                _ => push_folded(&mut normalized, tag, self.record.schema.language),
            }
            normalized
        };
        let mut exact = Vec::new();
        let mut patterns = Vec::new();
        for tag in tags {
            match tag {
                Tag::Exact(tag) if tag.is_empty() && !field.indexes_empty => {
                    return Err(refusals::EMPTY_NOT_INDEXED);
                }
                Tag::Exact(tag) => exact.push(normalized(tag)),
                Tag::Pattern(pattern) if self.is_too_short(pattern) => {}
                Tag::Pattern(pattern) => patterns.push(normalized(glob_of(pattern).as_bytes())),
            }
        }
        Ok(Leaf::Tags(number, exact, patterns))
    }

    fn missing(&mut self, name: &str) -> Result<Clause> {
        match self.field(name, None)? {
            (number, field) if field.indexes_missing => self.leaf(Leaf::Missing(number)),
            _ => Err(refusals::missing_not_indexed(shown(name))),
        }
    }

    fn vector_leaf(
        &self,
        clause: &VectorClause,
        distance_as: Option<&str>,
        query_of: impl FnOnce(vectors::Vector) -> vectors::Query,
    ) -> Result<VectorLeaf> {
        let (field, Field { kind: FieldKind::Vector(options), .. }) =
            self.field(&clause.field, None)?
        else {
            return Err(refusals::not_a_vector_field(shown(&clause.field)));
        };
        if let Some(name) = distance_as.filter(|name| self.record.schema.field(name).is_some()) {
            return Err(refusals::property_exists(shown(name)));
        }
        let query = vectors::Query {
            width: clause.ef_runtime.unwrap_or(options.ef_runtime).clamp(1, u32::MAX as usize),
            epsilon: clause.epsilon.unwrap_or(options.epsilon) as f32,
            exact: clause.is_exhaustive,
            ..query_of(query_vector(clause, options)?)
        };
        Ok(VectorLeaf { field, query, distance_as: distance_as.map(|name| name.as_bytes().into()) })
    }
}

/// The vector of KNN, of VECTOR_RANGE and of the VSIM of FT.HYBRID, in the form of its field.
fn query_vector(clause: &VectorClause, options: &VectorOptions) -> Result<vectors::Vector> {
    let expected = options.dimensions * options.element.size();
    let given = clause.vector.len();
    if given != expected {
        return Err(refusals::wrong_vector_size(given, expected));
    }
    options.codec()?.encode_bytes(&clause.vector).map_err(refusals::invalid_vector)
}

fn codes_of((low, high): &Range) -> RangeInclusive<u64> {
    let code = |bound: Bound<f64>, inward: i64, unbounded: u64| match bound {
        Bound::Included(number) => code_of(number),
        Bound::Excluded(number) => code_of(number).saturating_add_signed(inward),
        Bound::Unbounded => unbounded,
    };
    code(*low, 1, 0)..=code(*high, -1, u64::MAX)
}

fn glob_of(pattern: &Pattern) -> String {
    let literal = |part: &str| part.chars().flat_map(|it| ['\\', it]).collect::<String>();
    match pattern {
        Pattern::Prefix(part) => format!("{}*", literal(part)),
        Pattern::Suffix(part) => format!("*{}", literal(part)),
        Pattern::Infix(part) => format!("*{}*", literal(part)),
        // Unlike a glob, it has no classes.
        Pattern::Wildcard(pattern) => pattern.replace("\\[", "[").replace('[', "\\["),
    }
}
