//! Regions that all take writes. `docs/design.md` explains how their changes merge.

#![forbid(unsafe_code)]

mod planted;
mod region;

// The tests take these apart. They are no part of the API.
#[doc(hidden)]
pub mod copying;
#[doc(hidden)]
pub mod crdt;
#[doc(hidden)]
pub mod keys;
#[doc(hidden)]
pub mod links;
#[doc(hidden)]
pub mod log;
#[doc(hidden)]
pub mod shadows;
#[doc(hidden)]
pub mod state;
#[doc(hidden)]
pub mod views;

pub use copying::check_shareable;
pub use ferrokit_redis::Result;
pub use links::{
    Homes, Options, Pass, PeerState, PeerStatus, Servers, Site, Status, Stream, Tuning, redirect,
};
pub use region::{Region, is_linked, stored};
pub use state::{Scope, Slots};
