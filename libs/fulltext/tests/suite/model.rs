//! Random changes, merges, saves and loads, against a search by brute force.
//!
//! `FERROKIT_FULLTEXT_SEEDS=1000` runs more seeds.

use std::sync::Arc;

use ferrokit_fulltext::{
    Hit, Index, Language, Merged, Options, Query, Result, Schema, Scorer, Snapshot, StopWords, Task,
};
use ferrokit_testing::{effort, variable};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use roaring::RoaringBitmap;

use crate::oracle::{FIELDS, Oracle, Text, Texts, VOCABULARY};
use crate::support::{SMALL, Scratch, save};

const IDS: u32 = 250;

#[test]
fn every_search_equals_brute_force() {
    let seeds = variable("FERROKIT_FULLTEXT_SEEDS").unwrap_or(effort(1, 2));
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut run = Run::new(seed);
        (0..2000).for_each(|_| run.step());
    }
}

struct Run {
    dice: Dice,
    index: Index,
    texts: Texts,
    merges: Vec<Task<'static, Result<Merged>>>,
    /// The manifests that the caller may find on its disk after a crash.
    manifests: Vec<(Vec<u8>, Texts)>,
    old: Option<(Snapshot, Texts)>,
    scratch: Scratch,
}

impl Run {
    fn new(seed: u64) -> Self {
        let scratch = Scratch::new();
        let schema = Schema::new(FIELDS.to_vec(), StopWords::default());
        let mut index = Index::new(schema, Some(scratch.0.clone()));
        index.set_limits(SMALL);
        Self {
            dice: Dice(SmallRng::seed_from_u64(seed)),
            manifests: vec![(save(&index), Texts::new())],
            index,
            texts: Texts::new(),
            merges: Vec::new(),
            old: None,
            scratch,
        }
    }

    fn step(&mut self) {
        match self.dice.below(1000) {
            0..560 => self.insert(),
            560..680 => {
                let id = self.dice.below(IDS);
                assert_eq!(self.index.remove(id), self.texts.remove(&id).is_some());
            }
            680..770 => self.merges.extend(self.index.plan_merge()),
            770..870 => self.end_merge(),
            870..876 => self.save(),
            876..878 => self.reload(),
            878..890 => {
                let now = (self.index.snapshot(), self.texts.clone());
                if let Some((snapshot, texts)) = self.old.replace(now) {
                    check(&mut self.dice, &snapshot, &texts);
                }
            }
            _ => check(&mut self.dice, &self.index.snapshot(), &self.texts),
        }
    }

    fn insert(&mut self) {
        let mut values = Vec::new();
        for field in 0..3 {
            for _ in 0..[0, 1, 1, 1, 2][self.dice.below(5) as usize] {
                values.push((field, self.dice.several(0..7, Dice::known_word)));
            }
        }
        let score = [1.0, 1.0, 0.5][self.dice.below(3) as usize];
        let joined: Vec<_> = values.iter().map(|(field, it)| (*field, it.join(", "))).collect();
        let borrowed = joined.iter().map(|(field, text)| (*field, text.as_str()));
        let id = self.dice.below(IDS);
        self.index.insert(id, self.index.schema().analyze(borrowed, Language::ENGLISH, score));
        self.texts.insert(id, Text::new(&values, score));
    }

    fn end_merge(&mut self) {
        if self.merges.is_empty() {
            return;
        }
        let mut merge = self.merges.swap_remove(self.dice.below(self.merges.len() as u32) as usize);
        if self.dice.below(10) == 0 {
            merge.step();
        } else {
            self.index.install(&merge.finish().unwrap());
        }
    }

    fn save(&mut self) {
        let saved = self.index.snapshot().save().finish().unwrap();
        let outcome = (saved.manifest().to_vec(), self.texts.clone());
        if self.dice.below(3) > 0 {
            saved.commit();
            self.manifests.clear();
        }
        self.manifests.push(outcome);
    }

    fn reload(&mut self) {
        let (manifest, texts) = self.manifests.choose(&mut self.dice.0).unwrap().clone();
        let schema = self.index.schema().clone();
        self.merges.clear();
        self.old = None;
        self.index = Index::new(schema.clone(), None);
        self.index = Index::load(schema, self.scratch.0.clone(), &manifest).finish().unwrap();
        self.index.set_limits(SMALL);
        let segments = self.index.snapshot().statistics().segments;
        assert_eq!(self.scratch.files().len() as u64, segments);
        self.texts = texts.clone();
        self.manifests = vec![(manifest, texts)];
    }
}

