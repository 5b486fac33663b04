//! Creates, wakes and removes tenants. `docs/design.md` has the design.
//!
//! A feature of `ferrokit-server`, whose other crates are its only users.
//!
//! | module | subject |
//! |---|---|
//! | `hosting` | the thread that wakes tenants, and removes dropped ones |
//! | `importing` | gives a tenant the data of a file |
//! | `users` | stores the users of tenants with them |
//! | `commands`, `metrics` | TENANT, and what monitoring sees |
//! | `feature` | how all that plugs into the core |

#![forbid(unsafe_code)]
#![allow(
    missing_docs,
    rustdoc::private_intra_doc_links,
    reason = "only the server's crates use it"
)]

pub(crate) mod commands;
pub(crate) mod feature;
pub(crate) mod hosting;
pub mod importing;
pub(crate) mod metrics;
pub(crate) mod users;

pub use feature::install;
