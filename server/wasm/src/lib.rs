//! A sandbox for WebAssembly functions that run Redis commands, on the interpreter wasmi. The crate
//! has no keys, no sockets and no async runtime: a [`Host`] runs the commands, and may take its time.
//!
//! | module | subject |
//! |---|---|
//! | `module` | [`Module`]: compiled code with its [`Function`]s |
//! | `outline`, `branches`, `rewrite`, `fuel_checks` | what is read and changed in a module before it is compiled |
//! | `declarations` | the flags and descriptions of functions |
//! | `sandbox` | [`Sandbox`]: runs calls, and keeps instances for the next ones |
//! | `instance` | runs a guest in slices of fuel, and resets it |
//! | `imports`, `call_state` | the functions that a guest can import, and what they work on |
//! | `command_result`, `answer` | the reply of a command to the guest, and that of the guest |
//! | `host` | [`Host`]: what a running guest asks of its server |

#![forbid(unsafe_code)]

mod answer;
mod branches;
mod call_state;
mod command_result;
mod declarations;
mod fuel_checks;
mod host;
mod imports;
mod instance;
mod module;
mod outline;
mod rewrite;
mod sandbox;

pub use answer::Answer;
pub use declarations::Function;
pub use host::{Host, Stop};
pub use module::{InvalidModule, Module};
pub use sandbox::{Call, Limits, Sandbox};

/// The most of each buffer that is kept between calls.
const KEPT_BUFFER_BYTES: usize = 16 << 10;
