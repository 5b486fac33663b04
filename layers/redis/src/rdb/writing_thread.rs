//! [`WritingThread`]: gives batches to the engine while the loader parses the next ones.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;

use ferrokit_engine::{Error, Result, WriteBatch, WriteOptions, block_on};

use crate::store::Store;
use crate::write_path::Write;

/// The batches that wait or are being written. They bridge the short stalls of either thread.
const BATCHES_MAX: usize = 16;
const OPERATION: &str = "rdb.load";

/// Writes a batch, and hands its part of the log to the operating system.
pub(super) async fn write(store: &Store, batch: &WriteBatch, options: &WriteOptions) -> Result<()> {
    let written = store.commit(Write::Batch(batch), options).await?;
    store.committed(written.ticket).await
}

pub(super) struct WritingThread {
    /// Both are `None` only in the drop.
    to_write: Option<Sender<WriteBatch>>,
    thread: Option<JoinHandle<()>>,
    written: Receiver<Result<WriteBatch>>,
    under_way: usize,
}

impl WritingThread {
    pub(super) fn start(store: &Store, options: WriteOptions) -> Result<Self> {
        // The thread cannot borrow the caller's store, and a plain batch needs none of its state.
        let own_store = Store::without_accesses(Arc::clone(store.engine()), store.env());
        let (to_write, batches) = channel::<WriteBatch>();
        let (give_back, written) = channel();
        let body = Box::new(move || {
            for batch in batches {
                let outcome = block_on(write(&own_store, &batch, &options));
                // The receiver lives until this thread is joined.
                let _ = give_back.send(outcome.map(|()| batch));
            }
        });
        let spawned = store.env().spawner.spawn("ferrokit-load", body);
        let thread = spawned.map_err(|error| Error::io(OPERATION, error))?;
        Ok(Self { to_write: Some(to_write), thread: Some(thread), written, under_way: 0 })
    }

    /// Takes a batch to write. Returns one that is written, or an empty one.
    pub(super) fn exchange(&mut self, batch: WriteBatch) -> Result<WriteBatch> {
        self.to_write.as_ref().and_then(|it| it.send(batch).ok()).ok_or_else(ended)?;
        self.under_way += 1;
        if self.under_way < BATCHES_MAX {
            return Ok(WriteBatch::new());
        }
        Ok(self.next_written()?.unwrap_or_default())
    }

    /// Waits for the oldest batch. `None` if all are written.
    pub(super) fn next_written(&mut self) -> Result<Option<WriteBatch>> {
        let Some(left) = self.under_way.checked_sub(1) else { return Ok(None) };
        self.under_way = left;
        self.written.recv().map_err(|_| ended())?.map(Some)
    }
}

/// After a failed load the store is cleared, and no write may follow that.
impl Drop for WritingThread {
    fn drop(&mut self) {
        self.to_write = None;
        // A panic of the thread has been reported as the end of its channels.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

fn ended() -> Error {
    Error::io(OPERATION, std::io::Error::other("the thread that writes has panicked"))
}
