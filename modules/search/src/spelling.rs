//! [`SpellCheck`]: FT.SPELLCHECK, which suggests indexed words for those of a query that no
//! document has.

use std::collections::{BTreeMap, BTreeSet};

use ferrokit_fulltext::{FieldId, Fuzzy, Language, Options, Query as TextQuery, Snapshot};
use ferrokit_module::store::Records;
use ferrokit_module::{Db, Frontend, Result};
use roaring::RoaringBitmap;

use crate::catalog::Opened;
use crate::manage;
use crate::pace::{Pace, STEP};
use crate::query::{Plan, Query};
use crate::refusals::{self, TOO_LARGE, shown};
use crate::schema::Schema;
use crate::settings::Limits;
use crate::syntax::{Node, Term};
use crate::words::Words;

/// Shorter words resemble too many others.
const WORD_CHARACTERS_MIN: usize = 3;
const WORDS_MAX: usize = 1024;
/// For the words of the index that are suggested for one word.
const SUGGESTIONS_MAX: usize = 4096;
const COMPARISONS_PER_STEP: usize = 1024;

pub(crate) struct SpellCheck {
    query: Query,
    distance: u8,
    /// The names of dictionaries.
    included: BTreeSet<String>,
    excluded: BTreeSet<String>,
}

/// What one shard, or all, know of the words of a query.
pub(crate) struct Spelling {
    pub(crate) documents: u64,
    /// In the order of the query.
    pub(crate) words: Vec<Checked>,
}

pub(crate) struct Checked {
    pub(crate) word: String,
    /// Whether a document has the word.
    pub(crate) is_known: bool,
    /// Each with the number of documents that have it.
    pub(crate) suggestions: BTreeMap<String, u64>,
}

impl SpellCheck {
    /// Reads what follows the name of the index.
    pub(crate) fn parse(mut words: Words<'_>, limits: &Limits) -> Result<Self> {
        let query = Query::parse(&mut words, limits)?;
        let mut check =
            Self { query, distance: 1, included: BTreeSet::new(), excluded: BTreeSet::new() };
        while let Some(option) = words.keyword() {
            match &*option {
                "DISTANCE" => check.distance = words.integer()?,
                "TERMS" if words.take("INCLUDE") => _ = check.included.insert(words.string()?),
                "TERMS" if words.take("EXCLUDE") => _ = check.excluded.insert(words.string()?),
                "TERMS" => return Err(words.bad("INCLUDE or EXCLUDE is expected")),
                "DIALECT" | "PARAMS" | "TIMEOUT" => {
                    check.query.parse_option(&option, &mut words)?
                }
                _ => return Err(words.unknown()),
            }
        }
        if !(1..=Fuzzy::MAX_EDITS).contains(&check.distance) {
            return Err(refusals::out_of_range("DISTANCE"));
        }
        Ok(check)
    }

    pub(crate) async fn run(
        &self,
        db: &mut Db<'_>,
        frontend: &(impl Frontend + ?Sized),
        name: &str,
        limits: Limits,
    ) -> Result<Spelling> {
        let opened = Opened::find(db, frontend, name).await?;
        let schema = &opened.record.schema;
        let tree = self.query.tree()?;
        // A wrong query gets the same error as in a search.
        Plan::new(&opened.record, &self.query, &tree, limits)?;
        let mut words = Vec::new();
        let all_fields: Vec<_> = schema.text_ids.iter().flatten().copied().collect();
        list_words(&tree.filter, &all_fields, schema, &mut words)?;

        let views = opened.views(db, false).await?;
        let mut pace = self.query.pace(db, &limits);
        let (included, excluded) = self.dictionaries(db, schema.language, &mut pace).await?;
        let mut sources = Sources { texts: Vec::new(), included, excluded };
        let mut spelling = Spelling { documents: 0, words: Vec::new() };
        for view in &views {
            let contents = view.index.read();
            let hidden: RoaringBitmap =
                view.hidden_keys.iter().filter_map(|key| contents.id_of(key)).collect();
            spelling.documents += contents.members.difference_len(&hidden);
            sources.texts.extend(contents.text_snapshot().map(|text| (text, hidden)));
        }
        let mut bytes = 0;
        for (word, fields) in words.into_iter().filter(|it| !sources.excluded.contains(&it.0)) {
            let checked = sources.check(word, &fields, self.distance, &mut pace).await?;
            bytes += checked.suggestions.keys().map(|it| size_of_val(it) + it.len()).sum::<usize>();
            if bytes > limits.working_bytes_max() {
                return Err(TOO_LARGE);
            }
            pace.hold(bytes)?;
            spelling.words.push(checked);
        }
        Ok(spelling)
    }

