//! [`Catalog`]: the tenants of a server, as far as they exist while no client uses them.
//!
//! | module | subject |
//! |---|---|
//! | `catalog`, `record` | all tenants; how they are stored |
//! | `tenant`, [`definition`] | one of them; its quotas and parameters |
//! | [`usage`], `throttle` | the counters for billing; the quota of operations |
//! | `heaviness` | whether a tenant takes much of a worker's time |
//! | [`erasures`] | the erasures that this server has finished |

mod catalog;
pub mod definition;
pub mod erasures;
pub(crate) mod heaviness;
mod record;
mod tenant;
mod throttle;
pub mod usage;

pub use catalog::Catalog;
pub use record::Removal;
pub use tenant::Tenant;
