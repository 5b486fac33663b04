//! `archive-url`: the archiver that runs beside the engine, and what the server reports of it.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_archive::{Archive, ArchiveOptions, Archiver, note_unarchived_opening, time};
use ferrokit_engine::{EngineUrl, KvEngine, Result, UnixMillis};
use ferrokit_service::metrics::metric;

use super::Persistence;
use crate::configuration::settings::Settings;

/// How long a shutdown waits for the last upload.
const SHUTDOWN_PATIENCE: Duration = Duration::from_secs(10);

impl Persistence {
    /// Refuses an engine that cannot be archived, before it is opened.
    pub(super) fn check_archive(&self) -> Result<()> {
        let Some(archive) = self.archive() else { return Ok(()) };
        Archiver::check(&self.host, &self.engine_url()?, &archive, &self.archive_options())
    }

    /// Starts the archiver. Nothing may have been written to the engine yet.
    pub(super) fn start_archiver(&self, engine: &Arc<dyn KvEngine>) -> Result<()> {
        let url = self.engine_url()?;
        match self.archive() {
            Some(archive) => {
                let options = self.archive_options();
                let archiver = Archiver::start(&self.host, engine, &url, &archive, options)?;
                let is_first = self.archiver.set(archiver).is_ok();
                debug_assert!(is_first, "a server opens one engine");
                Ok(())
            }
            None if ferrokit_engines::is_read_only(&**engine) => Ok(()),
            None => note_unarchived_opening(&self.host, url.path()),
        }
    }

    /// Uploads the last writes, before the engine is closed.
    pub(super) fn stop_archiver(&self) {
        let Some(archiver) = self.archiver.get() else { return };
        if let Err(error) = archiver.catch_up(SHUTDOWN_PATIENCE) {
            tracing::error!(%error, "the archive lacks the last writes until the next start");
        }
        archiver.stop();
    }

    /// Applies the intervals, the retention and the size of the backlog.
    pub(crate) fn apply_archive_options(&self) -> Result<()> {
        self.archiver.get().map_or(Ok(()), |archiver| archiver.set_options(self.archive_options()))
    }

    /// The fields of INFO. Times are in seconds of Unix time, and 0 while nothing can be restored.
    pub(crate) fn archive_fields(&self) -> Vec<(&'static str, String)> {
        let mut fields = vec![("archive_enabled", u8::from(self.is_archiving()).to_string())];
        let Some(status) = self.archiver.get().map(Archiver::status) else { return fields };
        let error = status.error.as_ref().map(ToString::to_string).unwrap_or_default();
        fields.extend([
            ("archive_last_status", if status.error.is_some() { "err" } else { "ok" }.to_owned()),
            ("archive_last_error", error.replace(char::is_control, " ")),
            ("archive_failures", status.failures.to_string()),
            ("archive_gaps", status.gaps.to_string()),
            ("archive_lag_seconds", status.lag.as_secs().to_string()),
            ("archive_backlog_bytes", status.backlog_bytes.to_string()),
            ("archive_position", status.position.0.to_string()),
            ("archive_oldest_time", seconds(status.oldest).to_string()),
            ("archive_newest_time", seconds(status.newest).to_string()),
            ("archive_newest_moment", status.newest.map(time::format).unwrap_or_default()),
        ]);
        fields
    }

    /// Adds the same figures for Prometheus.
    pub(crate) fn add_archive_metrics(&self, out: &mut String) {
        let is_enabled = self.is_archiving().into();
        metric(out, "archive_enabled", "gauge", "Whether there is an archive-url", is_enabled);
        let Some(status) = self.archiver.get().map(Archiver::status) else { return };
        for (name, help, value) in [
            (
                "archive_last_status",
                "1 if archiving works, 0 if not",
                status.error.is_none().into(),
            ),
            ("archive_lag_seconds", "Time since all writes were restorable", status.lag.as_secs()),
            ("archive_backlog_bytes", "Log that waits for its upload", status.backlog_bytes),
            ("archive_oldest_time", "The first restorable moment", seconds(status.oldest)),
            ("archive_newest_time", "The last restorable moment", seconds(status.newest)),
        ] {
            metric(out, name, "gauge", help, value);
        }
        for (name, help, value) in [
            ("archive_failures_total", "Attempts of the archiver that failed", status.failures),
            ("archive_gaps_total", "Times that the archive began again", status.gaps),
        ] {
            metric(out, name, "counter", help, value);
        }
    }

    fn is_archiving(&self) -> bool {
        !self.settings.archive_url.is_empty()
    }

    fn archive(&self) -> Option<Archive> {
        self.is_archiving().then(|| archive_at(self.settings.archive_url.to_text(), &self.settings))
    }

    fn archive_options(&self) -> ArchiveOptions {
        let settings = &self.settings;
        let mut options = ArchiveOptions::default();
        options.interval = Duration::from_millis(settings.archive_interval.get_unsigned());
        options.checkpoint_interval =
            Duration::from_secs(settings.archive_checkpoint_interval.get_unsigned());
        options.retention = Duration::from_secs(settings.archive_retention.get_unsigned());
        options.backlog_bytes = settings.archive_backlog_size.get();
        options
    }

    fn engine_url(&self) -> Result<EngineUrl> {
        EngineUrl::parse(&self.settings.engine.to_text())
    }
}

/// The archive at a location, with the key of `archive-key-file`.
pub fn archive_at(location: String, settings: &Settings) -> Archive {
    let archive = Archive::at(location);
    let key_file = settings.archive_key_file.to_text();
    if key_file.is_empty() { archive } else { archive.with_key_file(key_file) }
}

fn seconds(time: Option<UnixMillis>) -> u64 {
    time.map_or(0, |time| time.0 / 1000)
}
