//! [`Wait`]: how a handler makes its client wait, for keys or for work elsewhere.
//!
//! A handler holds locks, and delays the moves of slots while it runs. So it does not await anything
//! slow. It says what it waits for, and returns without a reply. The server waits, checks the request
//! again, and calls the handler anew with the state that it has left.

use std::any::Any;
use std::pin::Pin;
use std::time::Duration;

use crate::handler::Call;

/// What one run of a handler leaves for the next.
pub type WaitState = Box<dyn Any + Send>;

/// What a client waits for. [`Call::wait_for_keys`] and [`Call::wait_for`] make it.
pub enum Wait {
    /// A write or the removal of a key of the request.
    Keys {
        /// `None` is no limit.
        timeout: Option<Duration>,
        /// What the next run gets.
        state: WaitState,
    },
    /// A future, whose output the next run gets.
    Work(Pin<Box<dyn Future<Output = WaitState> + Send>>),
}

impl Call<'_> {
    /// Makes the client wait until a key of the request is written or removed, as BLPOP does. The
    /// handler then runs again, and finds `state` in [`take_resumed`](Self::take_resumed). It also
    /// runs once a second, so that it notices an expiry.
    ///
    /// The timeout of the request's first such wait holds for all. When it is over, or at CLIENT
    /// UNBLOCK, the handler runs a last time, with [`may_wait`](Self::may_wait) false.
    ///
    /// The command needs [`Flags::BLOCKING`](crate::Flags::BLOCKING). The run that calls this must
    /// write neither data nor a reply.
    pub fn wait_for_keys(&mut self, timeout: Option<Duration>, state: impl Any + Send) {
        self.wait = Some(Box::new(Wait::Keys { timeout, state: Box::new(state) }));
    }

    /// Makes the client wait for work that happens elsewhere, such as a request to another service.
    /// The handler then runs again, and finds the output in [`take_resumed`](Self::take_resumed).
    ///
    /// The client's thread polls the future, so it must not block. It needs a time limit of its own.
    /// It is dropped when the client leaves or the server stops, and at CLIENT UNBLOCK, which answers
    /// with an error.
    ///
    /// The run that calls this must write neither data nor a reply.
    pub fn wait_for<T: Any + Send>(&mut self, work: impl Future<Output = T> + Send + 'static) {
        let work = async move { Box::new(work.await) as WaitState };
        self.wait = Some(Box::new(Wait::Work(Box::pin(work))));
    }

    /// Takes what the last wait has left, if that is a `T`. The first run of a request has nothing.
    pub fn take_resumed<T: Any>(&mut self) -> Option<T> {
        let state = self.resumed.take_if(|state| state.is::<T>())?;
        state.downcast().ok().map(|state| *state)
    }
}
