//! Lua's C API, for the safe code of this crate.
//!
//! Lua raises an error by `longjmp`, which must not skip a Rust frame that has something to drop.
//! So no method of [`Stack`] can raise one:
//!
//! - Tables are accessed without metamethods, and keys are checked first.
//! - Scripts cannot create userdata, so the collector runs no finalizer.
//! - The allocator enforces the memory limit only while Lua's own code runs. Rust code asks
//!   [`Stack::has_room`].
//!
//! A [`Native`] returns its error, which is raised after its frame is gone. A function that
//! calls Lua's code is [`Stepwise`].

mod callbacks;
mod collector;
mod compiler;
mod coroutines;
mod elements;
mod fiber;
mod meter;
mod native;
mod stack;
mod state;
mod stepwise;

pub(crate) use collector::Collector;
pub(crate) use fiber::Waiter;
pub(crate) use meter::{BYTES_PER_WORK, VALUE_WORK};
pub(crate) use native::{Native, Raise, Returned};
pub(crate) use stack::{Reference, Stack, Value};
pub(crate) use state::State;
pub(crate) use stepwise::{Next, Stepwise};
