//! Recovery to a moment. A store sends its checkpoints and its log to an [`Archive`], and
//! [`Builder::restore_moment`](crate::Builder::restore_moment) makes a new store with the data of
//! any moment.
//!
//! ```
//! use std::time::Duration;
//!
//! use ferrokit::Builder;
//! use ferrokit::archive::{self, Archive, Target};
//!
//! # ferrokit::block_on(async {
//! # let root = std::env::temp_dir().join(format!("ferrokit-archive-{}", std::process::id()));
//! let archive = Archive::at(format!("{}/archive", root.display()));
//! let builder = Builder::new("lsm:").directory(root.join("data"));
//! let kv = builder.archive_to(archive.clone()).open().await?;
//! kv.set("greeting", "hello").await?;
//! kv.sync_archive(Duration::from_secs(60)).await?; // otherwise within a second
//! kv.delete_all_keys().await?; // a mistake
//! kv.close().await?;
//!
//! let mistake = archive::list(&archive)?.flushes[0];
//! let moment = Target::at(ferrokit::UnixMillis(mistake.0 - 1)); // or by archive::time::parse
//! let builder = Builder::new("lsm:").directory(root.join("restored"));
//! let kv = builder.restore_moment(archive, moment).open().await?;
//! assert_eq!(kv.get("greeting").await?.unwrap(), "hello");
//! kv.close().await?;
//! # std::fs::remove_dir_all(root).unwrap();
//! # Ok::<_, ferrokit::Error>(())
//! # }).unwrap();
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub use ferrokit_archive::{
    Archive, ArchiveOptions, ArchiveStatus, Listing, Span, Target, TimelineId, time,
};
use ferrokit_archive::{Archiver, note_unarchived_opening};
use ferrokit_engine::{
    EngineUrl, Error as EngineError, ErrorKind as EngineErrorKind, KvEngine, Result as EngineResult,
};
use ferrokit_redis::Store;
use ferrokit_storage::{Host, IoBackend};

use crate::error::Result;
use crate::handle::Ferrokit;
use crate::oneshot::on_thread;

/// How long closing waits for the last upload.
const CLOSE_PATIENCE: Duration = Duration::from_secs(30);

/// Tells which moments an archive can restore. Blocks.
///
/// # Errors
/// Those of [`Archive::list`].
pub fn list(archive: &Archive) -> Result<Listing> {
    Ok(archive.list_with_intents(&Host::system(IoBackend::Threads)?, Store::is_intent)?)
}

impl Ferrokit {
    /// How far the [archive](crate::archive) has come, and whether it fails. `None` without one.
    pub fn archive_status(&self) -> Option<ArchiveStatus> {
        self.shared.archiving.as_ref().map(|archiving| archiving.archiver.status())
    }

    /// Completes when all earlier writes can be restored from the [archive](crate::archive).
    ///
    /// # Errors
    /// The failure of the destination; `Busy` after `patience`; `InvalidArgument` for a store
    /// without an archive; `Closed`.
    pub async fn sync_archive(&self, patience: Duration) -> Result<()> {
        let has_none = || EngineError::invalid("archive", "the store was opened without one");
        let archiving = self.shared.archiving.as_ref().ok_or_else(has_none)?;
        archiving.run(move |archiver| archiver.catch_up(patience)).await
    }

    /// Uploads the last writes, and stops the archiver.
    pub(crate) async fn finish_archiving(&self) -> Result<()> {
        let Some(archiving) = &self.shared.archiving else { return Ok(()) };
        if archiving.is_finished.load(Ordering::SeqCst) {
            return Ok(());
        }
        let finished = archiving.run(|archiver| {
            let uploaded = archiver.catch_up(CLOSE_PATIENCE);
            archiver.stop();
            match uploaded {
                // Another handle has finished it, or a call that was dropped.
                Err(error) if error.kind() == EngineErrorKind::Closed => Ok(()),
                uploaded => uploaded,
            }
        });
        let finished = finished.await;
        archiving.is_finished.store(true, Ordering::SeqCst);
        finished
    }
}

/// The archiver of an open store.
pub(crate) struct Archiving {
    archiver: Arc<Archiver>,
    host: Host,
    is_finished: AtomicBool,
}

impl Archiving {
    /// Makes a blocking call on a thread of its own, so that no executor is blocked.
    async fn run(
        &self,
        call: impl FnOnce(&Archiver) -> EngineResult<()> + Send + 'static,
    ) -> Result<()> {
        if self.host.background.is_stepped() {
            return Ok(call(&self.archiver)?);
        }
        let archiver = Arc::clone(&self.archiver);
        let outcome = on_thread(&self.host.env, "ferrokit-archive", move || call(&archiver)).await;
        Ok(outcome.map_err(|error| EngineError::io("archive", error))??)
    }
}

/// What a builder was told about archives.
#[derive(Default)]
pub(crate) struct ArchiveSettings {
    pub(crate) destination: Option<Archive>,
    pub(crate) options: Option<ArchiveOptions>,
    pub(crate) source: Option<(Archive, Target)>,
}

impl ArchiveSettings {
    pub(crate) fn is_given(&self) -> bool {
        self.destination.is_some() || self.options.is_some() || self.source.is_some()
    }

    /// Checks the settings, and restores the moment.
    pub(crate) fn before_opening(&self, host: &Host, url: &EngineUrl) -> EngineResult<()> {
        match &self.destination {
            Some(archive) => {
                Archiver::check(host, url, archive, &self.options.unwrap_or_default())?
            }
            None if self.options.is_some() => {
                return Err(EngineError::invalid("open", "archive_options needs archive_to"));
            }
            None => {}
        }
        let Some((archive, moment)) = &self.source else { return Ok(()) };
        let finish = |engine: &Arc<dyn KvEngine>| {
            let store = Store::without_accesses(Arc::clone(engine), &host.env);
            host.wait(store.finish_interrupted_commit())
        };
        archive.restore(host, *moment, url, finish).map(drop)
    }

    /// Starts the archiver, before anything is written. Closes the engine if that fails.
    pub(crate) fn after_opening(
        &self,
        host: &Host,
        url: &EngineUrl,
        engine: &Arc<dyn KvEngine>,
    ) -> EngineResult<Option<Archiving>> {
        let started = match &self.destination {
            Some(archive) => {
                Archiver::start(host, engine, url, archive, self.options.unwrap_or_default())
                    .map(Some)
            }
            None if ferrokit_engines::is_read_only(&**engine) => Ok(None),
            None => note_unarchived_opening(host, url.path()).map(|()| None),
        };
        // The refusal tells the caller more than a failure to close would.
        let archiver = started.inspect_err(|_| _ = host.wait(engine.close()))?;
        Ok(archiver.map(|archiver| Archiving {
            archiver: Arc::new(archiver),
            host: host.clone(),
            is_finished: AtomicBool::new(false),
        }))
    }
}
