//! The pace of a snapshot. It fills half of its feed, and leaves the other half to the writers.

use std::time::Duration;

use ferrokit_primitives::lock;
use ferrokit_protocol::refusal::Result;

use crate::datatypes::streams::feed::Lag;
use crate::layout::feeds::WhenFull;
use crate::layout::stream_id::StreamId;
use crate::layout::value::Type;
use crate::listeners::events::ClientId;
use crate::listeners::feed_counters::Amount;
use crate::listeners::readers::OpenFeed;
use crate::store::Store;
use crate::write_path::Tally;

/// A consumer that takes nothing for so long may be left behind.
const STALLED_TIME: Duration = Duration::from_secs(60);

/// Lifts the limits of a feed during a step of its snapshot, because one value may exceed them.
pub(super) struct Overdraft<'f> {
    open: &'f OpenFeed,
    remaining: Amount,
}

impl<'f> Overdraft<'f> {
    pub(super) fn begin(open: &'f OpenFeed) -> Self {
        open.counters.set_overdraft(Amount::UNLIMITED);
        Self { open, remaining: Amount::default() }
    }

    /// The limits stay raised by what the step has taken beyond its room, until the next step.
    pub(super) fn end(mut self, room: Amount) {
        self.remaining = Amount::default().minus(room.least(Amount::default()));
    }
}

impl Drop for Overdraft<'_> {
    fn drop(&mut self) {
        self.open.counters.set_overdraft(self.remaining);
    }
}

impl Store {
    /// How much a snapshot may add before it waits for the consumers. It must hold no key.
    pub(super) async fn room_for_snapshot(&self, open: &OpenFeed) -> Result<Amount> {
        self.relay_changes().await?;
        let limits = self.limits_of(&open.feed);
        let half = limits.half();
        let (lags, has_groups) = self.lags_of(open).await?;
        let mut most = half;
        let mut rooms = Vec::new();
        if open.feed.options.when_full == WhenFull::Refuse {
            let backlog = self.backlog_of(open).await?;
            most = limits.minus(backlog);
            rooms.push((StreamId::MIN, half.minus(backlog)));
        } else {
            rooms.extend(lags.iter().map(|lag| (lag.id, half.minus(open.amount_of_last(lag.len)))));
        }
        let (ready, lagging): (Vec<_>, Vec<_>) =
            rooms.into_iter().partition(|(_, room)| room.is_positive());
        let now = self.env().clock.monotonic();
        let mut awaited = lock(&open.counters.awaited);
        awaited.retain(|id, _| lagging.iter().any(|(needed, _)| needed == id));
        // A reader without a group may be gone, tell no position, or wait for the snapshot to end.
        let may_leave = !has_groups || !ready.is_empty();
        let is_heeded = |(id, _): &(StreamId, Amount)| {
            now < *awaited.entry(*id).or_insert(now) + STALLED_TIME || !may_leave
        };
        let heeded = lagging.into_iter().filter(is_heeded).chain(ready);
        Ok(heeded.fold(most, |least, (_, room)| least.least(room)))
    }

    /// Those of the groups, if there are any, or else that of the last reader.
    async fn lags_of(&self, open: &OpenFeed) -> Result<(Vec<Lag>, bool)> {
        let mut tally = Tally::default();
        let mut db = self.db(open.feed.database, ClientId::default(), &mut tally).unnoticed();
        let mut stream = db.read_collection(&open.feed.stream, Type::Stream).await?;
        let of_groups = Lag::of_groups(&mut stream).await?;
        if !of_groups.is_empty() {
            return Ok((of_groups, true));
        }
        let unread = lock(&open.counters.read_after).successor().unwrap_or(StreamId::MAX);
        Ok((vec![Lag::from(&mut stream, unread).await?], false))
    }
}
