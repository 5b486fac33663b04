//! A Redis-compatible server over any ferrokit engine.
//!
//! A request takes this path: a `worker` accepts the connection, `incoming` reads the bytes, `resp`
//! parses them, `batch` runs the requests through `commands`, and `outgoing` sends the replies.
//! Long input and long replies go through `exchange` instead.
//!
//! | module | subject |
//! |---|---|
//! | [`server`], `shared`, `opening` | [`Server`] starts and stops the workers; the state they share; opening the engine |
//! | `worker`, `listening` | one thread that accepts and serves connections; the listening sockets |
//! | `connection`, `exchange`, `batch` | one client's connection; its reads and writes; its requests |
//! | `connection_state`, `session`, `workspace`, `input` | what a connection keeps between commands; the buffers it borrows |
//! | `fair_share` | how the connections of a worker share its time |
//! | `incoming`, `outgoing`, `socket`, `socket_ring` | reads and writes of many connections together |
//! | `placement`, `scaling`, `load_meter` | which worker serves a connection; how many workers serve; their load |
//! | `blocking`, `pause` | commands that are answered later; CLIENT PAUSE |
//! | [`resp`], `push`, `ordered_replies` | the protocol: parser, replies, pushes |
//! | `commands` | the command table and one file per group of commands |
//! | `client`, `clients`, `client_line` | connections as other threads see them, and CLIENT LIST |
//! | `client_memory`, `output_limits` | `maxmemory-clients`, `client-output-buffer-limit` |
//! | `pubsub`, `monitor`, `key_events`, `tracking` | channels, MONITOR, keyspace events, invalidation of client caches |
//! | `saves`, `checkpoints`, `shutdown` | saves, their directories, the end of the server |
//! | `data_limit`, `allocator`, `lazy_free` | `maxmemory`, counting allocated bytes, freeing large values |
//! | `device_space` | whether the device of the data is full |
//! | `stats`, `measurements`, `metrics` | counters, times of commands, `/metrics` and `/health` |
//! | [`config`], `settings`, [`cli`], [`start_up`] | [`Config`], all parameters, the command line, reading them at the start |
//! | [`logs`], [`supervisor`], [`background`] | the log, systemd and the PID file, `daemonize` |
//! | `auth` | the password and `protected-mode` |
//! | `micros_clock`, `polled_ring` | Unix time in microseconds; io_uring in a worker's runtime |
//! | [`fuzzing`] | commands without a connection, for fuzz targets |
//!
//! # Threads
//! A worker owns its rings, its buffers, and its connections until they move.
//!
//! Keys belong to no worker. The workers share the engine. They also share the table of clients and
//! the table of cursors, which commands do not touch on their usual path.
//!
//! # Durability of replies
//! A reply is sent when everything that its command read or wrote is as durable as `appendfsync`
//! asks. Operations run with [`Completion::Applied`](ferrokit_engine::Completion::Applied), and
//! their tickets are joined. Each pipelined batch waits once for its ticket and is then answered in
//! one write.

#![deny(unsafe_code)]

#[expect(unsafe_code, reason = "the allocator of the process")]
mod allocator;
mod auth;
pub mod background;
mod batch;
mod blocking;
mod checkpoints;
pub mod cli;
mod client;
mod client_line;
mod client_memory;
mod clients;
mod commands;
pub mod config;
mod connection;
mod connection_state;
mod data_limit;
mod device_space;
mod exchange;
mod fair_share;
pub mod fuzzing;
mod incoming;
mod input;
mod key_events;
mod lazy_free;
mod listening;
mod load_meter;
pub mod logs;
mod measurements;
mod metrics;
mod micros_clock;
mod monitor;
mod opening;
mod ordered_replies;
mod outgoing;
mod output_limits;
mod pause;
mod placement;
#[expect(unsafe_code, reason = "the descriptor of a ring is polled by the runtime")]
mod polled_ring;
mod pubsub;
mod push;
pub mod resp;
mod saves;
mod scaling;
mod scripts;
pub mod server;
mod session;
mod settings;
mod shared;
mod shutdown;
mod socket;
#[expect(unsafe_code, reason = "the kernel reads and writes buffers through a ring")]
mod socket_ring;
pub mod start_up;
mod stats;
pub mod supervisor;
mod tracking;
mod worker;
mod workspace;

/// Counts what the process allocates, for INFO and `maxmemory`.
#[global_allocator]
static ALLOCATOR: allocator::CountingAllocator = allocator::CountingAllocator;

pub use allocator::use_mimalloc;
pub use config::{AppendFsync, Config, Limits};
pub use server::{Server, StopSignal};
pub use settings::Settings;
