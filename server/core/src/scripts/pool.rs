//! [`Pool`]: the Lua interpreters and WebAssembly sandboxes of the workers.
//!
//! A worker needs a second interpreter only while a script is suspended in the first.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use ferrokit_lua::{Interpreter, Options};
use ferrokit_redis::Result;
use ferrokit_work::bytes_to_hold;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::refusal;
use super::wasm::Sandbox;
use crate::configuration::REDIS_VERSION;
use crate::system::lock;

/// The most scripts that one worker runs at a time.
const INTERPRETERS_MAX: usize = 8;
/// A larger interpreter is not reused. This also bounds the compiled scripts that it keeps.
const KEPT_BYTES_MAX: usize = 64 << 20;
/// A smaller one is reused however little memory the server has.
const ALWAYS_KEPT_BYTES: usize = 1 << 20;
/// The memory of an interpreter, unless it runs the scripts of a named tenant.
const LUA_BYTES_MAX: usize = 1 << 30;

pub(super) fn new_interpreter() -> Result<Interpreter> {
    interpreter_within(LUA_BYTES_MAX)
}

fn interpreter_within(memory_bytes_max: usize) -> Result<Interpreter> {
    Interpreter::new(Options { memory_bytes_max, redis_version: REDIS_VERSION }).map_err(refusal)
}

/// Aligned, so that workers share no cache line.
#[repr(align(128))]
struct WorkerPool {
    idle: Mutex<Vec<Interpreter>>,
    sandboxes: Mutex<Vec<Sandbox>>,
    permits: Semaphore,
    /// The memory limit of the idle interpreters, and of new ones. It changes under the lock of `idle`.
    lua_bytes_max: AtomicUsize,
}

impl WorkerPool {
    #[inline]
    async fn permit(&self) -> Option<SemaphorePermit<'_>> {
        // `acquire` uses up the task's budget, which would make it yield while it holds keys.
        match self.permits.try_acquire() {
            Ok(permit) => Some(permit),
            Err(_) => self.permits.acquire().await.ok(),
        }
    }
}

/// The interpreters that run no script, by worker.
pub(crate) struct Pool(Box<[WorkerPool]>);

impl Pool {
    pub(crate) fn new(workers: usize) -> Self {
        let new = |_| WorkerPool {
            idle: Mutex::default(),
            sandboxes: Mutex::default(),
            permits: Semaphore::new(INTERPRETERS_MAX),
            lua_bytes_max: LUA_BYTES_MAX.into(),
        };
        Self((0..workers).map(new).collect())
    }

    /// Waits until the worker may run another script.
    pub(crate) async fn lease(&self, worker: usize) -> Result<Lease<'_>> {
        let pool = &self.0[worker];
        let permit = pool.permit().await;
        let bytes_max = pool.lua_bytes_max.load(Ordering::Relaxed);
        let idle = lock(&pool.idle).pop();
        let interpreter = idle.map_or_else(|| interpreter_within(bytes_max), Ok)?;
        Ok(Lease { interpreter, bytes_max, pool, _permit: permit })
    }

    /// Limits the memory of each Lua script that begins from now on.
    pub(crate) fn set_lua_bytes_max(&self, bytes_max: usize) {
        for pool in &self.0 {
            let mut idle = lock(&pool.idle);
            if pool.lua_bytes_max.swap(bytes_max, Ordering::Relaxed) != bytes_max {
                idle.drain(..).for_each(discard);
            }
        }
    }

    /// Like [`Self::lease`], for a WebAssembly function.
    pub(crate) async fn lease_sandbox(&self, worker: usize) -> SandboxLease<'_> {
        let pool = &self.0[worker];
        let permit = pool.permit().await;
        let sandbox = lock(&pool.sandboxes).pop().unwrap_or_default();
        SandboxLease { sandbox, pool, _permit: permit }
    }

    /// The memory of the idle sandboxes.
    pub(crate) fn sandbox_bytes(&self) -> u64 {
        let bytes = |pool: &WorkerPool| {
            lock(&pool.sandboxes).iter().map(Sandbox::memory_bytes).sum::<usize>()
        };
        self.0.iter().map(bytes).sum::<usize>() as u64
    }

    /// Drops the idle interpreters, with the code that they have compiled.
    pub(crate) fn clear(&self) {
        for pool in &self.0 {
            let idle = std::mem::take(&mut *lock(&pool.idle));
            idle.into_iter().for_each(discard);
            let sandboxes = std::mem::take(&mut *lock(&pool.sandboxes));
            let bytes = sandboxes.iter().map(Sandbox::memory_bytes).sum();
            crate::system::lazy_free::free(sandboxes, bytes);
        }
    }

    /// The memory of the idle interpreters.
    pub(crate) fn bytes(&self) -> u64 {
        let bytes = |pool: &WorkerPool| {
            lock(&pool.idle).iter().map(Interpreter::memory_bytes).sum::<usize>()
        };
        self.0.iter().map(bytes).sum::<usize>() as u64
    }
}

/// An interpreter in use. It is reused only if it is given back.
pub(crate) struct Lease<'p> {
    pub interpreter: Interpreter,
    bytes_max: usize,
    pool: &'p WorkerPool,
    _permit: Option<SemaphorePermit<'p>>,
}

impl Lease<'_> {
    pub(crate) fn give_back(mut self) {
        self.interpreter.release_memory();
        let mut idle = lock(&self.pool.idle);
        let is_current = self.bytes_max == self.pool.lua_bytes_max.load(Ordering::Relaxed);
        // Garbage counts against the limit of the next script, and no client pays for it.
        let bytes = self.interpreter.memory_bytes();
        let is_small = bytes <= KEPT_BYTES_MAX.min(self.bytes_max / 4)
            && (bytes <= ALWAYS_KEPT_BYTES || bytes <= bytes_to_hold() / INTERPRETERS_MAX);
        if is_current && is_small {
            idle.push(self.interpreter);
        } else {
            drop(idle);
            discard(self.interpreter);
        }
    }
}

/// A sandbox in use. It is reused only if it is given back.
pub(crate) struct SandboxLease<'p> {
    pub sandbox: Sandbox,
    pool: &'p WorkerPool,
    _permit: Option<SemaphorePermit<'p>>,
}

impl SandboxLease<'_> {
    pub(crate) fn give_back(self) {
        lock(&self.pool.sandboxes).push(self.sandbox);
    }
}

fn discard(interpreter: Interpreter) {
    crate::system::lazy_free::end(interpreter.memory_bytes(), move || drop(interpreter));
}
