//! The messages of `slots.proto`.

pub use ferrokit_cluster::wire::{decode, encode};

pub use self::generated::*;

#[allow(missing_docs, unreachable_pub, clippy::all, reason = "generated")]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/ferrokit.slots.v1.rs"));
}
