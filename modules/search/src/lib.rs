//! Secondary indexes and queries for ferrokit, as a module: the commands `FT.*`.
//!
//! An index covers hashes or JSON documents. Only its [`Definition`] is stored. Its contents are
//! derived from the keys, and a query first brings them up to date. The manual is `docs/search.md`
//! in the repository, and this crate's `docs/design.md` says how it works.
//!
//! Each folder uses only those below it:
//!
//! | folder | subject |
//! |---|---|
//! | `commands`, `jobs` | the handlers, and the work in the background |
//! | `hybrid` | fuses a text query and a vector query |
//! | `search`, `aggregate` | what is made of the matches |
//! | `suggestions` | dictionaries for auto-completion, which need no index |
//! | `query` | finds the matches |
//! | `catalog` | the indexes of a store |
//! | `embedding` | the embedders, and the texts of queries |
//! | `index` | one index: its contents, its upkeep and its file |
//! | `schema`, `syntax`, `expression` | definitions, and the languages of queries and formulas |
//! | `columns` | values by id, and ids by value |

#![forbid(unsafe_code)]

mod aggregate;
mod api;
mod catalog;
mod codec;
mod columns;
mod commands;
mod distinct;
mod embedding;
mod expression;
#[doc(hidden)]
pub mod fuzzing;
mod geo;
mod hybrid;
mod index;
mod jobs;
mod manage;
mod order;
mod pace;
mod query;
mod refusals;
mod schema;
mod search;
mod settings;
mod spelling;
pub mod suggestions;
mod syntax;
mod value;
mod words;

use std::sync::Arc;

use ferrokit_module::Module;
use ferrokit_module::store::Store;
pub use ferrokit_vectors::{Algorithm, Element, Metric, Shape};

use self::aggregate::Cursors;
pub use self::aggregate::{Aggregation, Collection, Reducer, Reduction, Step};
pub use self::api::{
    add_synonyms, aggregate, alter, create, describe, drop_index, hybrid, list, remove_alias,
    search, set_alias,
};
use self::catalog::Catalog;
pub use self::hybrid::{Fusion, Hybrid, Neighbors, Similarity};
pub use self::index::Statistics;
pub use self::order::SortBy;
pub use self::query::Query;
pub use self::refusals::cause_of;
pub use self::schema::{Definition, Embedding, Field, FieldKind, Source, VectorOptions};
pub use self::search::{Content, Hit, Hits, Search};
use self::settings::Settings;
pub use self::value::{Row, Value};

/// The module. Clients know it by this name, and choose features by this version.
pub fn module() -> Module {
    let mut module = Module::new("search", 80800);
    module.value_type(suggestions::Dictionary);
    commands::declare(&mut module);
    let settings = Arc::new(Settings::default());
    let configured = Arc::clone(&settings);
    module.configure = Some(Box::new(move |parameters| configured.configure(parameters)));
    module.setup(async move |store| {
        store.attach(Catalog::new(store, settings).await?);
        store.add_importer(catalog::import);
        store.attach(Arc::new(Cursors::new(store)));
        Ok(())
    });
    module.job("search-keys", jobs::follow_keys);
    module.job("search-files", jobs::keep_files);
    module.job("search-embed", jobs::embed_documents);
    module.report = Some(report);
    module.held_bytes = Some(held_bytes);
    module
}

fn held_bytes(store: &Store) -> u64 {
    let of_indexes = Catalog::of(store).map_or(0, |catalog| catalog.budget.in_memory());
    let of_cursors = store.attached::<Arc<Cursors>>().map_or(0, |cursors| cursors.size().1);
    (of_indexes + of_cursors) as u64
}

fn report(store: &Store) -> Vec<(&'static str, u64)> {
    let Ok(catalog) = Catalog::of(store) else { return Vec::new() };
    let listing = catalog.last_listing();
    let sizes: Vec<_> = listing.entries.values().map(|entry| entry.index.size()).collect();
    let (cursors, cursor_bytes) = store.attached::<Arc<Cursors>>().map_or((0, 0), |it| it.size());
    vec![
        ("search_number_of_indexes", sizes.len() as u64),
        ("search_total_num_docs_in_indexes", sizes.iter().map(|it| it.documents).sum()),
        ("search_total_index_bytes", sizes.iter().map(Statistics::total_bytes).sum()),
        ("search_used_memory_indexes", catalog.budget.in_memory() as u64),
        ("search_spilled_bytes", catalog.budget.in_files() as u64),
        ("search_cursors", cursors as u64),
        ("search_cursor_bytes", cursor_bytes as u64),
        ("search_embedding_backlog", sizes.iter().map(|it| it.embedding_backlog).sum()),
        ("search_embedder_failures", catalog.embedders.failures()),
    ]
}
