//! Whether a store is up to date.

use std::sync::Arc;

use super::wire::wire_fields;
use super::{Heard, Scope};

/// Whether a store takes part in the rounds.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Phase {
    /// It sends its deltas, and settles.
    #[default]
    Live,
    /// It is new or outdated. It already has the epoch of its source, and must not settle.
    Copying(Arc<Copying>),
}

/// A copy that is under way. It is stored, so that a restart continues with the same values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Copying {
    /// Random, and never 0.
    pub id: u64,
    /// What the source had heard when the copy began.
    pub heard: Heard,
    /// The keys whose data came from the regions. All other shared keys are adopted.
    pub shared_before: Scope,
}

wire_fields!(Copying: id, heard, shared_before);
