//! [`Budget`]: the time and memory of one query.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use ferrokit_cypher::{Error, ErrorKind, Result};
use ferrokit_module::env::Env;
use ferrokit_module::pace;
use ferrokit_module::work::{Purpose, Reservation};

use super::Waiter;

/// The reservation keeps so much in hand, because rows come and go all the time.
const SPARE_BYTES: usize = 256 << 10;

/// What a query may use. `None` is no limit.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Limits {
    pub(crate) time: Option<Duration>,
    pub(crate) bytes: Option<usize>,
}

pub(crate) struct Budget {
    limits: Limits,
    held_bytes: usize,
    memory: Reservation,
}

impl Budget {
    pub(crate) fn new(limits: Limits) -> Self {
        Self { limits, held_bytes: 0, memory: Reservation::default() }
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    pub(crate) fn check_time(&self, elapsed: Duration) -> Result<()> {
        if self.limits.time.is_some_and(|limit| elapsed > limit) {
            return Err(timed_out());
        }
        Ok(())
    }

    pub(crate) fn reserve(&mut self, bytes: usize) -> Result<()> {
        let total = self.held_bytes.saturating_add(bytes);
        if self.limits.bytes.is_some_and(|limit| total > limit) {
            return Err(Error::new(ErrorKind::Limit, "Query's mem consumption exceeded capacity"));
        }
        let covered = self.memory.cover(Purpose::Queries, total);
        covered.map_err(|stop| Error::new(ErrorKind::Limit, stop.0))?;
        self.held_bytes = total;
        Ok(())
    }

    /// For memory that the query can do without. Returns whether it has got it.
    pub(crate) fn try_reserve(&mut self, bytes: usize) -> bool {
        let total = self.held_bytes.saturating_add(bytes);
        self.limits.bytes.is_none_or(|limit| total <= limit)
            && self.memory.try_cover(Purpose::Queries, total).is_ok()
            && self.reserve(bytes).is_ok()
    }

    pub(crate) fn release(&mut self, bytes: usize) {
        self.held_bytes = self.held_bytes.saturating_sub(bytes);
        self.memory.shrink_to(self.held_bytes.saturating_add(SPARE_BYTES));
    }
}

impl Waiter<'_> {
    /// Waits for something that another query may keep for long.
    pub(crate) fn wait_within<T>(
        &self,
        env: &Env,
        time: Option<Duration>,
        future: impl Future<Output = T>,
    ) -> Result<T> {
        let Some(time) = time else { return Ok(self.wait(future)) };
        let mut future = pin!(future);
        // Most queries need no timer.
        if let Poll::Ready(output) = self.wait(poll_fn(|cx| Poll::Ready(future.as_mut().poll(cx))))
        {
            return Ok(output);
        }
        self.wait(pace::before(pin!(env.timer.sleep(time)), future)).ok_or_else(timed_out)
    }
}

fn timed_out() -> Error {
    Error::new(ErrorKind::Limit, "Query timed out")
}
