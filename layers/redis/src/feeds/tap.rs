//! Sets the [`Tap`], and tells it of expiries.

use std::sync::Arc;

use ferrokit_engine::KeyspaceId;
use ferrokit_protocol::refusal::Result;

use crate::layout::changes::{Op, Subject};
use crate::layout::journal::OPERATION;
use crate::listeners::events::ClientId;
use crate::listeners::readers::Tap;
use crate::store::Store;
use crate::write_path::Tally;
use crate::write_path::transaction::{KeySet, Transaction};

impl Store {
    /// Waits for the commits that are under way, and gives all later ones to a tap. `None` ends that.
    ///
    /// The tap outlasts a change of the role, so that a planned failover can finish its stream. It does
    /// not get the batches that a replica applies.
    ///
    /// # Errors
    /// `Unsupported` if the engine evicts by itself, or has too few keyspaces; the engine's errors.
    pub async fn set_tap(&self, tap: Option<Arc<dyn Tap>>) -> Result<()> {
        let _all_keys = Transaction::begin(self, KeySet::all()).await;
        if tap.is_some() {
            self.check_recordable(OPERATION)?;
            if self.recording().lookups.get().is_none() {
                self.load_feeds().await?;
            }
        }
        self.change_readers(|readers| readers.tap = tap);
        Ok(())
    }

    /// Gives the tap the removal of a key that has expired, unless the key exists again.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn record_expiry(&self, database: KeyspaceId, key: &[u8]) -> Result<()> {
        let _key = Transaction::begin(self, KeySet::of([(database, key)])).await;
        let mut tally = Tally::default();
        if self.db(database, ClientId::default(), &mut tally).has(key).await? {
            return Ok(());
        }
        let mut changes = Vec::new();
        Subject::new(Op::Expire, database, key).push(&mut changes, "del", &[]);
        self.tell_tap(changes).await
    }
}
