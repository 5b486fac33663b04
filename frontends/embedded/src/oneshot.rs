//! [`oneshot`]: a channel that sends one value from a thread to a future.

use std::future::poll_fn;
use std::io;
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};

use ferrokit_engine::Env;
use ferrokit_primitives::lock;

struct Slot<T> {
    value: Option<T>,
    is_sender_gone: bool,
    receiver: Option<Waker>,
}

/// Sends the value. If it is dropped before, the receiver gets `None`.
pub(crate) struct Sender<T>(Arc<Mutex<Slot<T>>>);

impl<T> Sender<T> {
    pub(crate) fn send(self, value: T) {
        lock(&self.0).value = Some(value);
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let mut slot = lock(&self.0);
        slot.is_sender_gone = true;
        let receiver = slot.receiver.take();
        drop(slot);
        receiver.into_iter().for_each(Waker::wake);
    }
}

/// A sender, and the future that receives its value.
pub(crate) fn oneshot<T: Send>() -> (Sender<T>, impl Future<Output = Option<T>> + Send) {
    let slot = Arc::new(Mutex::new(Slot { value: None, is_sender_gone: false, receiver: None }));
    let sender = Sender(Arc::clone(&slot));
    let receiver = poll_fn(move |cx| {
        let mut slot = lock(&slot);
        if slot.is_sender_gone {
            return Poll::Ready(slot.value.take());
        }
        slot.receiver = Some(cx.waker().clone());
        Poll::Pending
    });
    (sender, receiver)
}

/// Runs blocking work on a new thread.
pub(crate) async fn on_thread<T: Send + 'static>(
    env: &Env,
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let (sender, receiver) = oneshot();
    env.spawner.spawn(name, Box::new(move || sender.send(work())))?;
    receiver.await.ok_or_else(|| io::Error::other("the thread panicked"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ferrokit_engine::block_on;

    #[test]
    fn a_value_comes_from_another_thread_or_never() {
        let spawner = Env::system().spawner;
        let (sender, receiver) = oneshot();
        let thread = spawner.spawn("sender", Box::new(move || sender.send(7))).unwrap();
        assert_eq!(block_on(receiver), Some(7));
        thread.join().unwrap();
        let (sender, receiver) = oneshot::<u8>();
        let thread = spawner.spawn("dropper", Box::new(move || drop(sender))).unwrap();
        assert_eq!(block_on(receiver), None);
        thread.join().unwrap();
    }
}
