//! [`Instance`]: one run of a server, from its start to the request that it stop.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ferrokit_engine::Env;
use tokio::sync::Notify;

use super::micros_clock::MicrosClock;
use super::quiet::Quiet;

/// The identity, the age and the switches of a running server.
pub struct Instance {
    env: Env,
    /// 40 hexadecimal digits, new at each start.
    pub run_id: String,
    /// Seconds since the start, as of the last tick.
    pub(crate) uptime_secs: AtomicU64,
    micros: MicrosClock,
    /// Set by DEBUG PAUSE-CRON: of all periodic work, only the sync of `appendfsync everysec` is
    /// done.
    pub(crate) pauses_jobs: AtomicBool,
    /// Of the expiry cycle.
    pub(crate) quiet: Quiet,
    /// Notified when the server is asked to stop.
    pub(crate) shutdown_requested: Notify,
}

impl Instance {
    pub fn new(env: &Env) -> Self {
        Self {
            env: env.clone(),
            run_id: random_id(env),
            uptime_secs: AtomicU64::new(0),
            micros: MicrosClock::default(),
            pauses_jobs: AtomicBool::new(false),
            quiet: Quiet::default(),
            shutdown_requested: Notify::new(),
        }
    }

    /// The Unix time in microseconds.
    pub(crate) fn unix_micros(&self) -> u64 {
        self.micros.now(self.env.clock.now(), self.env.clock.monotonic())
    }

    /// Seconds since the start, to the second.
    pub fn uptime(&self) -> u64 {
        self.uptime_secs.load(Ordering::Relaxed)
    }

    /// Whether DEBUG PAUSE-CRON has stopped the periodic work.
    pub fn pauses_jobs(&self) -> bool {
        self.pauses_jobs.load(Ordering::Relaxed)
    }

    /// Asks for the server to be stopped.
    pub fn request_shutdown(&self) {
        self.shutdown_requested.notify_one();
    }
}

/// 40 hexadecimal digits.
fn random_id(env: &Env) -> String {
    let random = || env.random.next_u64();
    format!("{:016x}{:016x}{:08x}", random(), random(), random() as u32)
}
