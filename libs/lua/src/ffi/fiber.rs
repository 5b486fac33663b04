//! [`Fiber`]: a call of Lua that can wait for its host.
//!
//! Lua 5.1 cannot yield across `pcall` or from a hook. So a call runs on a machine stack of its
//! own, which can be left at any depth. The host's futures lie on that stack and are polled there,
//! so the call leaves it only while one of them is pending.

use std::any::Any;
use std::cell::Cell;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::{Pin, pin};
use std::ptr::NonNull;
use std::task::{Context, Poll, Waker};

use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult, Yielder};
use mlua_sys as sys;

use super::{Raise, Stack, State};
use crate::host::{BlockingHost, Stop};

const CANCELLED: Stop = Stop("the script was cancelled");
const NO_HOST: Stop = Stop("the script has no server");
const PANICKED: Stop = Stop("the server has failed");

/// What a fiber shares with the functions that run on it.
#[derive(Default)]
pub(super) struct FiberState {
    /// Set while the call runs or waits.
    yielder: Cell<Option<NonNull<Yielder<(), ()>>>>,
    /// Set while a fiber borrows the host, and no function uses it.
    host: Cell<Option<NonNull<dyn BlockingHost>>>,
    /// Set while the fiber is polled.
    waker: Cell<Option<NonNull<Waker>>>,
    pub(super) stop: Cell<Option<Stop>>,
    /// A panic of the host. It goes on outside the fiber, because C frames cannot be unwound.
    panic: Cell<Option<Box<dyn Any + Send>>>,
}

/// A call in progress. Its result says whether the function has returned. Dropping it stops the
/// script.
pub(crate) struct Fiber<'s> {
    state: &'s mut State,
    coroutine: Option<Coroutine<(), (), bool, DefaultStack>>,
    host: PhantomData<&'s mut dyn BlockingHost>,
}

impl State {
    /// Prepares a call. The stack holds an error handler, a function and its arguments. Afterwards
    /// it holds the handler, and the result or the error.
    pub(crate) fn begin<'s>(&'s mut self, host: Option<&'s mut dyn BlockingHost>) -> Fiber<'s> {
        self.begin_and_finish(host, |_| true)
    }

    /// Like [`begin`](Self::begin). `finish` gets the result on the fiber, where it can pause. It
    /// returns false if it has replaced the result by an error.
    pub(crate) fn begin_and_finish<'s>(
        &'s mut self,
        host: Option<&'s mut dyn BlockingHost>,
        finish: fn(&mut Stack<'_>) -> bool,
    ) -> Fiber<'s> {
        let arguments = self.stack().top() - 2;
        assert!(arguments >= 0, "a call needs a handler and a function");
        // SAFETY: Only the lifetime changes. The fiber borrows the host for that long, and only
        // functions that run on the fiber use the pointer.
        let host = host.map(|host| unsafe {
            std::mem::transmute::<NonNull<dyn BlockingHost + 's>, NonNull<dyn BlockingHost>>(
                host.into(),
            )
        });
        self.shared().fiber.host.set(host);
        self.shared().fiber.stop.set(None);
        let lua = self.lua;
        let shared = self.shared;
        let body = move |yielder: &Yielder<(), ()>, ()| {
            // SAFETY: Only the fiber runs this, while it borrows the state. The stack was checked
            // above, and `lua_pcall` catches every error.
            unsafe {
                let shared = shared.as_ref();
                shared.fiber.yielder.set(Some(yielder.into()));
                shared.meter.clear();
                shared.meter.wind_up(lua);
                shared.may_fail.set(true);
                let status = sys::lua_pcall(lua, arguments, 1, 1);
                shared.may_fail.set(false);
                let has_returned = status == 0 && finish(&mut Stack::new(lua, 0));
                shared.fiber.yielder.set(None);
                has_returned
            }
        };
        let coroutine = self.machine_stack.take().map(|stack| Coroutine::with_stack(stack, body));
        Fiber { state: self, coroutine, host: PhantomData }
    }
}

