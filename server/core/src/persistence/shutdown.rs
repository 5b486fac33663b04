//! The checkpoint that the server takes before it shuts down.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use super::Persistence;
use super::saves::Purpose;
use crate::configuration::settings::shutdown_flags::ShutdownFlags;

/// Shutdowns that are being prepared.
#[derive(Default)]
pub(crate) struct Shutdowns {
    pending: AtomicUsize,
    is_aborted: AtomicBool,
}

/// Counts a shutdown while it is being prepared.
struct Pending<'p>(&'p AtomicUsize);

impl<'p> Pending<'p> {
    fn new(count: &'p AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::SeqCst);
        Self(count)
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// The interval at which a running save is checked for its end.
const POLL: Duration = Duration::from_millis(20);

impl Persistence {
    /// Takes the checkpoint that belongs to a shutdown. Returns whether the server may end.
    pub async fn prepare_shutdown(&self, flags: ShutdownFlags) -> bool {
        // Before the engine is open there is nothing to save.
        if flags.contains(ShutdownFlags::NOSAVE) || self.is_loading() {
            return true;
        }
        // Closing the engine syncs its log. If no checkpoint is wanted, nothing else has to be
        // done.
        let is_automatic = !flags.contains(ShutdownFlags::SAVE);
        let has_points = !self.settings.save.get().points.is_empty();
        let purpose = self.saves().automatic_purpose(&self.settings);
        if is_automatic && !(has_points && purpose == Some(Purpose::Save)) {
            return true;
        }
        self.shutdowns.is_aborted.store(false, Ordering::SeqCst);
        let _pending = Pending::new(&self.shutdowns.pending);
        let outcome = loop {
            match self.begin_save(Purpose::Save) {
                Ok(outcome) => break outcome.await,
                Err(_) => self.host.env.timer.sleep(POLL).await,
            }
        };
        let is_saved = matches!(outcome, Ok(Ok(())));
        // Data in the log is there at the next start, even without the checkpoint.
        let may_end = is_saved
            || flags.contains(ShutdownFlags::FORCE)
            || is_automatic && self.saves().has_all_logged();
        if !may_end {
            tracing::error!("the server goes on: its data is not saved");
        }
        may_end && !self.shutdowns.is_aborted.load(Ordering::SeqCst)
    }

    /// Cancels the shutdowns that are being prepared. Returns false if there are none.
    pub(crate) fn abort_shutdown(&self) -> bool {
        let is_pending = self.shutdowns.pending.load(Ordering::SeqCst) > 0;
        if is_pending {
            self.shutdowns.is_aborted.store(true, Ordering::SeqCst);
        }
        is_pending
    }
}
