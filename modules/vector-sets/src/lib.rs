//! The vector sets of Redis for ferrokit, as a module.
//!
//! A set maps names to vectors with attributes, and finds those with the most similar directions.
//! Its HNSW graph is part of the stored value. The functions of this crate are the commands for
//! Rust programs. They need a store that [`module`] has set up.
//!
//! The manual is `docs/vector-sets.md` in the repository, and the design is `docs/design.md` here.

#![forbid(unsafe_code)]

mod cache;
mod commands;
mod filter;
mod operations;
mod projection;
mod refusals;
mod session;
mod stored;
mod sweep;

use std::sync::Arc;

use ferrokit_module::Module;
pub use ferrokit_vectors::Quantization;

use self::cache::Caches;
pub use self::filter::Filter;
#[doc(hidden)]
pub use self::filter::fuzz_filter;
pub use self::operations::{
    AddOptions, Embedding, Info, Match, Probe, SearchOptions, add, attributes, contains, embedding,
    info, len, links, random, range, remove, set_attributes, similar,
};
pub use self::refusals::cause_of;
pub use self::stored::VectorSetType;

/// The module. Clients know it by this name, and choose features by this version.
pub fn module() -> Module {
    let mut module = Module::new("vectorset", 1);
    module.value_type(VectorSetType);
    commands::declare(&mut module);

    let caches = Arc::new(Caches::new());
    let attached = Arc::clone(&caches);
    module.setup(async move |store| {
        attached.share_limit(store);
        store.attach(attached);
        Ok(())
    });
    module.configure = Some(Box::new(move |parameter| {
        caches.set_limit(parameter("vset-max-memory").and_then(|bytes| bytes.parse().ok()));
    }));
    module.held_bytes = Some(|store| Caches::of(store).map_or(0, Caches::held_bytes));
    module.report = Some(|store| Caches::of(store).map(Caches::report).unwrap_or_default());
    module.job("ferrokit-vsets", sweep::run);
    module
}
