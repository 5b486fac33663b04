//! How tasks share keys and threads: locks, watches and pauses. Nothing here calls an engine.

pub(crate) mod claims;
pub(crate) mod key_name;
mod maybe_ready;
mod named_locks;
pub mod pace;
pub(crate) mod reservation;
pub(crate) mod stripes;
pub(crate) mod swap_seqlock;

use std::pin::Pin;

use ferrokit_protocol::refusal::Refusal;

pub(crate) use self::maybe_ready::{MaybeReady, if_ready, or_fail};

/// The future of an operation that is rare, recursive, or behind a trait object.
///
/// Every crate that awaits an `async fn` compiles its body again, with all that it awaits. A function
/// that returns this type is compiled once. Frequent operations are plain functions that return a
/// `MaybeReady`, or use [`compiled_once`](ferrokit_primitives::compiled_once). Neither allocates.
pub type Boxed<'a, T, E = Refusal> = Pin<Box<dyn Future<Output = Result<T, E>> + Send + 'a>>;
