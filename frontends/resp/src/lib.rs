//! A Redis-compatible server over any ferrokit engine.
//!
//! The code lies in *rooms*, one folder each. A room uses only those above it in this table, and a
//! test keeps it so. `docs/design.md` follows a request through them.
//!
//! | room | subject |
//! |---|---|
//! | `system` | the process: allocator, descriptors, clocks |
//! | `configuration` | [`Config`], all parameters, the command line, the log |
//! | `statistics` | counters, times of commands, the slow log |
//! | `access` | users and their permissions, ACL LOG, the audit log |
//! | `clients` | connections as other threads see them; channels, monitors, tracking |
//! | `persistence` | the engine: opening, durability, saves, `maxmemory` |
//! | `scripts` | Lua scripts, libraries and interpreters |
//! | `network` | listening sockets, transports, reads and writes of many sockets together |
//! | `replication` | whom the server follows, and who follows it |
//! | `cluster` | which slots the server serves, and where the others are |
//! | `regions` | the region that the server belongs to, and the addresses of its servers |
//! | `pipelines` | the definitions of pipelines, their positions and their functions |
//! | `tenants` | the catalog of tenants, with their quotas and counters |
//! | `commands` | the registry, admission, invocation, and the handlers |
//! | `links` | the threads that carry data between servers |
//! | `delivery` | the threads that run pipelines |
//! | `hosting` | the thread that wakes tenants, and removes dropped ones |
//! | `workers` | the threads that take requests from the network to the commands |
//! | [`server`] | [`Server`] and the program |
//!
//! The protocol ([`resp`]) and the API of modules ([`module`]) are crates of their own.

#![deny(unsafe_code)]

mod access;
mod clients;
mod cluster;
mod commands;
mod configuration;
mod delivery;
mod hosting;
mod links;
mod network;
mod persistence;
mod pipelines;
mod regions;
mod replication;
mod scripts;
pub mod server;
mod statistics;
mod system;
mod tenants;
mod workers;

/// Counts what the process allocates, for INFO and `maxmemory`.
#[global_allocator]
static ALLOCATOR: system::allocator::CountingAllocator = system::allocator::CountingAllocator;

pub use configuration::config::{AppendFsync, Config, Limits};
pub use configuration::settings::Settings;
pub use configuration::{cli, config, logs, start_up};
pub use ferrokit_module as module;
pub use ferrokit_protocol as resp;
pub use server::{Server, StopSignal, background, fuzzing, supervisor};
pub use system::allocator::use_mimalloc;

/// Defines the `main` of a program that is `ferrokit-server` with these [modules](module::Module).
///
/// ```ignore
/// ferrokit_server::main!(my_module::module(), another::module());
/// ```
#[macro_export]
macro_rules! main {
    ($($module:expr),* $(,)?) => {
        #[allow(unsafe_code, reason = "a function that runs before main")]
        mod unsafe_constructor {
            extern "C" fn choose_allocator() {
                $crate::use_mimalloc();
            }

            // SAFETY: the loader calls each entry of this section as a C function before `main`.
            // This one only sets an atomic. One that used the Rust runtime would find it not yet
            // set up.
            #[cfg_attr(target_os = "linux", unsafe(link_section = ".init_array"))]
            #[cfg_attr(
                target_os = "macos",
                unsafe(link_section = "__DATA,__mod_init_func,mod_init_funcs")
            )]
            #[used]
            static CHOOSE_ALLOCATOR: extern "C" fn() = choose_allocator;
        }

        fn main() -> ::std::process::ExitCode {
            $crate::server::run(::std::vec![$($module),*])
        }
    };
}
