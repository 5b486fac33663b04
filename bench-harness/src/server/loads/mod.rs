//! Loads on all of Redis' types, for `ferrokit-bench server --loads`.
//!
//! A *load* is data, a request and its right reply, all written as templates. A *trial* runs one
//! load once on fresh servers, which are alive together and take short turns, so that a change in
//! the machine's speed meets them all. A *measure* says what else happens in a trial, and which of
//! its figures are compared.
//!
//! | module | subject |
//! |---|---|
//! | `args` | the options, and what they require of a server |
//! | `load`, `catalog` | what a load consists of; all loads and their groups |
//! | `draws`, `template`, `reply`, `exchange` | the items of requests; their words; the right replies; all three as a script |
//! | `setup`, `contender` | a server in a setting of production; a server in a trial, with its costs |
//! | `callgrind` | counts of instructions |
//! | `trial`, `comparison` | one load once; all loads in rounds |
//! | `figures`, `summary` | measures and their figures; the ratios to the best peer |

mod args;
mod callgrind;
mod catalog;
mod comparison;
mod contender;
mod draws;
mod exchange;
mod figures;
mod load;
mod reply;
mod setup;
mod summary;
mod template;
mod trial;

pub(super) use args::{LoadArgs, default_operations};
pub(crate) use catalog::listing;
pub(super) use comparison::Comparison;
pub(super) use figures::LoadFigures;
pub(super) use template::LIMITER;
