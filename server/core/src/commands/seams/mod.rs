//! Where features plug into the core.
//!
//! | seam | question | a server has |
//! |---|---|---|
//! | [`Feature`] | what else starts, stops, works in the background, and reports | any number |
//! | [`Router`] | which server has the slot of a request | one or none |
//! | [`Rules`] | what stands between the admission of a request and its handler | one or none |
//! | [`ReplicaSet`] | what the other copies of the data demand | one or none |
//!
//! A feature keeps its state itself. The core holds the feature, so the feature must not hold the
//! [`Services`](super::Services); each call lends them.

mod assembly;
mod errand;
mod feature;
mod replica_set;
mod router;
mod rules;
mod state;

pub use self::assembly::{Assembly, Program};
pub use self::errand::{Carrier, Errand, Progress, Sender};
pub use self::feature::{Feature, Parting};
pub use self::replica_set::{READ_ONLY, ReplicaSet, RoleFlags};
pub use self::router::{
    Acknowledgers, CROSS_SLOT, DOWN, Router, Routing, SessionRouter, SlotCost, UNROUTED,
};
pub use self::rules::{NewRules, Rules, RulesVersion, SessionRules};
pub use self::state::{Copies, Kept};
