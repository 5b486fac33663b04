//! [`Waiters`]: the claims and writes that wait for the locks of one stripe.
//!
//! A release wakes all of them, except those that stand *in line*. Of these it wakes the first whose
//! key is free, since the others would mostly find their key taken again. That one wakes the next
//! when its [`Turn`] ends, whether it has got its keys or not. So while a key is free, the line for
//! it has a waiter that is awake.

use std::future::poll_fn;
use std::task::{Context, Poll, Waker};

use ferrokit_primitives::lock;

use super::Stripe;
use crate::concurrency::key_name::KeyName;
use crate::concurrency::named_locks::{ClaimId, NamedLocks};

/// In the order of their arrival. Boxed, because a stripe should be small.
#[derive(Default)]
pub(super) struct Waiters(Option<Box<Lists>>);

#[derive(Default)]
struct Lists {
    outside_line: Vec<Waker>,
    line: Vec<InLine>,
}

struct InLine {
    ticket: ClaimId,
    key: KeyName,
    waker: Waker,
}

impl Waiters {
    pub(super) fn add(&mut self, cx: &Context<'_>) {
        let wakers = &mut self.0.get_or_insert_default().outside_line;
        if !wakers.iter().any(|waker| waker.will_wake(cx.waker())) {
            wakers.push(cx.waker().clone());
        }
    }

    /// A waiter that comes back gets its old place.
    fn line_up(&mut self, waiter: InLine) {
        let line = &mut self.0.get_or_insert_default().line;
        let place = line.partition_point(|it| it.ticket < waiter.ticket);
        line.insert(place, waiter);
    }

    fn leave_line(&mut self, ticket: ClaimId) {
        if let Some(lists) = &mut self.0
            && let Ok(place) = lists.line.binary_search_by_key(&ticket, |it| it.ticket)
        {
            lists.line.remove(place);
        }
    }

    /// Takes the first waiter of the line whose key is free.
    fn take_next(&mut self, locks: &NamedLocks) -> Option<Waker> {
        let line = &mut self.0.as_mut()?.line;
        let place = line.iter().position(|it| !locks.is_held(&it.key))?;
        Some(line.remove(place).waker)
    }

    /// Takes those that a release wakes.
    #[inline]
    pub(super) fn take_released(&mut self, locks: &NamedLocks) -> Self {
        let Some(lists) = self.0.as_mut().filter(|lists| !lists.line.is_empty()) else {
            return std::mem::take(self);
        };
        let mut outside_line = std::mem::take(&mut lists.outside_line);
        outside_line.extend(self.take_next(locks));
        Self(Some(Box::new(Lists { outside_line, line: Vec::new() })))
    }

    #[inline]
    pub(super) fn wake(self) {
        if let Some(lists) = self.0 {
            let in_line = lists.line.into_iter().map(|it| it.waker);
            lists.outside_line.into_iter().chain(in_line).for_each(Waker::wake);
        }
    }
}

/// A place in the line of a stripe, and then the right to try for the keys. Dropping it wakes the next.
pub(crate) struct Turn<'s> {
    stripe: &'s Stripe,
    ticket: ClaimId,
}

impl Stripe {
    /// Waits in line until no claim holds one of these keys. Lower tickets come first.
    pub(crate) async fn turn(&self, keys: &[KeyName], ticket: ClaimId) -> Turn<'_> {
        let turn = Turn { stripe: self, ticket };
        poll_fn(|cx| turn.poll(keys, cx)).await;
        turn
    }
}

impl Turn<'_> {
    fn poll(&self, keys: &[KeyName], cx: &Context<'_>) -> Poll<()> {
        let mut guard = lock(&self.stripe.state);
        let state = &mut *guard;
        state.waiters.leave_line(self.ticket);
        let Some(key) = keys.iter().find(|key| state.locks.is_held(key)) else {
            return Poll::Ready(());
        };
        let waiter = InLine { ticket: self.ticket, key: key.clone(), waker: cx.waker().clone() };
        state.waiters.line_up(waiter);
        // It may have been woken for another key, which is still free.
        let next = state.waiters.take_next(&state.locks);
        drop(guard);
        next.into_iter().for_each(Waker::wake);
        Poll::Pending
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut guard = lock(&self.stripe.state);
        let state = &mut *guard;
        state.waiters.leave_line(self.ticket);
        let next = state.waiters.take_next(&state.locks);
        drop(guard);
        next.into_iter().for_each(Waker::wake);
    }
}
