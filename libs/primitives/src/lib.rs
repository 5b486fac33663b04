//! Small algorithms that several crates of ferrokit need. The crate has no dependencies.
//!
//! | module | subject |
//! |---|---|
//! | [`leb128`] | numbers of variable length, in stored formats |
//! | [`units`] | sizes and times as text, such as `64MiB` |
//! | [`calendar`] | dates, and days since 1970 |
//! | [`pace`] | pauses in long loops of async code |

#![forbid(unsafe_code)]

pub mod calendar;
pub mod leb128;
pub mod pace;
pub mod units;
