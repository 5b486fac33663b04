//! Writes the idle cursors of SCAN to the engine, so that they survive a restart.

use std::time::Duration;

use ferrokit_engine::{CommitTicket, Durability, ReadOptions, SweepCursor, WriteOptions};

use crate::layout::keyspaces::SCAN_CURSORS;
use crate::store::{CURSORS_PER_STEP, Store, cursor_key};
use crate::write_path::Write;

/// How long a written cursor is kept.
const KEPT: Duration = Duration::from_secs(7 * 24 * 3600);

impl Store {
    /// Writes cursors that no client has used since, so that they survive a restart.
    pub(crate) async fn write_scan_cursors(&self) {
        let idle = self.take_idle_cursors();
        if idle.is_empty() || !self.writes_cursors() {
            return;
        }
        let strongest = self.engine().capabilities().strongest_durability;
        let options = WriteOptions::with_durability(strongest.min(Durability::Os)).applied();
        let expire_at = Some(self.now().plus(KEPT.as_millis() as u64));
        let mut ticket = CommitTicket::NONE;
        for (number, bytes) in idle {
            let key = cursor_key(number);
            // On a full device the cursor is not written, and after a restart its scan begins
            // again. That is not an error.
            match self.commit(Write::put(SCAN_CURSORS, &key, &bytes, expire_at), &options).await {
                Ok(written) => ticket = ticket.join(written.ticket),
                Err(_) => return,
            }
        }
        let _is_kept = self.committed(ticket).await.is_ok();
        // A sweep makes the engine remove expired cursors.
        let cursor = SweepCursor::start();
        let options = ReadOptions::APPLIED;
        let budget = 2 * CURSORS_PER_STEP;
        let _met =
            self.engine().sweep(SCAN_CURSORS, &cursor, budget, &options, &mut |_, _| {}).await;
    }
}
