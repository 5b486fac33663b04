//! A sandboxed Lua 5.1 with the scripting API of Redis. The crate has no keys, no sockets and no
//! async runtime: a [`Host`] runs the commands of a script, and may take its time.
//!
//! | module | subject |
//! |---|---|
//! | `interpreter` | [`Interpreter`]: compiles and runs scripts and libraries of functions |
//! | `host` | [`Host`]: what a running script asks of its server |
//! | `sandbox` | the environment of scripts |
//! | `libraries` | `redis`, `cjson`, `cmsgpack`, `struct`, `bit`, `math.random`, and those of Lua's functions that can run long |
//! | `from_resp`, `to_resp` | conversions between replies and Lua values |
//! | `flags` | [`Flags`]: what a script declares about itself |
//! | `numbers` | numbers as text |
//! | `run_state` | what lasts for one run of a script |
//! | `ffi` | Lua's C API, and all unsafe code |

#![deny(unsafe_code)]

#[expect(unsafe_code, reason = "Lua is a C library")]
mod ffi;
mod flags;
mod from_resp;
mod host;
mod interpreter;
mod libraries;
mod numbers;
mod run_state;
mod sandbox;
mod to_resp;

pub use flags::Flags;
pub use host::{Host, LogLevel, Protocol, Stop};
pub use interpreter::{Call, Chunk, Entry, Interpreter, Options};
pub use libraries::register::{Function, check_name};
pub use to_resp::Answer;

/// The name of a script: its SHA-1 in hexadecimal digits of lower case.
pub fn digest(code: &[u8]) -> [u8; 40] {
    hexadecimal(sha1_smol::Sha1::from(code).digest())
}

fn hexadecimal(digest: sha1_smol::Digest) -> [u8; 40] {
    let bytes = digest.bytes();
    std::array::from_fn(|index| {
        let shift = if index % 2 == 0 { 4 } else { 0 };
        b"0123456789abcdef"[usize::from(bytes[index / 2] >> shift & 15)]
    })
}
