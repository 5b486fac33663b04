//! [`Outbox`]: the frames that wait for a gRPC stream. Each message takes all that have gathered.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use futures_util::Stream;
use futures_util::stream::poll_fn;

use crate::lock;
use crate::wire::{Frame, Frames};

/// A message ends with the frame that reaches this size.
const MESSAGE_BYTES: usize = 1 << 20;

/// The callers bound it: each waits for its answer.
#[derive(Default)]
pub(super) struct Outbox(Mutex<State>);

#[derive(Default)]
struct State {
    frames: VecDeque<Frame>,
    stream: Option<Waker>,
    is_open: bool,
    is_closed: bool,
}

impl Outbox {
    /// A closed outbox drops the frame.
    pub(super) fn push(&self, frame: Frame) {
        self.change(|state| {
            if !state.is_closed {
                state.frames.push_back(frame);
            }
        });
    }

    /// Takes a frame back, unless it has left.
    pub(super) fn withdraw(&self, id: u64) {
        lock(&self.0).frames.retain(|frame| frame.id != id);
    }

    /// Lets frames leave.
    pub(super) fn open(&self) {
        self.change(|state| state.is_open = true);
    }

    /// Ends the stream, and returns the frames that never left.
    pub(super) fn close(&self) -> VecDeque<Frame> {
        self.change(|state| {
            state.is_closed = true;
            std::mem::take(&mut state.frames)
        })
    }

    pub(super) fn stream(self: Arc<Self>) -> impl Stream<Item = Frames> + Send {
        poll_fn(move |context| self.poll_message(context))
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = lock(&self.0);
        let result = change(&mut state);
        let stream = state.stream.take();
        drop(state);
        stream.into_iter().for_each(Waker::wake);
        result
    }

    fn poll_message(&self, context: &Context<'_>) -> Poll<Option<Frames>> {
        let mut state = lock(&self.0);
        if state.is_closed {
            return Poll::Ready(None);
        }
        if state.frames.is_empty() || !state.is_open {
            state.stream = Some(context.waker().clone());
            return Poll::Pending;
        }
        let mut frames = Vec::new();
        let mut bytes = 0;
        while bytes < MESSAGE_BYTES
            && let Some(frame) = state.frames.pop_front()
        {
            bytes += frame.body.len();
            frames.push(frame);
        }
        Poll::Ready(Some(Frames { frames }))
    }
}
