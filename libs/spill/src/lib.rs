//! Arrays that move from memory to a file beyond a budget.
//!
//! An [`Array`] is a vector of plain values, and many arrays share one [`Budget`]. An array that
//! would exceed the budget moves into a mapped file, of which the operating system keeps in memory
//! what it has room for. The file has no name, so it does not outlive the process.
//!
//! ```
//! use ferrokit_spill::{Array, Budget};
//!
//! let budget = Budget::new(1 << 20, Some(std::env::temp_dir()));
//! let mut numbers = Array::<u64>::new(&budget);
//! numbers.resize(1 << 20, 7)?;
//! assert!(numbers.is_in_file());
//! assert_eq!(numbers[12345], 7);
//! # Ok::<(), std::io::Error>(())
//! ```

#![deny(unsafe_code)]

mod array;
mod budget;
#[expect(unsafe_code, reason = "maps files, and moves mappings")]
mod mapping;

pub use array::Array;
pub use budget::{Budget, Charge, Total};
pub use bytemuck::Pod;
