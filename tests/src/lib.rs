//! The conformance suite for ferrokit engines. An engine has a test program with `harness = false`:
//!
//! ```text
//! fn main() -> ExitCode {
//!     ferrokit_conformance::run([
//!         Suite::new("lsm", LsmFactory),
//!         Suite::new("lsm_threads", LsmFactory).on(Machine::Threads).extended(),
//!         Suite::new("lsm_counting", CountingFactory).groups(&["point", "batch"]),
//!     ])
//! }
//! ```
//!
//! Each case is a test such as `lsm::point::put_then_get`. A case that needs what the engine lacks
//! is not a test; the argument `--left-out` lists such cases, each with its reason.
//! [`suite!`] is for programs with Rust's own harness.
//!
//! | module | subject |
//! |---|---|
//! | [`factory`] | [`EngineFactory`], what an engine's crate provides |
//! | [`lab`] | the machine that a case runs on, with its engine: reopen, crash, set the clock |
//! | [`case`](mod@case) | what a case is and needs |
//! | [`cases`] | the groups of single cases |
//! | [`model`] | random sequences against a reference |
//! | [`crash`], [`faults`] | a crash or a fault at every I/O of a workload |
//! | [`linearizability`] | recorded concurrent histories through a checker |
//! | [`isolation`] | concurrent transactions on any store, checked for strict serializability |
//! | [`kill9`] | a process that writes at full speed and is killed again and again |
//! | [`metamorphic`] | other options and other machines must give the same results |
//! | [`rooms`] | the folders of a crate's source must import in one direction |
//!
//! # Environment
//! - `FERROKIT_CASES`: how many random sequences the model cases run (4, or 12 if thorough).
//! - `FERROKIT_SEED`: the seed of random choices. Every failure prints its seed.
//! - `FERROKIT_THOROUGH=1`: more random sequences, and a denser sample of crashes and faults.
//! - `FERROKIT_SOAK=1`: crash and fault cases visit every I/O instead of an even sample,
//!   histories of transactions are longer, and each run has a fresh seed.
//! - `FERROKIT_CASE_SECONDS`: when a case counts as hanging (default 600).

#![forbid(unsafe_code)]
#![allow(clippy::unwrap_used, clippy::missing_panics_doc, reason = "a case fails by panicking")]

pub mod case;
pub mod cases;
pub mod crash;
pub mod factory;
pub mod faults;
pub mod isolation;
pub mod kill9;
pub mod lab;
pub mod linearizability;
pub mod metamorphic;
pub mod model;
mod partition_factory;
mod parts;
mod random;
pub mod rooms;
mod runner;
pub mod world;

pub use case::{Case, Group, Need, check_case, run_case, summarize};
pub use factory::{EngineFactory, Options, Size};
pub use ferrokit_testing::effort;
pub use lab::{Lab, Machine};
pub use partition_factory::{PARTITION_VIEW_GROUPS, PartitionFactory};
pub use random::Rng;
pub use runner::{Suite, run};
pub use world::World;

