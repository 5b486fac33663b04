//! The archiver and the restore, with the store and its destination on two simulated machines.

#![expect(clippy::unwrap_used, reason = "a test")]

mod damage;
mod destinations;
mod format;
mod model;
mod moments;
mod retention;
mod support;
mod threads;
