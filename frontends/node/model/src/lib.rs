//! A model of the commit protocol of ferrokit-node's cluster, for the checker stateright.
//!
//! Raft is taken as correct, so a range is one atomic state. Only safety is checked, which lets
//! one behaviour stand for several:
//!
//! - A lost message is one that is never delivered, and a crashed proxy one that takes no step.
//! - An attempt may give up whenever it is preparing. That covers timeouts and wait-die.
//! - The attempts of a transaction run at once. That covers retries and duplicate copies.
//! - A batch holds one request. Only a commit stays in flight, because only a commit takes its
//!   timestamp before its entry is applied.

mod attempts;
mod keys;
mod model;
mod properties;
mod range;
mod reads;
mod recovery;
mod scenario;
mod state;
#[cfg(test)]
mod tests;
mod topology;

pub use keys::Keys;
pub use properties::{Guarantee, Milestone};
pub use scenario::{Budget, Fault, Scenario, Transaction};
