//! How a blocking command joins the queues of its keys, and waits for its turn.

use ferrokit_protocol::refusal::Result;

use crate::db::Db;
use crate::layout::stream_id::StreamId;
use crate::layout::value::Type;
use crate::listeners::waiters::{Awaited, Finding, Waiter, Want};
use crate::store::Store;
use crate::write_path::Tally;

impl Db<'_> {
    /// Whether the waiters of one of these keys are being served. A caller that is ready to wait
    /// should then queue behind them, instead of trying at once.
    pub fn has_earlier_waiters(&self, keys: &[&[u8]]) -> bool {
        self.store.is_serving_waiters() && self.store.waiters().have_turn_on(self.keyspace, keys)
    }

    /// Joins the queues of these keys.
    pub fn wait_for(&self, keys: &[&[u8]], awaited: Awaited) -> Waiter {
        self.join_queues(keys, awaited, |_| Want::of(awaited))
    }

    /// Like [`wait_for`](Self::wait_for), for a caller that uses each turn to
    /// [read](Self::stream_read) after these ids, one for each key.
    pub fn wait_for_entries(&self, keys: &[&[u8]], after: &[StreamId]) -> Waiter {
        let awaited = Awaited::Type(Type::Stream);
        let want =
            |index: usize| after.get(index).copied().map_or(Want::of(awaited), Want::EntriesAfter);
        self.join_queues(keys, awaited, want)
    }

    /// Like [`wait_for`](Self::wait_for), for a caller that uses each turn to
    /// [read](Self::stream_read_group) the new entries of a group. The removal of the group or of
    /// the stream gives it a turn too.
    pub fn wait_in_group(&self, keys: &[&[u8]], group: &[u8]) -> Waiter {
        let want = Want::EntriesOfGroup(group.into());
        self.join_queues(keys, Awaited::AnyWrite, |_| want.clone())
    }

    /// `want` gets the index of a key.
    fn join_queues(
        &self,
        keys: &[&[u8]],
        awaited: Awaited,
        want: impl Fn(usize) -> Want,
    ) -> Waiter {
        let waiter = self.store.waiters().enqueue(self.client, self.keyspace, keys, awaited, &want);
        // This empty write orders the waiter and each real write of its keys: either the first turn
        // sees the write, or the writer sees the counts.
        drop(self.store.stripes().write_batch(keys.iter().map(|key| (self.keyspace, *key))));
        waiter
    }
}

impl Waiter {
    /// Completes when the caller should try its command. Later waiters wait until it calls this
    /// again, or drops the waiter. It is safe to cancel.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn turn(&mut self, store: &Store) -> Result<()> {
        self.end_try();
        loop {
            let index = self.next_turn().await;
            if let Awaited::Type(kind) = self.awaited() {
                let name = self.key_at(index);
                let mut tally = Tally::default();
                let info =
                    store.db(name.keyspace, self.client(), &mut tally).key_info(&name.key).await?;
                if info.is_none_or(|info| info.kind != Some(kind)) {
                    self.pass(index, info.map_or(Finding::Absent, |_| Finding::OtherType));
                    continue;
                }
            }
            if self.begin_try(index) {
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use ferrokit_engine::KeyspaceId;
    use ferrokit_storage::sim::SimMachine;

    use super::*;
    use crate::collection::End;
    use crate::listeners::events::ClientId;

    #[test]
    fn a_write_before_the_first_try_of_a_newcomer_goes_to_the_earlier_waiter() {
        let host = SimMachine::new(1).host();
        let mut tally = Tally::default();
        let store = Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &host.env);
        let mut db = store.db(KeyspaceId(0), ClientId(1), &mut tally);
        let has_turn = |waiter: &mut Waiter| {
            pin!(waiter.turn(&store)).poll(&mut Context::from_waker(Waker::noop())).is_ready()
        };
        let mut earlier = db.wait_for(&[b"k"], Awaited::Type(Type::List));
        assert!(!has_turn(&mut earlier));
        let mut newcomer = db.wait_for(&[b"k"], Awaited::Type(Type::List));
        host.wait(db.list_push(b"k", End::Back, &[b"job"], false)).unwrap();
        assert!(!has_turn(&mut newcomer));
        assert!(has_turn(&mut earlier));
    }
}
