//! Property graphs with Cypher for ferrokit, as a module with the protocol of FalkorDB.
//!
//! The functions of this crate are the commands for Rust programs. They need a store that
//! [`module`] has set up. The manual is `docs/graphs.md` in the repository, and the design is
//! `docs/design.md` here. Each part imports only those above it:
//!
//! | part | subject |
//! |---|---|
//! | `run` | the stack and the limits of a query |
//! | `search` | full-text and vector indexes |
//! | `storage` | a graph in the parts of a value |
//! | `procedures` | what CALL runs |
//! | `queries` | the course of a query, and the cache of plans |
//! | `commands` | requests and replies |

#![deny(unsafe_code)]

mod commands;
mod procedures;
mod queries;
mod run;
mod search;
mod storage;

use std::sync::Arc;

pub use ferrokit_cypher::schema::EntityKind;
pub use ferrokit_cypher::value::{Point, Temporal};
pub use ferrokit_cypher::{Error, ErrorKind, Statistics};
use ferrokit_module::Module;

use self::queries::Graphs;
pub use self::queries::{
    Edge, Failure, Node, Path, Properties, Query, QueryResult, Value, cause_of, copy,
    create_constraint, delete, drop_constraint, explain, list, query,
};
pub use self::storage::{ConstraintKind, ConstraintName, GraphType};

/// The module. Clients know it by this name, and choose features by this version.
pub fn module() -> Module {
    let mut module = Module::new("graph", 41603);
    module.value_type(GraphType);
    commands::declare(&mut module);

    let graphs = Arc::new(Graphs::default());
    module.attach(Arc::clone(&graphs));
    module.configure = Some(Box::new(move |parameter| graphs.configure(parameter)));
    module.held_bytes = Some(|store| Graphs::of(store).map_or(0, Graphs::held_bytes));
    module.report = Some(|store| Graphs::of(store).map(Graphs::report).unwrap_or_default());
    module
}
