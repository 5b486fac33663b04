//! What all tests of ferrokit share, so that a run is repeatable and passes on a busy machine.
//!
//! - A test waits for an event with [`until`], or moves an injected clock. It sets no upper bound on
//!   real time but [`PATIENCE`].
//! - A random test takes its [`seed`] and the size of its sample ([`effort`]) from here.
//! - A test that this machine cannot run says so with [`skip`] or [`or_skip`].
//!
//! | variable | effect |
//! |---|---|
//! | `FERROKIT_THOROUGH=1` | larger samples |
//! | `FERROKIT_SOAK=1` | larger samples, and a fresh seed |
//! | `FERROKIT_SEED=N` | this seed |

#![forbid(unsafe_code)]

pub mod generated_page;
mod sample;
mod skips;
mod wait;

pub use sample::{effort, is_soak, sample, seed, seed_or, variable};
pub use skips::{or_skip, skip, skip_named};
pub use wait::{Deadline, PATIENCE, eventually, until};
