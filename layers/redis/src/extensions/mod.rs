//! What modules add to a store: types of values, commit hooks and keyspaces of their own.

mod allotments;
pub mod commit;
pub mod types;
