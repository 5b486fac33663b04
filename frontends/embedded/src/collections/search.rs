//! [`Index`]: the handle of a search index on hashes or JSON documents. It needs the feature `search`.
//!
//! ```
//! use ferrokit::search::{Definition, Field, Search, SortBy, Source};
//!
//! # ferrokit::block_on(async {
//! let kv = ferrokit::open("memory:").await?;
//! let products = kv.index("products");
//! let fields = [Field::text("name"), Field::numeric("price")];
//! products.create(Definition::new(Source::Hash, "product:", fields)).await?;
//! kv.hash("product:1").set_many([("name", "running shoes"), ("price", "80")]).await?;
//! kv.hash("product:2").set_many([("name", "a shoe horn"), ("price", "3")]).await?;
//!
//! let found = products.search(Search::new("shoe").sorted(SortBy::ascending("price"))).await?;
//! assert_eq!((found.total, &found.hits[0].key[..]), (2, &b"product:2"[..]));
//! # kv.close().await
//! # }).unwrap();
//! ```
//!
//! Queries and expressions are texts, as in the server's `FT.*` commands. Only database 0 has indexes.
//!
//! # Errors
//! Beside those of all [handles](super): `Refused` if there is no such index, for a faulty definition
//! or query, and at the timeout of a query, which is half a second unless [`Query::timeout`] is set.

use ferrokit_search as search;
pub use ferrokit_search::{
    Aggregation, Algorithm, Content, Definition, Element, Field, FieldKind, Hit, Hits, Metric,
    Query, Reducer, Reduction, Row, Search, Shape, SortBy, Source, Statistics, Step, Value,
    VectorOptions,
};

use super::target::{Target, on};
use crate::{Ferrokit, Result};

/// A search index. The [module](self) has an example, and describes errors.
#[derive(Debug, Clone)]
pub struct Index {
    target: Target<'static>,
    name: String,
}

impl Ferrokit {
    /// A handle of the index that has a name or an alias.
    pub fn index(&self, name: &str) -> Index {
        Index { target: Target::new(self, name.as_bytes()), name: name.to_owned() }
    }

    /// The names of all search indexes.
    pub async fn index_names(&self) -> Result<Vec<String>> {
        let target = Target::new(self, b"");
        on!(target, |db, _| search::list(&mut db))
    }
}

impl Index {
    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Creates it. The keys that exist are indexed in the background: see [`Statistics::progress`].
    pub async fn create(&self, definition: Definition) -> Result<()> {
        on!(self.target, |db, _| search::create(&mut db, &self.name, definition))
    }

    /// Adds fields.
    pub async fn add_fields(&self, fields: Vec<Field>) -> Result<()> {
        on!(self.target, |db, _| search::alter(&mut db, &self.name, fields))
    }

    /// Removes it, and keeps its documents unless it is temporary.
    pub async fn remove(&self) -> Result<()> {
        on!(self.target, |db, _| search::drop_index(&mut db, &self.name, false))
    }

    /// Removes it and its documents.
    pub async fn remove_with_documents(&self) -> Result<()> {
        on!(self.target, |db, _| search::drop_index(&mut db, &self.name, true))
    }

    /// Its definition, its size and its state.
    pub async fn describe(&self) -> Result<(Definition, Statistics)> {
        on!(self.target, |db, _| search::describe(&mut db, &self.name))
    }

    /// Gives it a further name, which another index may have had.
    pub async fn set_alias(&self, alias: &str) -> Result<()> {
        on!(self.target, |db, _| search::set_alias(&mut db, alias, &self.name))
    }

    /// Removes the alias that is this handle's name.
    pub async fn remove_alias(&self) -> Result<()> {
        on!(self.target, |db, _| search::remove_alias(&mut db, &self.name))
    }

    /// Adds words to a group of synonyms.
    pub async fn add_synonyms(&self, group: &str, words: &[&str]) -> Result<()> {
        on!(self.target, |db, _| search::add_synonyms(&mut db, &self.name, group, words))
    }

    /// One page of the documents that match. It sees every earlier write, and no expired key.
    pub async fn search(&self, search: Search) -> Result<Hits> {
        on!(self.target, |db, _| search::search(&mut db, &self.name, search))
    }

    /// The rows that result from the documents that match.
    pub async fn aggregate(&self, aggregation: Aggregation) -> Result<Vec<Row>> {
        on!(self.target, |db, _| search::aggregate(&mut db, &self.name, aggregation))
    }
}
