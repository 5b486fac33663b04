//! The benchmark of ferrokit engines, foreign engines and servers.
//!
//! | module | subject |
//! |---|---|
//! | [`cli`] | the command line, to which other binaries can add adapters |
//! | [`subject`] | opens the engine to be measured: ferrokit's or an [`Adapter`]'s |
//! | [`peer`] | a foreign engine behind the engine API |
//! | [`workload`] | the workloads: YCSB A to F, fills, reads, scans, commits, production-like mixes |
//! | [`distribution`] | how often which record is accessed |
//! | [`dataset`] | keys and values, generated from a seed and checked when they are read |
//! | [`stream`] | the operations of a run, generated before it |
//! | [`trace`] | recorded operations that can be replayed |
//! | [`plan`], [`driver`] | one run: its parameters, and its execution with a check of every answer |
//! | [`compare`] | interleaved rounds of several engines, each in a process of its own |
//! | [`advise`] | recommends an engine for a workload on this machine |
//! | [`transactions`] | transactions and views, beside bare engines and peers |
//! | `hashing` | `dash` beside hash maps and durable stores |
//! | [`server`] | servers over sockets: loads, modules, production features, cluster mode |
//! | `contest` | rounds and output of the benchmarks whose results are named figures |
//! | [`measurement`], [`record`] | the results of a run, and the lines of the JSON output |
//! | [`usage`], [`sampler`], [`cgroup`] | processor time, memory and bytes; samples every second; memory limits |
//! | [`report`], [`diff`] | a page of results; whether new results are slower than old ones |
//! | [`ratio`], [`table`], [`watch`] | medians and spreads; the table on the terminal; the progress |
//!
//! A wrong answer ends a run with an error, because the figures of an engine that did not do the
//! work mean nothing. `unsafe` code is only in modules named `raw`.

#![deny(unsafe_code)]

pub mod advise;
pub mod cgroup;
pub mod cli;
pub mod compare;
mod contest;
pub mod dataset;
pub mod diff;
pub mod distribution;
pub mod driver;
mod hashing;
pub mod measurement;
pub mod peer;
pub mod plan;
pub mod ratio;
mod raw;
pub mod record;
pub mod report;
pub mod sampler;
pub mod server;
pub mod stream;
pub mod subject;
pub mod table;
pub mod trace;
pub mod transactions;
pub mod usage;
pub mod watch;
pub mod workload;

pub use measurement::{Measurement, Outcome};
pub use plan::Plan;
pub use subject::{Adapter, Subject, SubjectSettings};
pub use workload::Workload;
