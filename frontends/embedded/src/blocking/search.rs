//! The handle of a [search index](crate::search), blocking.

use ferrokit_engine::block_on;
use serde::de::DeserializeOwned;

use super::{Ferrokit, blocking};
use crate::Result;
use crate::search::{self, Aggregation, Definition, Field, Hit, Hits, Row, Search, Statistics};

/// [`search::Index`], blocking.
#[derive(Debug, Clone)]
pub struct Index(search::Index);

impl Ferrokit {
    /// A handle of the index that has a name or an alias.
    pub fn index(&self, name: &str) -> Index {
        self.as_async().index(name).blocking()
    }

    blocking! { crate::Ferrokit:
        index_names() -> Vec<String>;
    }
}

impl search::Index {
    /// The handle without futures.
    pub fn blocking(self) -> Index {
        Index(self)
    }
}

impl Index {
    /// The handle with futures.
    pub fn as_async(&self) -> &search::Index {
        &self.0
    }

    blocking! { crate::search::Index:
        create(definition: Definition) -> ();
        add_fields(fields: Vec<Field>) -> ();
        remove() -> ();
        remove_with_documents() -> ();
        describe() -> (Definition, Statistics);
        set_alias(alias: &str) -> ();
        remove_alias() -> ();
        add_synonyms(group: &str, words: &[&str]) -> ();
        search(search: Search) -> Hits;
        aggregate(aggregation: Aggregation) -> Vec<Row>;
        search_as<T: DeserializeOwned>(search: Search) -> Vec<(T, Hit)>;
        aggregate_as<T: DeserializeOwned>(aggregation: Aggregation) -> Vec<T>;
    }
}
