//! `ferrokit-bench transactions`: transactions and views, beside bare engines and peers.
//!
//! Each store is loaded once. Rounds last a fixed time and are interleaved.
//! `docs/benchmarks/transactions.md` describes the method.

mod args;
mod client;
mod contention;
mod overhead;
mod peer;
mod rig;
mod rounds;
mod store;
mod views;

pub(crate) use args::TransactionArgs;
pub use peer::{Access, Attempt, Body, TransactionAdapter, Transactional};
