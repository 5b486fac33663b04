//! [`Locked`]: a transaction over values, shadows and the log.

use ferrokit_engine::{CommitTicket, KeyspaceId, WriteBatch};
use ferrokit_redis::{ClientId, KeySet, Result, Store, Tally, Transaction};

use super::outbox::Reservation;
use super::{Keys, OpenKey};
use crate::shadows::Shadow;

/// A transaction that the replicator does not see. Its time stands still until it commits, so a key
/// does not expire between two reads. After an error it must be dropped.
pub struct Locked<'s> {
    pub(super) keys: &'s Keys,
    pub(super) store: &'s Store,
    pub(super) transaction: Transaction<'s>,
    pub(super) tally: Tally,
    pub(super) batch: WriteBatch,
    pub(super) reservation: Reservation<'s>,
}

impl Keys {
    /// Locks keys for a transaction that is not captured.
    pub async fn lock<'s>(&'s self, store: &'s Store, names: &[(KeyspaceId, &[u8])]) -> Locked<'s> {
        let names = KeySet::of(names.iter().copied());
        let mut transaction = Transaction::begin_join(store, names).await;
        transaction.overlay().freeze_time(store.now());
        Locked {
            keys: self,
            store,
            transaction,
            tally: Tally::default(),
            batch: WriteBatch::new(),
            reservation: Reservation::new(&self.log),
        }
    }
}

impl Locked<'_> {
    /// Opens a locked key, and records its expiry if it is gone. A key that was closed must not be
    /// opened again before a commit.
    pub async fn open<'a>(
        &'a mut self,
        database: KeyspaceId,
        key: &'a [u8],
    ) -> Result<OpenKey<'a>> {
        let mut open = self.open_unrepaired(database, key).await?;
        open.record_lapse().await?;
        Ok(open)
    }

    /// Writes what the closed keys have changed. The keys stay locked, and more may follow.
    pub async fn commit(&mut self) -> Result<CommitTicket> {
        self.reservation.add_to(self.store, &mut self.batch)?;
        self.transaction.add_beside(&self.batch);
        self.batch.clear();
        Box::pin(self.transaction.publish(ClientId::default(), &mut self.tally)).await?;
        self.reservation.end(true);
        self.transaction.overlay().freeze_time(self.store.now());
        Ok(self.tally.ticket)
    }

    pub(super) async fn open_unrepaired<'a>(
        &'a mut self,
        database: KeyspaceId,
        key: &'a [u8],
    ) -> Result<OpenKey<'a>> {
        let mut open = self.open_shadow(database, key).await?;
        open.look_at_value().await?;
        Ok(open)
    }

    /// Opens a key without a look at its value.
    pub(super) async fn open_shadow<'a>(
        &'a mut self,
        database: KeyspaceId,
        key: &'a [u8],
    ) -> Result<OpenKey<'a>> {
        self.store.pause().await;
        let shadow = Shadow::open(self.store, database, key).await?;
        self.open_with(database, key, shadow)
    }

    #[inline]
    pub(super) fn open_with<'a>(
        &'a mut self,
        database: KeyspaceId,
        key: &'a [u8],
        shadow: Shadow<'a>,
    ) -> Result<OpenKey<'a>> {
        let db = self.store.db(database, ClientId::default(), &mut self.tally);
        let db = db.unnoticed().inside(self.transaction.overlay());
        OpenKey::new(self.keys, db, key, shadow, &mut self.reservation.outbox, &mut self.batch)
    }
}
