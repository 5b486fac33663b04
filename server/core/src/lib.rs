//! The core of a Redis-compatible server: connections, sessions, users, dispatch and persistence.
//!
//! A [`Program`](commands::seams::Program) adds features to it, through the [seams](commands::seams).
//! The public items are for the crates of those features, and change with them. Other programs use
//! `ferrokit-server`.
//!
//! The code lies in *rooms*, one folder each. A room uses only those above it in this table, and a
//! test keeps it so. `docs/design.md` follows a request through them.
//!
//! | room | subject |
//! |---|---|
//! | `system` | the process: allocator, the pool, descriptors, clocks |
//! | `configuration` | all parameters, the command line, the log |
//! | `statistics` | counters, times of commands, the slow log |
//! | `access` | users and their permissions, ACL LOG, the audit log |
//! | `clients` | connections as other threads see them; channels, monitors, tracking |
//! | `persistence` | the engine: opening, durability, saves, `maxmemory` |
//! | `scripts` | Lua scripts, libraries and interpreters |
//! | `network` | listening sockets, transports, links to other servers |
//! | `tenants` | the catalog of tenants, with their quotas and counters |
//! | `commands` | the registry, admission, invocation, the handlers, and the seams |
//! | `workers` | the threads that take requests from the network to the commands |
//! | `server` | start and stop, metrics, and the program |

#![deny(unsafe_code)]
#![allow(
    missing_docs,
    rustdoc::private_intra_doc_links,
    reason = "only the server's crates use it"
)]

pub mod access;
pub mod clients;
pub mod commands;
pub mod configuration;
pub mod network;
pub mod persistence;
pub mod scripts;
pub mod server;
pub mod statistics;
pub mod system;
pub mod tenants;
mod workers;

/// Counts what the process allocates, for INFO and `maxmemory`.
#[global_allocator]
static ALLOCATOR: system::allocator::CountingAllocator = system::allocator::CountingAllocator;

pub use system::allocator::use_mimalloc;

/// Makes a program call [`use_mimalloc`] before its first allocation.
#[macro_export]
macro_rules! use_mimalloc_before_main {
    () => {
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
    };
}
