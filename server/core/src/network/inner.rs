//! [`InnerListener`]: connections that a thread of this process opens for a client of its own.

use std::collections::VecDeque;
use std::os::unix::net::UnixStream;
use std::sync::Mutex;

use tokio::sync::Notify;

use crate::clients::client::Endpoints;
use crate::system::lock;

#[derive(Default)]
pub struct InnerListener {
    /// The thread waits for a reply on each, so its own limits bound them.
    waiting: Mutex<VecDeque<(UnixStream, Endpoints)>>,
    has_arrived: Notify,
}

impl InnerListener {
    pub fn add(&self, stream: UnixStream, ends: Endpoints) {
        lock(&self.waiting).push_back((stream, ends));
        self.has_arrived.notify_one();
    }

    pub async fn accept(&self) -> (UnixStream, Endpoints) {
        loop {
            if let Some(connection) = lock(&self.waiting).pop_front() {
                return connection;
            }
            self.has_arrived.notified().await;
        }
    }
}
