//! The tests of the text index.

#![expect(clippy::unwrap_used, reason = "a failure is a failed test")]
#![expect(clippy::disallowed_methods, reason = "the index maps real files")]

mod files;
mod highlighting;
mod model;
mod oracle;
mod scores;
mod support;
mod upkeep;
mod words;
