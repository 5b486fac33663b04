//! Empties the ring of the journal when no record has come for a while, so that no value stays there.

use std::time::Duration;

use ferrokit_engine::{BatchOp, KvEngineExt, shrinking};
use ferrokit_protocol::refusal::Result;

use crate::layout::journal::ring_key;
use crate::layout::keyspaces::JOURNAL;
use crate::listeners::events::ClientId;
use crate::store::Store;
use crate::write_path::Tally;

const QUIET_TIME: Duration = Duration::from_secs(1);
const DELETED_AT_ONCE: usize = 128;

impl Store {
    /// Deletes some heads of the ring, if that is due. Returns when to call it again.
    pub(super) async fn empty_ring(&self) -> Result<Option<Duration>> {
        let journal = &self.recording().journal;
        let Some(quiet) = journal.quiet_time(self.env().clock.monotonic()) else { return Ok(None) };
        if quiet < QUIET_TIME {
            return Ok(Some(QUIET_TIME - quiet));
        }
        let (mut transaction, _) = self.begin_relaying().await;
        let Some(emptying) = journal.begin_emptying(DELETED_AT_ONCE) else {
            return Ok(Some(QUIET_TIME));
        };
        for key in emptying.numbers.clone().map(ring_key) {
            if self.engine().contains(JOURNAL, &key).await? {
                transaction.overlay().add_untold(BatchOp::Delete { keyspace: JOURNAL, key: &key });
            }
        }
        shrinking(true, transaction.publish(ClientId::default(), &mut Tally::default())).await?;
        emptying.finish();
        Ok(Some(Duration::ZERO))
    }
}
