//! [`Wait`]: decides when a waiting operation tries again, and when it gives up.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use ferrokit_engine::{Error as EngineError, ErrorKind};
use ferrokit_redis::{Awaited, Result, Waiter};

use super::target::{Boxed, Call};

/// The timeout of an operation that tries once.
pub(super) const AT_ONCE: Option<Duration> = Some(Duration::ZERO);

pub(super) struct Wait<'k> {
    keys: &'k [&'k [u8]],
    awaited: Awaited,
    timeout: Option<Duration>,
    has_begun: bool,
    waiter: Option<Waiter>,
    timer: Option<Boxed<'static, ()>>,
}

impl<'k> Wait<'k> {
    pub(super) fn new(keys: &'k [&'k [u8]], awaited: Awaited, timeout: Option<Duration>) -> Self {
        // A clock could overflow on a timeout of centuries.
        let timeout = timeout.filter(|timeout| timeout.as_secs() <= u32::MAX.into());
        Self { keys, awaited, timeout, has_begun: false, waiter: None, timer: None }
    }

    /// Waits until the operation should try. Returns `false` if it should give up.
    pub(super) async fn turn(&mut self, call: &mut Call<'_, '_>) -> Result<bool> {
        let is_first = !std::mem::replace(&mut self.has_begun, true);
        if self.timeout == AT_ONCE || call.target.is_in_transaction() {
            return Ok(is_first);
        }
        if is_first && !call.view().0.has_earlier_waiters(self.keys) {
            return Ok(true);
        }
        let shared = &*call.target.kv.shared;
        let waiter = self.waiter.get_or_insert_with(|| {
            self.timer = self.timeout.map(|timeout| shared.store.env().timer.sleep(timeout));
            call.view().0.wait_for(self.keys, self.awaited)
        });
        let mut turn = Box::pin(waiter.turn(&shared.store));
        let mut closed = pin!(shared.closed.wait());
        poll_fn(|cx| {
            if closed.as_mut().poll(cx).is_ready() {
                let error = EngineError::new(ErrorKind::Closed, "wait", "the store was closed");
                return Poll::Ready(Err(error.into()));
            }
            // The timer comes first, because a busy key may give useless turns without end.
            if self.timer.as_mut().is_some_and(|timer| timer.as_mut().poll(cx).is_ready()) {
                return Poll::Ready(Ok(false));
            }
            turn.as_mut().poll(cx).map_ok(|()| true)
        })
        .await
    }
}