/// Expands to one `#[test]` per case for the engine of a factory. Rust's own harness counts a
/// skipped case as passed, and only the test `summary` names it; [`run`] does better.
///
/// `suite!(name, factory)` may be followed by `on: Sim | Threads | Uring` (the machine, `Sim` by
/// default) and `groups: [..]` (all by default), in this order. `factory` is an expression.
#[macro_export]
macro_rules! suite {
    ($name:ident, $factory:expr) => {
        $crate::suite!($name, $factory, on: Sim);
    };
    ($name:ident, $factory:expr, groups: [$($group:ident),* $(,)?]) => {
        $crate::suite!($name, $factory, on: Sim, groups: [$($group),*]);
    };
    ($name:ident, $factory:expr, on: $machine:ident) => {
        $crate::suite!($name, $factory, on: $machine, groups: [
            point, batch, update, sweep, keyspace, scan, bulk, snapshot, ttl, clock, durability, checkpoint,
            changes, transactions, limits, errors, damage, cancellation, concurrency, lifecycle,
            edits, eviction, model, crash, faults, linearizability, metamorphic, anomalies, histories,
            partitions, expiries, compaction,
        ]);
    };
    ($name:ident, $factory:expr, on: $machine:ident, groups: [$($group:ident),* $(,)?]) => {
        mod $name {
            #[allow(unused_imports, reason = "the factory may be a path")]
            use super::*;

            $($crate::suite!(@group $group, $factory, $crate::Machine::$machine);)*

            #[test]
            fn summary() {
                $crate::summarize(
                    $factory,
                    $crate::Machine::$machine,
                    &[$(&$crate::cases::$group::GROUP),*],
                );
            }
        }
    };
    (@group point, $factory:expr, $machine:expr) => {
        mod point { use super::*; $crate::__suite_point!($factory, $machine); }
    };
    (@group batch, $factory:expr, $machine:expr) => {
        mod batch { use super::*; $crate::__suite_batch!($factory, $machine); }
    };
    (@group update, $factory:expr, $machine:expr) => {
        mod update { use super::*; $crate::__suite_update!($factory, $machine); }
    };
    (@group sweep, $factory:expr, $machine:expr) => {
        mod sweep { use super::*; $crate::__suite_sweep!($factory, $machine); }
    };
    (@group keyspace, $factory:expr, $machine:expr) => {
        mod keyspace { use super::*; $crate::__suite_keyspace!($factory, $machine); }
    };
    (@group scan, $factory:expr, $machine:expr) => {
        mod scan { use super::*; $crate::__suite_scan!($factory, $machine); }
    };
    (@group bulk, $factory:expr, $machine:expr) => {
        mod bulk { use super::*; $crate::__suite_bulk!($factory, $machine); }
    };
    (@group snapshot, $factory:expr, $machine:expr) => {
        mod snapshot { use super::*; $crate::__suite_snapshot!($factory, $machine); }
    };
    (@group ttl, $factory:expr, $machine:expr) => {
        mod ttl { use super::*; $crate::__suite_ttl!($factory, $machine); }
    };
    (@group clock, $factory:expr, $machine:expr) => {
        mod clock { use super::*; $crate::__suite_clock!($factory, $machine); }
    };
    (@group durability, $factory:expr, $machine:expr) => {
        mod durability { use super::*; $crate::__suite_durability!($factory, $machine); }
    };
    (@group checkpoint, $factory:expr, $machine:expr) => {
        mod checkpoint { use super::*; $crate::__suite_checkpoint!($factory, $machine); }
    };
    (@group changes, $factory:expr, $machine:expr) => {
        mod changes { use super::*; $crate::__suite_changes!($factory, $machine); }
    };
    (@group transactions, $factory:expr, $machine:expr) => {
        mod transactions { use super::*; $crate::__suite_transactions!($factory, $machine); }
    };
    (@group anomalies, $factory:expr, $machine:expr) => {
        mod anomalies { use super::*; $crate::__suite_anomalies!($factory, $machine); }
    };
    (@group histories, $factory:expr, $machine:expr) => {
        mod histories { use super::*; $crate::__suite_histories!($factory, $machine); }
    };
    (@group limits, $factory:expr, $machine:expr) => {
        mod limits { use super::*; $crate::__suite_limits!($factory, $machine); }
    };
    (@group damage, $factory:expr, $machine:expr) => {
        mod damage { use super::*; $crate::__suite_damage!($factory, $machine); }
    };
    (@group errors, $factory:expr, $machine:expr) => {
        mod errors { use super::*; $crate::__suite_errors!($factory, $machine); }
    };
    (@group cancellation, $factory:expr, $machine:expr) => {
        mod cancellation { use super::*; $crate::__suite_cancellation!($factory, $machine); }
    };
    (@group concurrency, $factory:expr, $machine:expr) => {
        mod concurrency { use super::*; $crate::__suite_concurrency!($factory, $machine); }
    };
    (@group lifecycle, $factory:expr, $machine:expr) => {
        mod lifecycle { use super::*; $crate::__suite_lifecycle!($factory, $machine); }
    };
    (@group edits, $factory:expr, $machine:expr) => {
        mod edits { use super::*; $crate::__suite_edits!($factory, $machine); }
    };
    (@group eviction, $factory:expr, $machine:expr) => {
        mod eviction { use super::*; $crate::__suite_eviction!($factory, $machine); }
    };
    (@group partitions, $factory:expr, $machine:expr) => {
        mod partitions { use super::*; $crate::__suite_partitions!($factory, $machine); }
    };
    (@group expiries, $factory:expr, $machine:expr) => {
        mod expiries { use super::*; $crate::__suite_expiries!($factory, $machine); }
    };
    (@group compaction, $factory:expr, $machine:expr) => {
        mod compaction { use super::*; $crate::__suite_compaction!($factory, $machine); }
    };
    (@group model, $factory:expr, $machine:expr) => {
        mod model { use super::*; $crate::__suite_model!($factory, $machine); }
    };
    (@group crash, $factory:expr, $machine:expr) => {
        mod crash { use super::*; $crate::__suite_crash!($factory, $machine); }
    };
    (@group faults, $factory:expr, $machine:expr) => {
        mod faults { use super::*; $crate::__suite_faults!($factory, $machine); }
    };
    (@group linearizability, $factory:expr, $machine:expr) => {
        mod linearizability { use super::*; $crate::__suite_linearizability!($factory, $machine); }
    };
    (@group metamorphic, $factory:expr, $machine:expr) => {
        mod metamorphic { use super::*; $crate::__suite_metamorphic!($factory, $machine); }
    };
}
