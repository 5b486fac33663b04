//! [Plain puts](PlainPut) as part of a [`CombinedWrite`](crate::CombinedWrite). So the SETs that many
//! clients send at the same time share one batch, and one turn at the engine's log.

use ferrokit_engine::KeyspaceId;

use super::Db;
use super::plain_puts::{PLAIN_BYTES_MAX, PLAIN_PUTS_MAX, PlainPut};
use crate::drafts::{Ending, Sharing};
use crate::store::Store;
use crate::write_path::Tally;

/// The most puts of a command that takes part.
pub const COMBINED_PUTS_MAX: usize = 8;
/// The most bytes of their keys and values.
pub const COMBINED_BYTES_MAX: usize = 4 << 10;

impl Store {
    /// Whether a put of this key is likely to be plain. Otherwise it would discard the puts of others.
    #[inline]
    pub fn may_combine_put(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        !self.followers().has_any() && !self.has_participant_for(keyspace, key)
    }
}

impl Db<'_> {
    /// Whether this view is [combining](Self::combining).
    #[inline]
    pub fn is_combining(&self) -> bool {
        matches!(self.sharing, Sharing::Combined(_))
    }

    /// Leaves the puts of one command to the combined write of this view, which must be one of puts.
    /// If that is full then, it is committed. Its [ending](Ending) tells whether they are written.
    pub async fn put_combined(&mut self, puts: &[PlainPut<'_>]) {
        let Sharing::Combined(combined) = &mut self.sharing else { return };
        // Another command may commit these puts.
        ferrokit_work::note_write();
        for put in puts {
            combined.puts.push(self.keyspace, (put.key, put.value, put.expire_at));
        }
        self.tally.changes += puts.len() as u64;
        if combined.puts.len() + COMBINED_PUTS_MAX > PLAIN_PUTS_MAX
            || combined.puts.bytes() + COMBINED_BYTES_MAX > PLAIN_BYTES_MAX
        {
            Box::pin(self.commit_puts()).await;
        }
    }

    /// Ends the combined write of this view.
    pub(crate) async fn commit_puts(&mut self) {
        let Sharing::Combined(combined) = &mut self.sharing else { return };
        let plain = |(key, value, expire_at)| PlainPut { key, value, expire_at };
        let puts: Vec<_> = combined.puts.iter().map(plain).collect();
        // Each command has counted its own changes.
        let mut tally = Tally::default();
        let mut db = self.store.db(self.keyspace, self.client, &mut tally);
        let ending = match db.try_put_together(&puts).await {
            Ok(true) => Ending::Written(tally.ticket),
            Err(refusal) if refusal.may_have_written() => Ending::Failed(refusal),
            Ok(false) | Err(_) => Ending::Discarded,
        };
        combined.end(ending);
    }
}
