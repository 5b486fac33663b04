//! [`Socket`]: a client's transport, which its connection shares with the queues of its worker.

use std::cell::{Ref, RefCell};
use std::sync::Arc;

use super::incoming::Receipt;
use super::outgoing::Delivery;
use super::transport::{PlainSocket, Transport};
use crate::clients::client::Client;

/// A transport and its state in each queue. No borrow is held across a wait.
pub(crate) struct Socket {
    pub transport: RefCell<Box<dyn Transport>>,
    /// Whether the socket may enter the queues.
    pub(crate) is_plain: bool,
    pub client: Arc<Client>,
    pub receipt: RefCell<Option<Receipt>>,
    pub(super) delivery: RefCell<Delivery>,
}

impl Socket {
    pub(crate) fn new(transport: Box<dyn Transport>, client: Arc<Client>) -> Self {
        Self {
            is_plain: transport.plain().is_some(),
            transport: RefCell::new(transport),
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

    /// The socket of a member of a queue.
    pub(super) fn plain(&self) -> Ref<'_, dyn PlainSocket> {
        Ref::map(self.transport.borrow(), |it| it.plain().expect("only plain sockets are queued"))
    }
}
