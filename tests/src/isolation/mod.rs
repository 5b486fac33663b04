//! Concurrent transactions on any store, checked for strict serializability.
//!
//! A [`Run`] drives a [`Workload`] on a [`Store`] and records a [`History`]. The crate `adya`
//! searches the history for cycles of dependencies and real-time order.
//!
//! ```text
//! let store = TransactStore::new(client, |task| runtime.block_on(task));
//! let history = Run::new(Workload::ListAppend, seed).until(&stop).record(&store);
//! history.check().unwrap();
//! ```
//!
//! The store may go down and come back during a run. It must be up at the end, when every written
//! key is read once more. That finds acknowledged commits that were lost.

mod adapters;
mod history;
mod run;
mod store;
#[cfg(test)]
mod tests;
mod workload;

pub use adapters::{EngineStore, Task, TransactStore};
pub use history::{Counts, History, Violation};
pub use run::Run;
pub use store::{Outcome, StepResult, Store, StoreTxn};
pub use workload::Workload;
