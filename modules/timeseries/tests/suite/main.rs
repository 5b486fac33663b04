//! Time series on a store, without a server.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod case;
mod causes;
mod format;
mod import;
mod labels;
mod model;
mod reference;
mod rules;
mod space;
