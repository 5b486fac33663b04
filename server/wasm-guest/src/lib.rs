//! Write WebAssembly functions for ferrokit-server in Rust.
//!
//! A function reads its [`key`]s and [`argument`]s, runs commands with [`call`], and returns
//! anything that is a [`Reply`]. [`export!`] makes it known to FCALL. Each call begins with a fresh
//! memory, so statics keep nothing.

#![no_std]
#![deny(unsafe_code)]

extern crate alloc;

mod error;
#[expect(unsafe_code, reason = "the server reads and writes at addresses")]
mod ffi;
mod input;
mod reply;
#[cfg(all(feature = "runtime", target_arch = "wasm32"))]
#[expect(unsafe_code, reason = "an allocator")]
mod unsafe_runtime;
mod value;

pub use error::{Error, Result};
pub use input::{argument, arguments, integer_argument, key, keys};
pub use reply::Reply;
pub use value::{Value, call, call_slice};

/// Exports a function without parameters under its own name.
///
/// `flags` are separated by commas, as in `"no-writes,allow-stale"`. `description` is one line.
#[macro_export]
macro_rules! export {
    ($name:ident $(, flags = $flags:literal)? $(, description = $description:literal)? $(,)?) => {
        const _: () = {
            const LINE: &str =
                concat!(stringify!($name), ":", $($flags,)? ":", $($description,)? "\n");

            #[cfg_attr(target_arch = "wasm32", unsafe(link_section = "ferrokit.functions"))]
            static _DECLARATION: [u8; LINE.len()] =
                *LINE.as_bytes().first_chunk().expect("the lengths are equal");

            #[unsafe(export_name = stringify!($name))]
            extern "C" fn __ferrokit_entry() {
                $crate::Reply::send(&$name());
            }
        };
    };
}
