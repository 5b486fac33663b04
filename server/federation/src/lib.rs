//! Federation and policies: routes and limits by the prefixes of keys.
//!
//! A feature of `ferrokit-server`, whose other crates are its only users.
//!
//! | module | subject |
//! |---|---|
//! | `parameters` | its parameters |
//! | `upstream` | a server that has the keys of some prefixes, and its pool of links |
//! | `prefixes` | the rules of each tenant, and what they do to a request |
//! | `feature` | how all that plugs into the core |

#![forbid(unsafe_code)]
#![allow(
    missing_docs,
    rustdoc::private_intra_doc_links,
    reason = "only the server's crates use it"
)]

pub(crate) mod feature;
pub mod parameters;
pub mod prefixes;
pub(crate) mod upstream;

pub use feature::install;
