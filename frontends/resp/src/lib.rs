//! A Redis-compatible server over any ferrokit engine.
//!
//! This crate puts `ferrokit-server-core`, its features and the bundled modules together. A program
//! starts a [`Server`] with a [`Config`], or becomes a server with modules of its own by [`main!`].
//!
//! The protocol ([`resp`]) and the API of modules ([`module`]) are crates of their own.

#![deny(unsafe_code)]

mod bundled;
pub mod cli;
mod parameters;
#[cfg(test)]
mod reference;
pub mod server;

pub use ferrokit_module as module;
pub use ferrokit_protocol as resp;
pub use ferrokit_server_core::configuration::config::{AppendFsync, Config, Limits};
pub use ferrokit_server_core::configuration::settings::Settings;
pub use ferrokit_server_core::configuration::{config, logs, start_up};
pub use ferrokit_server_core::use_mimalloc;
#[doc(hidden)]
pub use ferrokit_server_core::use_mimalloc_before_main;
pub use server::{Server, StopSignal, background, fuzzing, supervisor};

/// Defines the `main` of a program that is `ferrokit-server` with these [modules](module::Module).
///
/// ```ignore
/// ferrokit_server::main!(my_module::module(), another::module());
/// ```
#[macro_export]
macro_rules! main {
    ($($module:expr),* $(,)?) => {
        $crate::use_mimalloc_before_main!();

        fn main() -> ::std::process::ExitCode {
            $crate::server::run(::std::vec![$($module),*])
        }
    };
}
