//! The work on an index that no query waits for.

use ferrokit_module::env::UnixMillis;
use ferrokit_module::{Db, Result};

use super::Index;
use super::upkeep::Upkeep;
use crate::pace::Pace;
use crate::refusals::of_io;

/// What remains to do after a turn of the job.
pub(crate) struct Remainder {
    pub(crate) has_work: bool,
    pub(crate) next_deadline: Option<UnixMillis>,
}

impl Index {
    /// Applies the changes so far, and takes a step of a scan.
    pub(crate) async fn keep_up(&self, db: &mut Db<'_>) -> Result<Remainder> {
        let mut upkeep = self.upkeep.lock().await;
        upkeep.apply_changes(self, db).await?;
        upkeep.advance_scan(self, db).await?;
        let has_work = upkeep.is_scanning() && !upkeep.is_loading();
        Ok(Remainder { has_work, next_deadline: upkeep.next_deadline() })
    }

    /// Whether it has changes or a scan to get through.
    pub(crate) fn is_busy(&self) -> bool {
        self.upkeep.try_lock().is_none_or(|upkeep| upkeep.is_busy())
    }

    /// Whether a load, a scan or an expiry may change it while no write wakes the jobs.
    pub(crate) fn may_change_unasked(&self) -> bool {
        let may_change = |upkeep: &Upkeep| {
            upkeep.is_loading() || upkeep.is_busy() || upkeep.next_deadline().is_some()
        };
        self.upkeep.try_lock().is_none_or(|upkeep| may_change(&upkeep))
    }

    /// Links or unlinks one vector in each graph. Returns whether there was any.
    pub(crate) fn link_vectors(&self) -> Result<bool> {
        let fields = self.read().attributes.len();
        let mut has_linked = false;
        for field in 0..fields {
            let plan = self.read().attributes[field].vectors().and_then(|graph| graph.plan());
            let Some(plan) = plan else { continue };
            let mut contents = self.write();
            contents.changes += 1;
            if let Some(graph) = contents.attributes[field].vectors_mut() {
                graph.apply(plan).map_err(of_io)?;
            }
            has_linked = true;
        }
        Ok(has_linked)
    }

    /// Merges some segments of the text index, if that is due. Returns whether it was.
    pub(crate) async fn merge_text(&self, pace: &mut Pace) -> Result<bool> {
        if !self.read().text.as_ref().is_some_and(|text| text.wants_merge()) {
            return Ok(false);
        }
        let task = self.write().text.as_mut().and_then(|text| text.plan_merge());
        let Some(task) = task else { return Ok(false) };
        let merged = pace.run(task).await?;
        let mut contents = self.write();
        if let Some(text) = &mut contents.text {
            text.install(&merged);
        }
        contents.charge_text();
        Ok(true)
    }

    /// Moves arrays to files or back, as the budget demands.
    pub(crate) fn rebalance(&self) -> Result<()> {
        self.write().rebalance().map_err(of_io)
    }
}
