//! [`Socket`]: a client's socket, which its connection shares with the queues of its worker.

use std::cell::RefCell;
use std::io;
use std::sync::Arc;

use tokio::io::Interest;
use tokio::net::TcpStream;

use crate::client::Client;
use crate::incoming::Receipt;
use crate::outgoing::Delivery;

/// A socket and its state in each queue. No borrow is held across a wait.
pub(crate) struct Socket {
    pub(crate) stream: RefCell<TcpStream>,
    pub(crate) client: Arc<Client>,
    pub(crate) receipt: RefCell<Option<Receipt>>,
    pub(crate) delivery: RefCell<Delivery>,
}

impl Socket {
    pub(crate) fn new(stream: TcpStream, client: Arc<Client>) -> Self {
        Self {
            stream: RefCell::new(stream),
            client,
            receipt: RefCell::default(),
            delivery: RefCell::default(),
        }
    }

    /// Whether the last queued reply has left in full.
    pub(crate) fn is_settled(&self) -> bool {
        matches!(*self.delivery.borrow(), Delivery::Sent)
    }

    /// Whether the connection has to send the rest of a reply itself.
    pub(crate) fn has_returned_bytes(&self) -> bool {
        matches!(*self.delivery.borrow(), Delivery::Returned(_))
    }

    /// Tells the runtime that a read has emptied the socket. The runtime must not have polled the
    /// sockets since that read, or the news of later bytes would be lost.
    pub(crate) fn clear_readiness(&self) {
        let is_empty = || Err::<(), _>(io::ErrorKind::WouldBlock.into());
        let _ = self.stream.borrow().try_io(Interest::READABLE, is_empty);
    }
}
