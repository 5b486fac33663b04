//! The built-in data types. The commands of each are methods of [`Db`](crate::Db), in one file.
//!
//! They use the basic operations of a `Db` or a collection, and make no write of the engine themselves.

pub mod arrays;
mod bit_ranges;
mod bitmaps;
pub mod geo;
pub mod hashes;
mod hyperloglogs;
pub mod lists;
mod set_inputs;
pub mod sets;
pub mod sorted_sets;
pub mod streams;
pub mod strings;
#[cfg(test)]
mod tests;
