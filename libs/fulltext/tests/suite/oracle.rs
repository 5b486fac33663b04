//! Answers queries by reading every word of every document.

use std::collections::{BTreeMap, BTreeSet};

use ferrokit_fulltext::{Field, FieldId, Hit, Options, Query};

pub(crate) const FIELDS: [Field; 3] = [
    Field { weight: 2.5, stemmed: true },
    Field { weight: 1.0, stemmed: true },
    Field { weight: 0.5, stemmed: false },
];

/// Words with their English stems.
pub(crate) const VOCABULARY: &[(&str, &str)] = &[
    ("cat", "cat"),
    ("run", "run"),
    ("the", "the"),
    ("cats", "cat"),
    ("dog", "dog"),
    ("running", "run"),
    ("runs", "run"),
    ("cart", "cart"),
    ("act", "act"),
    ("dogs", "dog"),
    ("scatter", "scatter"),
    ("café", "café"),
    ("caf", "caf"),
    ("日本語", "日本語"),
    ("日本", "日本"),
    ("x", "x"),
];

#[derive(Clone, Default)]
pub(crate) struct Text {
    /// The field, the position and the word.
    words: Vec<(FieldId, u32, &'static str)>,
    empty_fields: Vec<FieldId>,
    score: f32,
}

impl Text {
    /// `values` are in the order of their fields.
    pub(crate) fn new(values: &[(FieldId, Vec<&'static str>)], score: f32) -> Self {
        let mut text = Self { score, ..Self::default() };
        let mut position = 0;
        let mut previous = None;
        for (field, words) in values {
            position += if previous.replace(field) == Some(field) { 100 } else { 1 };
            if words.is_empty() {
                text.empty_fields.push(*field);
            }
            for word in words.iter().filter(|word| **word != "the") {
                text.words.push((*field, position, word));
                position += 1;
            }
        }
        text
    }
}

pub(crate) type Texts = BTreeMap<u32, Text>;

/// The score and the matched positions of each document that matches.
type Matches = BTreeMap<u32, (f64, Vec<u32>)>;

pub(crate) struct Oracle<'a> {
    pub(crate) texts: &'a Texts,
    pub(crate) options: Options,
}

impl Oracle<'_> {
    /// The matches with their BM25 scores, by id.
    pub(crate) fn search(&self, query: &Query) -> Vec<Hit> {
        let matches = match query {
            Query::All => self.all_as_a_word(),
            _ => self.clause(query, &[0, 1, 2]).unwrap_or_default(),
        };
        let hit = |(id, (sum, _))| Hit { id, score: sum * f64::from(self.texts[&id].score) };
        matches.into_iter().map(hit).collect()
    }

    /// None for a clause of stop words.
    fn clause(&self, query: &Query, fields: &[FieldId]) -> Option<Matches> {
        let all = |clauses: &[Query]| -> Vec<Matches> {
            clauses.iter().filter_map(|clause| self.clause(clause, fields)).collect()
        };
        match query {
            Query::Word(word) => self.words(std::slice::from_ref(word), fields, true),
            Query::Synonyms(words) => self.words(words, fields, true),
            Query::Phrase(words) => {
                let words = words.chunks(1).filter_map(|word| self.words(word, fields, false));
                intersect(words.collect(), |places| is_near(places, &mut Vec::new(), 0, true))
            }
            Query::Prefix(text) => Some(self.pattern(fields, |word| word.starts_with(text))),
            Query::Suffix(text) => Some(self.pattern(fields, |word| word.ends_with(text))),
            Query::Infix(text) => Some(self.pattern(fields, |word| word.contains(text))),
            Query::Wildcard(text) => {
                Some(self.pattern(fields, |word| fits(&characters(text), &characters(word))))
            }
            Query::Fuzzy(text, edits) => {
                Some(self.pattern(fields, |word| {
                    is_within(&characters(text), &characters(word), *edits)
                }))
            }
            Query::Empty => Some(self.term(|text| {
                let empty = text.empty_fields.iter().filter(|field| fields.contains(field));
                empty.map(|&field| (field, 0)).collect()
            })),
            Query::All => Some(self.unscored(|_| true)),
            Query::Ids(ids) => Some(self.unscored(|id| ids.contains(id))),
            Query::And(clauses) => intersect(all(clauses), |_| true),
            Query::Near { clauses, slop, in_order } => intersect(all(clauses), |places| {
                is_near(places, &mut Vec::new(), slop.unwrap_or(u32::MAX), *in_order)
            }),
            Query::Or(clauses) => all(clauses).into_iter().reduce(unite),
            Query::Not(clause) => {
                let excluded = self.clause(clause, fields)?;
                Some(self.unscored(|id| !excluded.contains_key(&id)))
            }
            Query::Optional(clause) => {
                Some(unite(self.clause(clause, fields)?, self.unscored(|_| true)))
            }
            Query::Fields(named, clause) => {
                let both: Vec<_> = named.iter().copied().filter(|it| fields.contains(it)).collect();
                self.clause(clause, &both)
            }
            Query::Weight(weight, clause) => {
                let mut matches = self.clause(clause, fields)?;
                matches.values_mut().for_each(|(score, _)| *score *= weight);
                Some(matches)
            }
        }
    }

    fn unscored(&self, wanted: impl Fn(u32) -> bool) -> Matches {
        self.texts.keys().filter(|&&id| wanted(id)).map(|&id| (id, (0.0, Vec::new()))).collect()
    }