impl Fiber<'_> {
    fn resume(&mut self) -> Poll<bool> {
        match self.coroutine.as_mut().filter(|it| !it.done()).map(|it| it.resume(())) {
            Some(CoroutineResult::Yield(())) => Poll::Pending,
            Some(CoroutineResult::Return(has_returned)) => Poll::Ready(has_returned),
            None => Poll::Ready(false),
        }
    }
}

impl Future for Fiber<'_> {
    type Output = bool;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<bool> {
        self.state.shared().fiber.waker.set(Some(cx.waker().into()));
        let polled = self.resume();
        let shared = &self.state.shared().fiber;
        shared.waker.set(None);
        if let Some(panic) = shared.panic.take() {
            resume_unwind(panic);
        }
        polled
    }
}

impl Drop for Fiber<'_> {
    fn drop(&mut self) {
        // C frames cannot be unwound from outside, so the script has to end by an error.
        self.state.shared().fiber.waker.set(None);
        self.state.shared().fiber.stop.set(Some(CANCELLED));
        while self.resume().is_pending() {}
        self.state.shared().fiber.host.set(None);
        self.state.shared().fiber.panic.set(None);
        self.state.machine_stack = self.coroutine.take().map(Coroutine::into_stack);
    }
}

/// Lets a function that runs on a fiber wait for a future.
#[derive(Clone, Copy)]
pub(crate) struct Waiter<'f>(&'f FiberState);

impl Waiter<'_> {
    /// Returns the future's result. If the fiber is dropped first, so is the future.
    pub(crate) fn wait<T>(self, future: impl Future<Output = Result<T, Stop>>) -> Result<T, Stop> {
        let mut future = pin!(future);
        while let (Some(waker), Some(yielder)) = (self.0.waker.get(), self.0.yielder.get()) {
            // SAFETY: The waker is set only during the poll that lends it, and this use ends before
            // the fiber is left.
            let mut cx = Context::from_waker(unsafe { waker.as_ref() });
            if let Poll::Ready(result) = future.as_mut().poll(&mut cx) {
                return result;
            }
            // SAFETY: The yielder is set only while its fiber borrows the state. So this function
            // runs on that fiber.
            unsafe { yielder.as_ref() }.suspend(());
        }
        Err(CANCELLED)
    }
}

impl FiberState {
    fn with_host<T>(
        &self,
        ask: impl FnOnce(&mut dyn BlockingHost, Waiter<'_>) -> Result<T, Stop>,
    ) -> Result<T, Stop> {
        let mut host = self.host.take().ok_or(NO_HOST)?;
        // SAFETY: The pointer is set only while a fiber borrows the host. It is taken during this
        // use, so there is no other.
        let ask = || ask(unsafe { host.as_mut() }, Waiter(self));
        let answer = catch_unwind(AssertUnwindSafe(ask)).unwrap_or_else(|panic| {
            self.panic.set(Some(panic));
            Err(PANICKED)
        });
        self.host.set(Some(host));
        answer
    }
}

impl Stack<'_> {
    /// Calls `ask` with the host. Fails if the host stops the script.
    pub(crate) fn with_host<T>(
        &mut self,
        ask: impl FnOnce(&mut Self, &mut dyn BlockingHost, Waiter<'_>) -> Result<T, Stop>,
    ) -> Result<T, Raise> {
        let fiber = &self.shared.fiber;
        let answer = fiber.with_host(|host, waiter| ask(self, host, waiter));
        answer.map_err(|stop| self.stop(stop))
    }

    /// Lets the host run other tasks, or stop the script. Nothing else can reach the Lua state
    /// meanwhile, so borrowed strings stay.
    #[cold]
    pub(crate) fn pause(&self) -> Result<(), Raise> {
        self.check_stop()?;
        self.shared.meter.clear();
        let answer = self.shared.fiber.with_host(|host, waiter| host.pause(waiter));
        let was_late = answer.map_err(|stop| self.stop(stop))?;
        self.shared.meter.adapt(was_late);
        Ok(())
    }
}
