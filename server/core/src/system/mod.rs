//! The process that the server runs in: its memory, its threads, its descriptors and its clocks.

#[expect(unsafe_code, reason = "the allocator of the process")]
pub mod allocator;
pub(crate) mod descriptors;
mod instance;
pub(crate) mod lazy_free;
mod micros_clock;
pub mod pool;
pub(crate) mod process;
mod quiet;
pub(crate) mod room;
pub mod rounds;
#[cfg_attr(target_os = "linux", expect(unsafe_code, reason = "system calls that rustix lacks"))]
pub(crate) mod time_slice;

use std::pin::Pin;

pub use ferrokit_primitives::lock;
pub(crate) use instance::Instance;

/// A rare future that only features await. Its box keeps each of them from compiling it again.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