    fn words(&self, words: &[String], fields: &[FieldId], by_stem: bool) -> Option<Matches> {
        let words: Vec<_> = words.iter().filter(|word| *word != "the").collect();
        let by_stem = by_stem && !self.options.verbatim;
        let times = |field: FieldId, found: &str| {
            let exact = words.iter().any(|word| *word == found);
            let related = by_stem
                && FIELDS[usize::from(field)].stemmed
                && words.iter().any(|word| stem(word) == stem(found));
            // An inflected word that the query has as it stands counts twice.
            if exact && related && stem(found) != found { 2 } else { usize::from(exact || related) }
        };
        (!words.is_empty()).then(|| self.counted(fields, times))
    }

    fn pattern(&self, fields: &[FieldId], fits: impl Fn(&str) -> bool) -> Matches {
        let words = self.texts.values().flat_map(|text| &text.words);
        let present: BTreeSet<_> =
            words.filter(|(field, ..)| fields.contains(field)).map(|&(.., word)| word).collect();
        let fitting = present.into_iter().filter(|word| fits(word));
        let chosen: Vec<_> = fitting.take(self.options.max_expansions).collect();
        self.counted(fields, |_, word| usize::from(chosen.contains(&word)))
    }

    fn counted(&self, fields: &[FieldId], times: impl Fn(FieldId, &str) -> usize) -> Matches {
        self.term(|text| {
            let words = text.words.iter().filter(|(field, ..)| fields.contains(field));
            words.flat_map(|&(field, at, word)| vec![(field, at); times(field, word)]).collect()
        })
    }

    fn term(&self, occurrences: impl Fn(&Text) -> Vec<(FieldId, u32)>) -> Matches {
        let mut having: Vec<_> = self.texts.iter().map(|it| (it, occurrences(it.1))).collect();
        having.retain(|(_, found)| !found.is_empty());
        let documents = self.texts.len() as f64;
        let count = having.len() as f64;
        let rarity = (1.0 + (documents - count + 0.5) / (count + 0.5)).ln();
        let average = self.average_length();
        let mut matches = Matches::new();
        for ((&id, text), found) in having {
            let weights = found.iter().map(|&(field, _)| FIELDS[usize::from(field)].weight);
            let frequency = f64::from(weights.sum::<f32>());
            let score = rarity * saturate(frequency, text, average);
            matches.insert(id, (score, found.iter().map(|&(_, at)| at).collect()));
        }
        matches
    }

    fn all_as_a_word(&self) -> Matches {
        let average = self.average_length();
        let scored = |(&id, text)| (id, (saturate(1.0, text, average), Vec::new()));
        self.texts.iter().map(scored).collect()
    }

    fn average_length(&self) -> f64 {
        let words: usize = self.texts.values().map(|text| text.words.len()).sum();
        words.max(1) as f64 / self.texts.len() as f64
    }
}

fn saturate(frequency: f64, text: &Text, average_length: f64) -> f64 {
    let damping = 1.2 * (0.25 + 0.75 * text.words.len() as f64 / average_length);
    frequency * 2.2 / (frequency + damping)
}

fn stem(word: &str) -> &'static str {
    VOCABULARY.iter().find(|(known, _)| *known == word).unwrap().1
}

fn unite(mut left: Matches, right: Matches) -> Matches {
    for (id, (score, positions)) in right {
        let entry = left.entry(id).or_default();
        entry.0 += score;
        entry.1.extend(positions);
    }
    left
}

fn intersect(clauses: Vec<Matches>, accept: impl Fn(&[&[u32]]) -> bool) -> Option<Matches> {
    let mut matches = clauses.iter().cloned().reduce(unite)?;
    matches.retain(|id, _| {
        let places: Option<Vec<_>> = clauses.iter().map(|it| Some(&it.get(id)?.1[..])).collect();
        places.is_some_and(|places| accept(&places))
    });
    Some(matches)
}

/// Tries every choice of one position for each clause.
fn is_near(places: &[&[u32]], chosen: &mut Vec<u32>, slop: u32, in_order: bool) -> bool {
    let Some((first, rest)) = places.split_first() else {
        let width = chosen.iter().max().unwrap() - chosen.iter().min().unwrap() + 1;
        let ordered = chosen.is_sorted_by(|left, right| left < right);
        return width.saturating_sub(chosen.len() as u32) <= slop && (ordered || !in_order);
    };
    first.iter().any(|&position| {
        chosen.push(position);
        let near = is_near(rest, chosen, slop, in_order);
        chosen.pop();
        near
    })
}

fn characters(text: &str) -> Vec<char> {
    text.chars().collect()
}

fn fits(pattern: &[char], word: &[char]) -> bool {
    match (pattern, word) {
        (['*', rest @ ..], _) => (0..=word.len()).any(|skipped| fits(rest, &word[skipped..])),
        ([wanted, rest @ ..], [found, tail @ ..]) => {
            (*wanted == '?' || wanted == found) && fits(rest, tail)
        }
        _ => pattern.is_empty() && word.is_empty(),
    }
}

pub(crate) fn is_within(left: &[char], right: &[char], edits: u8) -> bool {
    match (left, right) {
        ([one, left @ ..], [other, right @ ..]) if one == other => is_within(left, right, edits),
        ([_, shorter_left @ ..], [_, shorter_right @ ..]) => {
            edits > 0
                && (is_within(shorter_left, shorter_right, edits - 1)
                    || is_within(shorter_left, right, edits - 1)
                    || is_within(left, shorter_right, edits - 1))
        }
        _ => left.len().max(right.len()) <= usize::from(edits),
    }
}
