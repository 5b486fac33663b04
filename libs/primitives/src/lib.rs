//! Small algorithms that several crates of ferrokit need. The crate has no dependencies.
//!
//! | module | subject |
//! |---|---|
//! | [`leb128`] | numbers of variable length, in stored formats |
//! | [`Fields`] | fields of fixed length, in stored formats |
//! | [`units`] | sizes and times as text, such as `64MiB` |
//! | [`calendar`] | dates, and days since 1970 |
//! | [`pace`] | pauses in long loops of async code |
//! | [`sort`], [`compiled_once`] | sorts and futures whose code is compiled once |
//! | [`prefetch`] | loading memory ahead of its use |

#![deny(unsafe_code)]

pub mod calendar;
mod fields;
pub mod leb128;
pub mod pace;
pub mod sort;
pub mod units;
#[expect(unsafe_code, reason = "a wrapper of a future pins and drops it in place")]
mod unsafe_pin;
#[allow(unsafe_code, reason = "the standard library has no stable prefetch")]
mod unsafe_prefetch;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use fields::Fields;
pub use unsafe_pin::{CompiledOnce, compiled_once};
pub use unsafe_prefetch::prefetch;

/// Locks a mutex, even if a thread has panicked while it held it.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
