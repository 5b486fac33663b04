//! [`Opened`]: an index as one client sees it.
//!
//! The shared index knows only what is committed. So for a transaction, the keys that it has written
//! are hidden there, and put into a private index. A query asks both, as it asks two shards.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_module::store::Tally;
use ferrokit_module::{Access, Db, Frontend, Result};

use super::{Catalog, DATABASE, Record, committed, record};
use crate::embedding::{QueryVectors, Question, replace_texts};
use crate::index::{Index, Start};
use crate::refusals::{NOT_FOLLOWED, TEXT_IN_TRANSACTION};
use crate::schema::check_access;
use crate::syntax::Tree;

pub(crate) struct Opened {
    pub(crate) record: Arc<Record>,
    /// `None` if only this transaction has the definition.
    pub(crate) shared: Option<Arc<Index>>,
}

/// An index without some of its keys.
pub(crate) struct View {
    pub(crate) index: Arc<Index>,
    pub(crate) hidden_keys: Vec<Box<[u8]>>,
}

impl View {
    pub(crate) fn has(&self, key: &[u8]) -> bool {
        let contents = self.index.read();
        let is_member = contents.id_of(key).is_some_and(|id| contents.members.contains(id));
        is_member && !self.hidden_keys.iter().any(|hidden| **hidden == *key)
    }
}

/// Puts the known vectors in the place of the texts of a request's queries. Returns the texts that
/// remain, or refuses them unless the caller may wait for [`embed_texts`].
///
/// [`embed_texts`]: crate::embedding::embed_texts
pub(crate) async fn unembedded_texts(
    db: &mut Db<'_>,
    frontend: &(impl Frontend + ?Sized),
    name: &str,
    trees: &mut [&mut Tree],
    known: &QueryVectors,
    may_wait: bool,
) -> Result<Vec<Question>> {
    let mut clauses: Vec<_> = trees.iter_mut().flat_map(|tree| tree.vector_clauses()).collect();
    clauses.retain(|clause| clause.text().is_some());
    if clauses.is_empty() {
        return Ok(Vec::new());
    }
    let record = Box::pin(Opened::find(db, frontend, name)).await?.record;
    let embedders = &Catalog::of(db.store())?.embedders;
    let questions = replace_texts(clauses, &record.schema, embedders, known)?;
    if may_wait || questions.is_empty() { Ok(questions) } else { Err(TEXT_IN_TRANSACTION) }
}

impl Opened {
    /// Finds an index by its name or its alias, if the user may read its keys.
    pub(crate) async fn find(
        db: &mut Db<'_>,
        frontend: &(impl Frontend + ?Sized),
        name: &str,
    ) -> Result<Self> {
        let store = db.store();
        let listing = Catalog::of(store)?.listing(store, db.tally()).await?;
        let opened = if db.records_version().is_some() {
            let Some(entry) = listing.entries.get(record::resolve(&listing.records, name)?) else {
                return Record::find(&listing.records, name).and(Err(NOT_FOLLOWED));
            };
            Self { record: Arc::clone(&entry.record), shared: Some(Arc::clone(&entry.index)) }
        } else {
            let record = Record::find(&Box::pin(db.records()).await?, name)?;
            let entry = listing.entries.get(&record.name).filter(|entry| {
                entry.record.id == record.id && entry.record.schema.extends(&record.schema)
            });
            Self { shared: entry.map(|entry| Arc::clone(&entry.index)), record: Arc::new(record) }
        };
        check_access(frontend, &opened.record.schema.definition.prefixes, Access::READ)?;
        Ok(opened)
    }

    /// Views that together have each document once, and that are up to date.
    pub(crate) async fn views(&self, db: &mut Db<'_>, complete: bool) -> Result<Vec<View>> {
        let mut db = db.at(DATABASE).unnoticed();
        let Some(shared) = self.shared.as_ref().filter(|_| !db.has_uncommitted_gap()) else {
            return Ok(vec![Box::pin(self.private_view(&mut db, Start::Compare)).await?]);
        };
        shared.note_use();
        let mut tally = Tally::default();
        shared
            .catch_up(&mut committed(db.store(), &mut tally), complete, db.is_in_transaction())
            .await?;
        db.tally().join(tally.ticket);
        let mut hidden_keys = db.uncommitted_keys();
        hidden_keys.retain(|key| self.record.schema.covers(key));
        let mut views = vec![View { index: Arc::clone(shared), hidden_keys }];
        if !views[0].hidden_keys.is_empty() {
            let start = Start::Keys(views[0].hidden_keys.clone());
            views.push(Box::pin(self.private_view(&mut db, start)).await?);
        }
        Ok(views)
    }

    async fn private_view(&self, db: &mut Db<'_>, start: Start) -> Result<View> {
        let space = Catalog::of(db.store())?.private_space(db.store());
        let index = Index::new(&self.record.schema, space, None, start)?;
        index.try_catch_up(db, true, Duration::MAX).await?;
        Ok(View { index: Arc::new(index), hidden_keys: Vec::new() })
    }
}
