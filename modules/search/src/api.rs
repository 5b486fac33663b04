//! The commands as functions of a [`Db`]. Its store needs the setup and the jobs of the
//! [module](crate::module).
//!
//! Every function fails with the engine's errors, and all but [`create`] and [`list`] if there is
//! no index or alias of that name.

use ferrokit_module::{Db, Result};

use crate::catalog::{Catalog, unembedded_texts};
use crate::embedding::{QueryVectors, embed_texts};
use crate::manage::{self, Anyone};
use crate::syntax::Tree;
use crate::{Aggregation, Definition, Field, Hits, Hybrid, Row, Search, Statistics};

/// FT.CREATE. The keys that exist are indexed in the background.
///
/// # Errors
/// If the name is taken, the definition is wrong, or the database is not 0.
pub async fn create(db: &mut Db<'_>, name: &str, definition: Definition) -> Result<()> {
    manage::create(db, &Anyone, name, definition).await
}

/// FT.ALTER: adds fields.
///
/// # Errors
/// If a field is wrong, or its name is taken.
pub async fn alter(db: &mut Db<'_>, name: &str, fields: Vec<Field>) -> Result<()> {
    manage::alter(db, &Anyone, name, fields, false).await
}

/// FT.DROPINDEX.
pub async fn drop_index(db: &mut Db<'_>, name: &str, deletes_documents: bool) -> Result<()> {
    manage::drop_index(db, &Anyone, name, deletes_documents).await
}

/// FT._LIST: the names of all indexes.
pub async fn list(db: &mut Db<'_>) -> Result<Vec<String>> {
    manage::list(db).await
}

/// FT.INFO.
pub async fn describe(db: &mut Db<'_>, name: &str) -> Result<(Definition, Statistics)> {
    let (record, statistics) = manage::describe(db, &Anyone, name).await?;
    Ok((record.schema.definition.clone(), statistics))
}

/// FT.ALIASUPDATE.
pub async fn set_alias(db: &mut Db<'_>, alias: &str, name: &str) -> Result<()> {
    manage::set_alias(db, &Anyone, alias, name, true).await
}

/// FT.ALIASDEL.
pub async fn remove_alias(db: &mut Db<'_>, alias: &str) -> Result<()> {
    manage::remove_alias(db, &Anyone, alias).await
}

/// FT.SYNUPDATE: adds words to a group of synonyms.
pub async fn add_synonyms(db: &mut Db<'_>, name: &str, group: &str, words: &[&str]) -> Result<()> {
    manage::add_synonyms(db, &Anyone, name, group, words).await
}

/// FT.SEARCH. It sees every earlier write, and no expired key.
///
/// # Errors
/// If the query is wrong, at its timeout, or if the index takes too long to load.
pub async fn search(db: &mut Db<'_>, name: &str, search: Search) -> Result<Hits> {
    let limits = Catalog::of(db.store())?.limits();
    let mut prepared = crate::search::Prepared::new(search, limits)?;
    embed(db, name, &mut [&mut prepared.tree]).await?;
    prepared.run(db, &Anyone, name).await
}

/// FT.AGGREGATE.
///
/// # Errors
/// Those of [`search()`], and if a step is wrong or holds too many rows.
pub async fn aggregate(db: &mut Db<'_>, name: &str, aggregation: Aggregation) -> Result<Vec<Row>> {
    let store = db.store();
    let limits = Catalog::of(store)?.limits();
    let mut prepared = crate::aggregate::Prepared::new(aggregation, limits, store.env())?;
    embed(db, name, &mut [&mut prepared.tree]).await?;
    let (mut rows, mut pace) = prepared.start(db, &Anyone, name).await?;
    Ok(rows.read(db, usize::MAX, &mut pace).await?.rows)
}

/// FT.HYBRID: the best rows of a text query and a vector query together.
///
/// # Errors
/// Those of [`aggregate()`], and if the vector does not fit its field.
pub async fn hybrid(db: &mut Db<'_>, name: &str, hybrid: Hybrid) -> Result<Vec<Row>> {
    let store = db.store();
    let limits = Catalog::of(store)?.limits();
    let mut prepared = crate::hybrid::Prepared::new(hybrid, limits, store.env())?;
    embed(db, name, &mut prepared.trees()).await?;
    Ok(prepared.run(db, &Anyone, name).await?.rows)
}

/// Puts vectors in the place of a query's texts. Unlike a handler, a function can await them.
async fn embed(db: &mut Db<'_>, name: &str, trees: &mut [&mut Tree]) -> Result<()> {
    let may_wait = !db.is_in_transaction();
    let mut known = QueryVectors::default();
    loop {
        let questions = unembedded_texts(db, &Anyone, name, trees, &known, may_wait).await?;
        if questions.is_empty() {
            return Ok(());
        }
        known = Box::pin(embed_texts(questions, known)).await?;
    }
}
