//! The job that applies changes, scans keys, links vectors, and expires cursors and indexes.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_module::store::{KeySet, Store, Tally, Transaction};
use ferrokit_module::{Job, Result};

use super::{Alarm, RETRY};
use crate::aggregate::Cursors;
use crate::catalog::{Catalog, DATABASE, Entry, committed};
use crate::index::Index;
use crate::manage::{self, Anyone};

/// Writes gather for this long, so that they cost no switch of threads each.
const BATCH_TIME: Duration = Duration::from_millis(5);
/// Queries remove expired keys themselves, so the job need not hurry.
const EXPIRY_TIME: Duration = Duration::from_millis(200);
/// How long the vectors of one index are linked before the others have a turn.
const LINK_TIME: Duration = Duration::from_millis(10);

pub(crate) async fn follow_keys(mut job: Job<'_>) {
    let store = job.store;
    let Ok(catalog) = Catalog::of(store) else { return };
    let follower = Follower { store, catalog };
    while !job.is_stopping() {
        let mut alarm = Alarm::default();
        if follower.turn(&mut alarm).await.is_err() {
            alarm.within(RETRY);
        }
        if alarm.0 != Some(Duration::ZERO) {
            job.idle(alarm.0).await;
            if !catalog.last_listing().entries.is_empty() {
                super::rest(&mut job, BATCH_TIME).await;
            }
        }
    }
}

struct Follower<'j> {
    store: &'j Store,
    catalog: &'j Catalog,
}

impl Follower<'_> {
    async fn turn(&self, alarm: &mut Alarm) -> Result<()> {
        if let Some(time) = self.store.attached::<Arc<Cursors>>().and_then(|it| it.expire()) {
            alarm.within(time);
        }
        if self.catalog.has_announcements() {
            self.settle_announcements(alarm).await?;
        }
        let listing = self.catalog.listing(self.store, &mut Tally::default()).await?;
        for entry in listing.entries.values() {
            let kept_up = self.keep_up(&entry.index, alarm).await;
            if let Err(refusal) = kept_up {
                entry.index.set_background_error(Some(refusal.to_string()));
                alarm.within(RETRY);
            }
            self.expire_if_temporary(entry, alarm).await;
        }
        Ok(())
    }

    /// Withdraws those whose transactions have failed.
    async fn settle_announcements(&self, alarm: &mut Alarm) -> Result<()> {
        // A change of the records needs all keys. So none is under way while this one is held.
        let any_key = KeySet::of([(DATABASE, &b""[..])]);
        let Some(_held) = Transaction::try_begin(self.store, any_key).await else {
            alarm.within(BATCH_TIME);
            return Ok(());
        };
        self.catalog.listing(self.store, &mut Tally::default()).await?;
        self.catalog.withdraw_announcements();
        Ok(())
    }

    async fn keep_up(&self, index: &Index, alarm: &mut Alarm) -> Result<()> {
        let remainder = index.keep_up(&mut committed(self.store, &mut Tally::default())).await?;
        if let Some(deadline) = remainder.next_deadline {
            let left = Duration::from_millis(deadline.0.saturating_sub(self.store.now().0));
            alarm.within(left.clamp(EXPIRY_TIME, Duration::from_secs(3600)));
        }
        let clock = &self.store.env().clock;
        let began = clock.monotonic();
        let mut has_vectors = index.link_vectors()?;
        while has_vectors && clock.monotonic().saturating_sub(began) < LINK_TIME {
            has_vectors = index.link_vectors()?;
        }
        if remainder.has_work || has_vectors {
            alarm.within(Duration::ZERO);
        }
        Ok(())
    }

    async fn expire_if_temporary(&self, Entry { record, index }: &Entry, alarm: &mut Alarm) {
        let Some(seconds) = record.schema.definition.temporary_seconds else { return };
        let now = self.store.env().clock.monotonic();
        if index.idle_time(now) >= Duration::from_secs(seconds.into()) {
            // A replica refuses, and gets the deletions from its primary.
            let mut tally = Tally::default();
            _ = manage::drop_index(
                &mut committed(self.store, &mut tally),
                &Anyone,
                &record.name,
                true,
            )
            .await;
        }
        alarm.within(RETRY);
    }
}
