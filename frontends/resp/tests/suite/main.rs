//! Tests of the server, over sockets. They are one program, which builds faster than many.

#[path = "../support/mod.rs"]
mod support;

mod appendonly;
mod archive;
mod arrays;
mod atomic_exec;
mod auth;
mod blocking;
mod cdc;
mod client_memory;
mod clients;
mod cluster;
mod collections;
mod command_logs;
mod commands;
mod copies;
mod cost;
mod faults;
mod federation;
mod feeds;
mod footprint;
mod full_engine;
#[cfg(feature = "graph")]
mod graphs;
mod handshakes;
mod hostile;
mod hot_keys;
mod introspection;
#[cfg(feature = "json")]
mod json;
mod key_specs;
mod lifecycle;
mod linearizability;
mod loading;
mod long_commands;
mod long_strings;
mod memory_budget;
mod memory_holders;
mod module_waits;
mod modules;
mod monitoring;
mod moving;
mod newer_commands;
mod operations;
mod pipelines;
mod pipelining;
mod policies;
mod pubsub;
mod put_runs;
mod regions;
mod replication;
mod request_memory;
mod rewrite;
mod rooms;
mod saves;
mod scripts;
#[cfg(feature = "search")]
mod search;
#[cfg(feature = "search")]
mod search_embeddings;
mod settings;
mod site;
mod stream_options;
mod strings_as_structures;
mod tenant_copies;
mod tenants;
#[cfg(feature = "timeseries")]
mod timeseries;
mod traces;
mod tracking;
mod transactions;
mod transports;
mod update_runs;
mod users;
#[cfg(feature = "vector-sets")]
mod vector_sets;
#[cfg(feature = "wasm")]
mod wasm;
