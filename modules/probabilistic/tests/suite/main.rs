//! Filters and sketches on a store. They are one program, which builds faster than many.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod bloom;
mod case;
mod costs;
mod cuckoo;
mod format;
mod from_redis;
mod meter;
mod sketches;
