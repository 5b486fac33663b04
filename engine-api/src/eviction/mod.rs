//! Data limits and eviction, for any engine with an [`Inventory`](crate::Inventory).
//!
//! | type | job |
//! |---|---|
//! | [`EvictionPolicy`] | says which keys may go, and which first |
//! | [`AccessTable`] | remembers when and how often keys were used |
//! | [`VictimSearch`] | walks through the engine, and names the keys to evict |
//! | [`Limited`] | an engine that holds a [`DataLimit`] with these parts |
//!
//! A frontend that has locks or notifications of its own uses the parts instead of [`Limited`].
//! Either way an eviction is an ordinary delete. So it is durable, and appears in change feeds.

mod accesses;
mod limited;
mod policy;
mod search;

pub use accesses::{AccessTable, FrequencyOptions};
pub use limited::{DataLimit, Limited};
pub use policy::EvictionPolicy;
pub use search::{Ranking, SearchStep, Victim, VictimSearch};

/// Scrambles a number: the finalizer of SplitMix64.
fn mixed(mut bits: u64) -> u64 {
    bits = (bits ^ bits >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    bits = (bits ^ bits >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
    bits ^ bits >> 31
}
