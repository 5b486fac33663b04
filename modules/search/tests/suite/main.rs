//! Indexes on a store. They are one program, which builds faster than many.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod brute_force;
mod case;
mod causes;
mod concurrency;
mod files;
mod hybrid;
mod import;
mod journal;
mod languages;
mod queries;
mod random;
mod suggestions;
mod texts;