fn check(dice: &mut Dice, snapshot: &Snapshot, texts: &Texts) {
    let query = dice.query(3);
    let options = Options {
        verbatim: dice.below(4) == 0,
        max_expansions: [2, 200][dice.below(2) as usize],
        ..Options::default()
    };
    let filter = (dice.below(3) == 0).then(|| dice.ids());
    let filter = filter.as_ref();
    let mut expected = Oracle { texts, options }.search(&query);
    expected.retain(|hit| filter.is_none_or(|ids| ids.contains(hit.id)));
    let ids = |hits: &[Hit]| -> Vec<u32> { hits.iter().map(|hit| hit.id).collect() };

    let mut hits = snapshot.scores(&query, &options, filter).finish().unwrap();
    assert_eq!(ids(&hits), ids(&expected), "{query:?} {options:?}");
    for (hit, expected) in hits.iter().zip(&expected) {
        assert!((hit.score - expected.score).abs() < 1e-9, "{hit:?} {expected:?} {query:?}");
    }
    let matches = snapshot.matches(&query, &options, filter).finish().unwrap();
    assert_eq!(matches.iter().collect::<Vec<_>>(), ids(&expected), "{query:?}");
    // This scorer reads positions, and so takes other paths to the same documents.
    let by_distance = Options { scorer: Scorer::TfIdf, ..options };
    let others = snapshot.scores(&query, &by_distance, filter).finish().unwrap();
    assert_eq!(ids(&others), ids(&expected), "{query:?}");

    let count = dice.below(12) as usize;
    let top = snapshot.top(&query, &options, filter, count).finish().unwrap();
    assert_eq!(top.total, hits.len() as u64);
    hits.sort_by(|left, right| right.score.total_cmp(&left.score));
    hits.truncate(count);
    assert_eq!(top.hits, hits, "{query:?}");
}

struct Dice(SmallRng);

impl Dice {
    fn below(&mut self, limit: u32) -> u32 {
        self.0.random_range(0..limit)
    }

    fn several<T>(&mut self, count: std::ops::Range<u32>, one: impl Fn(&mut Self) -> T) -> Vec<T> {
        (0..self.0.random_range(count)).map(|_| one(self)).collect()
    }

    /// The first words are common, and the last are rare.
    fn known_word(&mut self) -> &'static str {
        let share = self.0.random::<f64>().powi(2);
        VOCABULARY[(share * VOCABULARY.len() as f64) as usize].0
    }

    fn word(&mut self) -> String {
        self.known_word().to_owned()
    }

    fn text(&mut self, alphabet: &[char], length: u32) -> String {
        let characters = self.several(1..length, |dice| *alphabet.choose(&mut dice.0).unwrap());
        characters.into_iter().collect()
    }

    fn ids(&mut self) -> RoaringBitmap {
        let most = [4, IDS][self.below(2) as usize];
        self.several(0..most, |dice| dice.below(IDS)).into_iter().collect()
    }

    /// A clause that matches single words.
    fn term(&mut self) -> Query {
        const LETTERS: &[char] = &['c', 'a', 't', 's', 'r', 'n', 'é', '本'];
        match self.below(14) {
            0 => Query::Prefix(self.text(LETTERS, 3)),
            1 => Query::Suffix(self.text(LETTERS, 3)),
            2 => Query::Infix(self.text(LETTERS, 3)),
            3 => Query::Wildcard(self.text(&['*', '*', '?', '?', 'c', 'a', 't', 's'], 5)),
            4 => Query::Fuzzy(self.text(LETTERS, 7), 1 + self.below(3) as u8),
            5 => Query::Fuzzy(self.word(), 1 + self.below(3) as u8),
            6 => Query::Synonyms(self.several(1..4, Self::word)),
            7 => Query::Or(self.several(1..3, Self::term)),
            _ => Query::Word(self.word()),
        }
    }

    fn query(&mut self, depth: u32) -> Query {
        let inner = |dice: &mut Self| dice.query(depth - 1);
        match self.below(if depth == 0 { 9 } else { 20 }) {
            0 | 1 => Query::Phrase(self.several(1..4, Self::word)),
            2 | 3 => Query::Near {
                clauses: self.several(1..4, Self::term),
                slop: [None, Some(0), Some(1), Some(4), Some(101)][self.below(5) as usize],
                in_order: self.0.random(),
            },
            4 => [Query::Empty, Query::All, Query::Ids(Arc::new(self.ids()))]
                [self.below(3) as usize]
                .clone(),
            5..9 => self.term(),
            9..12 => Query::And(self.several(1..4, inner)),
            12..15 => Query::Or(self.several(1..4, inner)),
            15 => Query::Not(inner(self).into()),
            16 => Query::Optional(inner(self).into()),
            17 => Query::Weight(0.25, inner(self).into()),
            _ => Query::Fields(self.several(1..3, |it| it.below(3) as u16), inner(self).into()),
        }
    }
}
