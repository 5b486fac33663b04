//! The memory that requests reserve, and the way to stop them.
//!
//! A server has one [`Pool`] of memory, and each tenant a [`Share`] of it. Each client has a
//! [`Work`], which is *current* while the client's task is polled. So code at any depth can make a
//! [`Reservation`], or [`check`] for a [`Stop`]. Without a current work nothing is limited.
//!
//! An operation is *stoppable* until it [begins to commit](begin_commit). Until then its future may
//! be dropped, and a lack of memory fails it. Afterwards it runs to its end, and overdraws its share
//! if it must.

#![forbid(unsafe_code)]

mod allowance;
mod current;
mod holding;
mod pool;
mod reservation;
mod stoppable;
#[cfg(test)]
mod tests;
mod urgency;
mod work;

pub use allowance::Allowance;
pub use current::{bytes_to_hold, check, large_turn, stop, with_current};
pub use holding::Holding;
pub use pool::{Gauge, Pool, Purpose, Share, Turn};
pub use reservation::{FREE_BYTES, Reservation};
pub use stoppable::{
    begin_commit, begin_step, fail_with, is_stoppable, note_nothing_written, note_write,
    replace_stoppable, unless_stopped, unseen,
};
pub use urgency::{Urge, Urgency};
pub use work::{Operation, Stop, Work};
