//! [`Kafka`]: produces a batch to the partitions of one topic, and waits for all in-sync replicas.
//!
//! It uses the messages and connections of rskafka, but not its client. That takes a throttled
//! answer for a failure, and sends the stored records again.

mod connection;
mod partitioner;
mod producer;
mod requests;
mod settings;

use std::time::Duration;

use async_trait::async_trait;
use ferrokit_http::RETRY_AFTER_MAX;
use tokio::time::{Instant, sleep, timeout};
use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;

use self::producer::{Outcome, Producer, Spread};
pub(crate) use self::settings::Settings;
use crate::{Batch, Error, ErrorKind, Sink};

/// An attempt follows a change of leader by itself, after these pauses. Then the caller backs off.
const RETRY_PAUSES_MS: [u64; 3] = [20, 200, 600];
/// New partitions are used after so long, as in the Java client.
const METADATA_AGE_MAX: Duration = Duration::from_secs(300);

pub(crate) struct Kafka {
    settings: Settings,
    timeout: Duration,
    /// Absent after a failure, because a connection may hang, and the metadata may be wrong.
    producer: Option<Producer>,
    /// A broker that throttles reads no request until then (KIP-219).
    muted_until: Instant,
}

impl Kafka {
    pub(crate) fn open(settings: &Settings, timeout: Duration) -> Result<Self, Error> {
        settings.security()?;
        Ok(Self {
            settings: settings.clone(),
            timeout,
            producer: None,
            muted_until: Instant::now(),
        })
    }

    async fn attempt(&mut self, batch: Batch<'_>, spread: Spread) -> Result<(), Error> {
        let mut messages = Vec::from_iter(batch.messages);
        let mut pauses = RETRY_PAUSES_MS.map(Duration::from_millis).into_iter();
        loop {
            let producer = self.take_producer().await?;
            let Outcome { unsent, mut failures, pause } =
                producer.produce(&batch, &messages, spread).await;
            self.muted_until = Instant::now() + pause.min(RETRY_AFTER_MAX);
            if failures.iter().all(|failure| failure.error.kind == ErrorKind::Rejected) {
                self.producer = Some(producer);
            }
            let is_outdated = failures.iter().all(|failure| failure.is_outdated);
            let Some(failure) = failures.pop() else { return Ok(()) };
            match pauses.next().filter(|_| is_outdated) {
                Some(retry_pause) => sleep(retry_pause.max(pause)).await,
                None => return Err(failure.error),
            }
            if spread == Spread::ByKey {
                messages = unsent;
            }
        }
    }

    async fn take_producer(&mut self) -> Result<Producer, Error> {
        match self.producer.take().filter(|it| it.connected_at.elapsed() < METADATA_AGE_MAX) {
            Some(producer) => Ok(producer),
            None => Producer::connect(&self.settings).await,
        }
    }

    async fn deliver(&mut self, batch: Batch<'_>, spread: Spread) -> Result<(), Error> {
        // The pause may be longer than an attempt can take.
        let pause = self.muted_until.saturating_duration_since(Instant::now());
        if !pause.is_zero() {
            let mut error = Error::throttled("the quota of the broker is used up");
            error.retry_after = Some(pause);
            return Err(error);
        }
        let limit = self.timeout;
        // rskafka would log each connection. The caller logs the outcome.
        let attempt = self.attempt(batch, spread).with_subscriber(NoSubscriber::new());
        let outcome = timeout(limit, attempt).await;
        outcome.map_err(|_| Error::unavailable("no answer within timeout_ms"))?
    }
}

#[async_trait(?Send)]
impl Sink for Kafka {
    async fn send(&mut self, batch: Batch<'_>) -> Result<(), Error> {
        self.deliver(batch, Spread::ByKey).await
    }

    async fn send_to_all(&mut self, batch: Batch<'_>) -> Result<(), Error> {
        self.deliver(batch, Spread::ToAll).await
    }
}
