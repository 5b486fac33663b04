//! WebAssembly functions, with the same hosts and answers as those in Lua.

#[cfg(not(feature = "wasm"))]
mod absent;
#[cfg(feature = "wasm")]
mod present;

use ferrokit_protocol::Protocol;

#[cfg(not(feature = "wasm"))]
pub use self::absent::{Module, Sandbox, compile};
#[cfg(feature = "wasm")]
pub use self::present::{Module, Sandbox, compile};
use crate::configuration::settings::Settings;

pub const IS_BUILT: bool = cfg!(feature = "wasm");

/// One call of a function.
pub struct Call<'c, I> {
    pub module: &'c Module,
    pub function: usize,
    /// The keys, then the other arguments.
    pub arguments: I,
    pub keys: usize,
    pub protocol: Protocol,
    pub settings: &'c Settings,
}
