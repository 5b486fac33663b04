//! The stored graph. `docs/design.md` has its bytes.

mod adjacency;
mod cache;
mod format;
mod id_sets;
mod marks;
mod records;
mod schemas;
mod stored;
mod value_type;

pub use self::format::schema::ConstraintKind;
pub(crate) use self::format::schema::{Constraint, Index, Schema, label_kind};
pub(crate) use self::schemas::Schemas;
pub use self::stored::ConstraintName;
pub(crate) use self::stored::{Build, StepSize, StoredGraph};
pub use self::value_type::GraphType;
pub(crate) use self::value_type::apply;
