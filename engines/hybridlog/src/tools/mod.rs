//! Tools for a store that is not open: [`verify`] reads every byte back, and [`repair`] rebuilds a
//! damaged store from its readable records. The programs `ferrokit` and `ferrokit-hybridlog`
//! (feature `cli`) run them.
//!
//! | file | subject |
//! |---|---|
//! | `reading` | reads checkpoints and pages, even from damaged files |
//! | `verify`, `repair` | the tools |
//! | `exchange` | replaces the damaged store with the repaired one |

pub(crate) mod exchange;
mod reading;
mod repair;
mod verify;

pub use repair::{Repaired, repair};
pub use verify::{Verified, verify};
