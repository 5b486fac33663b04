//! What a store keeps for the tenants that share its engine.
//!
//! Each tenant has a [partition](ferrokit_engine::Partitions), and a store of its own on a view of it.

mod catalog;
mod partitions;
