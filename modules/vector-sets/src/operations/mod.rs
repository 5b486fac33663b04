//! The commands as functions. An absent key is an empty set.
//!
//! All fail with `WRONG_TYPE` for a key of another type, and with the engine's errors.

mod change;
mod inspect;
mod search;

pub use self::change::{AddOptions, add, remove, set_attributes};
pub(crate) use self::change::{Origin, add_from};
pub use self::inspect::{
    Embedding, Info, attributes, contains, embedding, info, len, links, random, range,
};
pub use self::search::{Match, Probe, SearchOptions, similar};

/// The highest EF.
const MAX_WIDTH: usize = 1_000_000;

fn widened(vector: &[f32]) -> Vec<f64> {
    vector.iter().copied().map(f64::from).collect()
}
