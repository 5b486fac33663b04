//! A full-text index on tantivy that shows each change at once.
//!
//! A [`Schema`] turns texts into a [`Document`], which an [`Index`] keeps under the caller's id.
//! A [`Snapshot`] of the index answers a [`Query`]. The crate starts no thread and has no lock
//! around the index: all long work is a [`Task`], which the caller drives step by step.
//!
//! `docs/design.md` describes the segments, the scores and the files.

#![deny(unsafe_code)]

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

mod analysis;
mod error;
mod files;
mod highlight;
mod index;
mod key;
mod merge;
mod part;
mod query;
mod save;
mod search;
mod snapshot;
mod task;

pub use analysis::{Document, Field, Language, Schema, StopWords, words};
pub use error::{Error, Result};
pub use highlight::{Highlighter, Summary, Tags};
pub use index::{Index, Limits};
pub use key::FieldId;
pub use merge::Merged;
pub use query::{Fuzzy, MAX_DEPTH, Options, Query, Scorer};
pub use save::Saved;
pub use search::{Hit, Top};
pub use snapshot::{Snapshot, Statistics};
pub use task::Task;