    /// The folded words that are included, and those that are excluded.
    async fn dictionaries(
        &self,
        db: &mut Db<'_>,
        language: Language,
        pace: &mut Pace,
    ) -> Result<(BTreeSet<String>, BTreeSet<String>)> {
        if self.included.is_empty() && self.excluded.is_empty() {
            return Ok(Default::default());
        }
        let records = db.records().await?;
        let included = words_of(&records, &self.included, language, pace).await?;
        Ok((included, words_of(&records, &self.excluded, language, pace).await?))
    }
}

async fn words_of(
    records: &Records,
    dictionaries: &BTreeSet<String>,
    language: Language,
    pace: &mut Pace,
) -> Result<BTreeSet<String>> {
    let mut all = BTreeSet::new();
    for name in dictionaries {
        let words = manage::dictionary(records, name)?;
        if words.is_empty() {
            return Err(refusals::no_such_dictionary(shown(name)));
        }
        for word in words {
            all.insert(language.fold(&String::from_utf8_lossy(&word)));
            pace.after(1).await?;
        }
    }
    Ok(all)
}

/// Lists each word of a query once, with the fields in which it is searched.
fn list_words(
    node: &Node,
    fields: &[FieldId],
    schema: &Schema,
    list: &mut Vec<(String, Vec<FieldId>)>,
) -> Result<()> {
    let words = match node {
        Node::Term(Term::Word(word)) => schema.language.split(word),
        Node::Term(Term::Phrase(text)) => schema.language.words(text),
        Node::And(nodes) | Node::Or(nodes) => {
            return nodes.iter().try_for_each(|node| list_words(node, fields, schema, list));
        }
        Node::Not(node) | Node::Optional(node) | Node::Tuned(_, node) => {
            return list_words(node, fields, schema, list);
        }
        Node::InFields(names, node) => {
            let named = names.iter().filter_map(|name| schema.text_ids[schema.field(name)?.0]);
            let named: BTreeSet<_> = named.filter(|id| fields.contains(id)).collect();
            return list_words(node, &Vec::from_iter(named), schema, list);
        }
        _ => return Ok(()),
    };
    for word in words {
        let is_long = word.chars().count() >= WORD_CHARACTERS_MIN;
        let is_listed = list.iter().any(|(known, _)| *known == word);
        if is_long && !is_listed && !schema.text.stop_words().contains(&word) {
            list.push((word, fields.to_vec()));
        }
        if list.len() > WORDS_MAX {
            return Err(refusals::too_many_checked_words(WORDS_MAX));
        }
    }
    Ok(())
}

/// Where suggestions come from.
struct Sources {
    /// The text of each view, with the documents that the view hides.
    texts: Vec<(Snapshot, RoaringBitmap)>,
    included: BTreeSet<String>,
    excluded: BTreeSet<String>,
}

impl Sources {
    async fn check(
        &self,
        word: String,
        fields: &[FieldId],
        distance: u8,
        pace: &mut Pace,
    ) -> Result<Checked> {
        if !self.indexed(&Fuzzy::new(&word, 0), fields, pace).await?.is_empty() {
            return Ok(Checked { word, is_known: true, suggestions: BTreeMap::new() });
        }
        let fuzzy = Fuzzy::new(&word, distance);
        let mut suggestions = self.indexed(&fuzzy, fields, pace).await?;
        for (number, included) in self.included.iter().enumerate() {
            if fuzzy.matches(included) {
                suggestions.entry(included.clone()).or_default();
            }
            if number.is_multiple_of(COMPARISONS_PER_STEP) {
                pace.after(STEP).await?;
            }
        }
        suggestions.retain(|suggestion, _| !self.excluded.contains(suggestion));
        Ok(Checked { word, is_known: false, suggestions })
    }

    /// The words of documents that match, each with the number of those documents.
    async fn indexed(
        &self,
        fuzzy: &Fuzzy,
        fields: &[FieldId],
        pace: &mut Pace,
    ) -> Result<BTreeMap<String, u64>> {
        let mut all = BTreeMap::new();
        for (text, hidden) in &self.texts {
            let similar = pace.run(text.similar_words(fuzzy, fields, SUGGESTIONS_MAX)).await?;
            for (word, mut documents) in similar {
                if !hidden.is_empty() {
                    let exact = TextQuery::Phrase(vec![word.clone()]);
                    let query = TextQuery::Fields(fields.to_vec(), exact.into());
                    let found = text.matches(&query, &Options::default(), Some(hidden));
                    documents = documents.saturating_sub(pace.run(found).await?.len());
                }
                if documents > 0 {
                    *all.entry(word).or_default() += documents;
                }
            }
            pace.after(1).await?;
        }
        Ok(all)
    }
}
