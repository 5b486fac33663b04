//! The algorithms of eviction. They know hashes, ranks and bytes, and no keys, engine or runtime.
//!
//! | type | job |
//! |---|---|
//! | [`AccessTable`] | remembers when and how often keys were used |
//! | [`Threshold`] | says which ranks are low enough for a victim |
//! | [`Evictor`] | evicts from a [`Cache`] until it is within its limit, or a [`Budget`] is spent |
//!
//! `ferrokit_engine::eviction` applies them to engines.

#![forbid(unsafe_code)]

mod accesses;
mod budget;
mod evictor;
mod threshold;

pub use accesses::{AccessTable, FrequencyOptions};
pub use budget::{Budget, Slice, Stop, Tolerance, tolerates};
pub use evictor::{Cache, EvictionStep, Evictor};
pub use threshold::{RoundEnd, Threshold};

/// Scrambles a number: the finalizer of SplitMix64.
#[inline]
pub fn mixed(mut bits: u64) -> u64 {
    bits = (bits ^ bits >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    bits = (bits ^ bits >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
    bits ^ bits >> 31
}
