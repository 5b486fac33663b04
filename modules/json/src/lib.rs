//! JSON documents for ferrokit, as a module: the `JSON.*` commands, and functions that do the same
//! on a [`Db`](ferrokit_module::Db).
//!
//! The manual is `docs/json.md` in the repository. This crate's `docs/design.md` has the stored form.
//!
//! | folder | subject | uses |
//! |---|---|---|
//! | `value` | [`Value`]: JSON in memory, its parser and its printer | |
//! | `path` | [`Path`] and its parser | `value` |
//! | `stored` | a document in the parts of a module's value | `path` |
//! | `select` | the values of a stored document that a path selects | `stored` |
//! | `api` | the public functions | `select` |
//! | `commands` | declarations, arguments and replies | `api` |

#![forbid(unsafe_code)]

mod api;
mod commands;
mod fuzzing;
mod limits;
mod pacer;
mod path;
mod refusals;
mod select;
mod stored;
mod value;

use ferrokit_module::Module;
pub use ferrokit_module::builtin::Condition;

pub use self::api::*;
#[doc(hidden)]
pub use self::fuzzing::{fuzz_path, fuzz_text};
pub use self::limits::{DEPTH_MAX, DOCUMENT_BYTES_MAX};
pub use self::path::Path;
pub use self::refusals::cause_of;
pub use self::stored::Json;
pub use self::value::{
    Arithmetic, Elements, Kind, Layout, Members, Number, Precision, Value, ValueRef, View,
};

/// The module. Clients know it by this name, and choose features by this version.
pub fn module() -> Module {
    let mut module = Module::new("ReJSON", 80800);
    module.value_type(Json);
    commands::declare(&mut module);
    module
}
