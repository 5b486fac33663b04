//! [`Reloader`]: gives a running node the secrets whose files have changed.
//!
//! It compares contents, not times or inodes, so it works however a file is replaced. Each secret is
//! taken or refused by itself: a broken certificate must not delay the revocation of a user.

use std::convert::Infallible;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferrokit_node::{Config, Node};
use ferrokit_service::metrics::metric;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::secrets::{Secret, Texts};

/// Changed files are taken once they have stayed the same for so long. A writer may be halfway.
const SETTLING_TIME: Duration = Duration::from_millis(250);

type Reading = Result<Texts, String>;

#[derive(Default)]
pub(crate) struct Figures {
    reloads: AtomicU64,
    failures: AtomicU64,
    stale: AtomicU64,
}

pub(crate) struct Reloader<'a> {
    pub(crate) node: &'a Node,
    /// With the secrets that are in use.
    pub(crate) config: Config,
    pub(crate) secrets: Vec<Secret>,
    pub(crate) figures: &'a Figures,
}

impl Reloader<'_> {
    /// Looks at the files after each `request`, and after each `period` unless that is zero.
    pub(crate) async fn run(mut self, period: Duration, request: &Notify) -> Infallible {
        let is_periodic = !period.is_zero() && !self.secrets.is_empty();
        let mut judged: Vec<Reading> = self.secrets.iter().map(|it| Ok(it.texts.clone())).collect();
        loop {
            let is_requested = tokio::select! {
                () = request.notified() => true,
                () = sleep(period), if is_periodic => false,
            };
            let readings = self.read_settled(&judged).await;
            if is_requested || readings != judged {
                self.take_all(&readings);
                judged = readings;
            }
        }
    }

    async fn read_settled(&self, judged: &[Reading]) -> Vec<Reading> {
        let mut readings = self.read().await;
        while readings != judged {
            sleep(SETTLING_TIME).await;
            let earlier = std::mem::replace(&mut readings, self.read().await);
            if earlier == readings {
                break;
            }
        }
        readings
    }

    /// A hung file system must not keep this thread from its signals.
    async fn read(&self) -> Vec<Reading> {
        let secrets = self.secrets.clone();
        let read = move || secrets.iter().map(Secret::read_again).collect();
        let readings = tokio::task::spawn_blocking(read).await;
        readings.unwrap_or_else(|error| vec![Err(error.to_string()); self.secrets.len()])
    }

    fn take_all(&mut self, readings: &[Reading]) {
        let mut refused: Vec<_> = readings.iter().enumerate().collect();
        refused.retain(|(index, reading)| self.take(*index, reading).is_err());
        // A secret may fit only after a later one, as when a token moves between two files.
        let mut stale = 0;
        for (index, reading) in refused {
            if let Err(error) = self.take(index, reading) {
                tracing::error!(%error, "a secret is refused, and the old one stays");
                stale += 1;
            }
        }
        self.figures.stale.store(stale, Relaxed);
        self.figures.failures.fetch_add(stale, Relaxed);
    }

    fn take(&mut self, index: usize, reading: &Reading) -> Result<(), String> {
        let secret = &mut self.secrets[index];
        let texts = reading.clone()?;
        if texts == secret.texts {
            return Ok(());
        }
        let files = secret.name();
        let mut config = self.config.clone();
        secret.apply(&texts, &mut config).map_err(|why| format!("{files}: {why}"))?;
        self.node.reload_secrets(&config).map_err(|why| format!("{files}: {why}"))?;
        self.config = config;
        secret.texts = texts;
        tracing::info!(files, "a secret is reloaded");
        self.figures.reloads.fetch_add(1, Relaxed);
        Ok(())
    }
}

impl Figures {
    pub(crate) fn write(&self, text: &mut String) {
        let help = "Changed secrets that were taken";
        metric(text, "node_secret_reloads_total", "counter", help, self.reloads.load(Relaxed));
        let help = "Changed secrets that were refused";
        metric(text, "node_secret_refusals_total", "counter", help, self.failures.load(Relaxed));
        let help = "Secrets whose files are refused now, so that older ones are in use";
        metric(text, "node_secrets_stale", "gauge", help, self.stale.load(Relaxed));
    }
}
