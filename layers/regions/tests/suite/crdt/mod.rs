//! The replicated data types, without a store.

mod amounts;
mod encoding;
mod histories;
mod model;
mod replica;
