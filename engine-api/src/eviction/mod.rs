//! Data limits and eviction, for any engine with an [`Inventory`](crate::Inventory). The algorithms
//! are those of the crate `ferrokit-eviction`; this module applies them to engines.
//!
//! | type | job |
//! |---|---|
//! | [`EvictionPolicy`] | says which keys may go, and which first |
//! | [`AccessTable`] | remembers when and how often keys were used |
//! | [`VictimSearch`] | walks through the engine, and names the keys to evict |
//! | [`Evictor`] | evicts from a [`Cache`] until it is within its limit, or a [`Budget`] is spent |
//! | [`Limited`] | an engine that holds a [`DataLimit`] with these parts |
//!
//! A frontend that has locks or notifications of its own implements [`Cache`] instead of using
//! [`Limited`]. Either way an eviction is an ordinary delete. So it is durable, and appears in
//! change feeds.

mod accesses;
mod limited;
mod policy;
mod search;

pub use accesses::AccessTable;
pub use ferrokit_eviction::{
    Budget, Cache, EvictionStep, Evictor, FrequencyOptions, Slice, Stop, Tolerance,
};
pub use limited::{DataLimit, Limited};
pub use policy::EvictionPolicy;
pub use search::{Ranking, SearchStep, Victim, VictimSearch};
