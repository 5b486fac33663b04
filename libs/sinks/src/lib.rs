//! Delivers batches of messages to a webhook or to a Kafka topic.
//!
//! An operator writes a [`Declaration`], which opens a [`Sink`]. The caller keeps the position, and
//! repeats a batch that has failed. So a message may arrive twice, and has an id for that.

#![forbid(unsafe_code)]

mod declaration;
mod error;
mod files;
#[cfg(feature = "kafka")]
mod kafka;
mod message;
mod webhook;

use async_trait::async_trait;

pub use declaration::Declaration;
pub use error::{Error, ErrorKind};
pub use message::{Batch, Message};

/// A destination outside the process.
#[async_trait(?Send)]
pub trait Sink {
    /// Completes when the destination has accepted all messages. It needs a tokio runtime, and ends
    /// within the declared timeout.
    ///
    /// # Errors
    /// If the destination has not accepted all. It may have some of them.
    async fn send(&mut self, batch: Batch<'_>) -> Result<(), Error>;

    /// Like [`send`](Self::send), but every [partition](Declaration::is_partitioned) gets each message.
    ///
    /// # Errors
    /// As `send`.
    async fn send_to_all(&mut self, batch: Batch<'_>) -> Result<(), Error> {
        self.send(batch).await
    }
}
