//! Tests of Redis semantics, without a server. They are one program, which builds faster than many.

mod busy_keys;
mod collections;
mod deferred_databases;
mod events;
mod expiry;
mod feeds;
mod followers;
mod hooks;
mod listing;
mod locks;
mod parts;
mod rooms;
mod store;
mod strings_as_structures;
mod transactions;
mod transfer;
mod unwinding;
mod write_path;
