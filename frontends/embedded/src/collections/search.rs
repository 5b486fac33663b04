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
//! The [reason](Error::reason) tells these apart. `Codec` if a result does not fit its serde type.

use ferrokit_search as search;
pub use ferrokit_search::{
    Aggregation, Algorithm, Content, Definition, Element, Embedding, Field, FieldKind, Fusion, Hit,
    Hits, Hybrid, Metric, Neighbors, Query, Reducer, Reduction, Row, Search, Shape, Similarity,
    SortBy, Source, Statistics, Step, Value, VectorOptions,
};
use serde::de::DeserializeOwned;

use super::json::unfit;
use super::target::{Target, on};
use crate::{Error, ErrorKind, Ferrokit, Reason, Result};

/// A search index. The [module](self) has an example, and describes errors.
#[derive(Debug, Clone)]
pub struct Index {
    target: Target<'static>,
    name: String,
}

/// A search for the `count` documents whose vectors in `field` are nearest to `vector`, among those
/// that match `filter`. The filter `*` matches all. The field's elements must be `f32`.
pub fn nearest(filter: impl Into<Query>, field: &str, vector: &[f32], count: usize) -> Search {
    knn(filter.into().vector("__nearest", vector), field, count)
}

/// Like [`nearest`], for the vector of a text. The field must have an [`Embedding`].
pub fn nearest_to_text(filter: impl Into<Query>, field: &str, text: &str, count: usize) -> Search {
    knn(filter.into().parameter("__nearest", text), field, count)
}

fn knn(mut query: Query, field: &str, count: usize) -> Search {
    let knn = format!(")=>[KNN {count} @{field} $__nearest]");
    query.text = [b"(", query.text.as_slice(), knn.as_bytes()].concat();
    Search::new(query).limit(0, count)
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

    /// The best rows of a text query and a vector query together.
    pub async fn hybrid(&self, hybrid: Hybrid) -> Result<Vec<Row>> {
        on!(self.target, |db, _| search::hybrid(&mut db, &self.name, hybrid))
    }

    /// Like [`search`](Self::search) in an index of JSON documents, but returns each document as a
    /// `T`, with its hit. The search must load whole documents, as it does by default.
    pub async fn search_as<T: DeserializeOwned>(&self, search: Search) -> Result<Vec<(T, Hit)>> {
        let convert = |hit: Hit| {
            let document = serde_json::from_slice(document_of(&hit)?);
            Ok((document.map_err(|cause| unfit(&hit.key, "$", &cause))?, hit))
        };
        self.search(search).await?.hits.into_iter().map(convert).collect()
    }

    /// Like [`aggregate`](Self::aggregate), but returns each row as a `T` whose fields are named
    /// like the row's properties.
    pub async fn aggregate_as<T: DeserializeOwned>(
        &self,
        aggregation: Aggregation,
    ) -> Result<Vec<T>> {
        let rows = self.aggregate(aggregation).await?;
        let converted: serde_json::Result<_> =
            rows.iter().map(row_to_json).map(T::deserialize).collect();
        converted
            .map_err(|cause| Error::new(ErrorKind::Codec, format!("cannot convert a row: {cause}")))
    }
}

fn document_of(hit: &Hit) -> Result<&[u8]> {
    let Some(Value::Text(document)) = hit.properties.get("$") else {
        let message = "search_as needs an index of JSON documents, and a search that loads them";
        return Err(Error::refused(Reason::InvalidArgument, message));
    };
    Ok(document)
}

fn row_to_json(row: &Row) -> serde_json::Value {
    row.iter().map(|(name, value)| (String::from_utf8_lossy(name), value_to_json(value))).collect()
}

fn value_to_json(value: &Value) -> serde_json::Value {
    match value {
        Value::Null => serde_json::Value::Null,
        // Serde reads an integer into a float, but no float into an integer.
        Value::Number(number) if *number as i64 as f64 == *number => (*number as i64).into(),
        Value::Number(number) => (*number).into(),
        Value::Text(text) => String::from_utf8_lossy(text).into(),
        Value::List(values) => values.iter().map(value_to_json).collect(),
    }
}
