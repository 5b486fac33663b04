//! [`Listing`]: goes through a keyspace of a live store, in steps.

use ferrokit_engine::{
    Entry, ErrorKind, KeyspaceId, KvEngine, Op, ReadOptions, Result, SweepCursor,
};

use crate::store::Store;
use crate::write_path::MARKER;

const PROBED_ENTRIES: usize = 1024;

type Visit<'v> = dyn FnMut(&[u8], Entry<'_>) + Send + 'v;

/// Visits each entry that exists from its first step to its last, and some of them twice. Together with
/// the changes since the first step, that gives a whole copy.
///
/// It holds nothing in the store. A step that fails or is dropped is repeated by the next one. The
/// default is a listing that is done.
#[derive(Debug, Clone, Default)]
pub struct Listing(Option<SweepCursor>);

impl Listing {
    /// A listing before its first step.
    pub fn begin() -> Self {
        Self::resume(SweepCursor::start())
    }

    /// Goes on from a [`cursor`](Self::cursor). If the engine refuses that, it begins again.
    pub fn resume(cursor: SweepCursor) -> Self {
        Self(Some(cursor))
    }

    /// Where it goes on, unless it is done.
    pub fn cursor(&self) -> Option<&SweepCursor> {
        self.0.as_ref()
    }

    /// Whether it has visited all entries.
    pub fn is_done(&self) -> bool {
        self.0.is_none()
    }

    /// Visits about `budget` keys as clients see them. Long values may be lent as empty.
    ///
    /// # Errors
    /// The engine's errors.
    pub fn next_keys<'a>(
        &'a mut self,
        store: &'a Store,
        keyspace: KeyspaceId,
        budget: usize,
        visit: &'a mut Visit<'_>,
    ) -> Op<'a, ()> {
        Op::pending(async move {
            store.swaps_done().await;
            let mut unmarked = |key: &[u8], entry: Entry<'_>| {
                if key != MARKER {
                    visit(key, entry);
                }
            };
            self.step(&**store.engine(), keyspace, (budget, Values::Short), &mut unmarked).await
        })
    }

    /// Visits about `budget` whole entries as the engine has them, on a replica the expired ones too.
    ///
    /// # Errors
    /// The engine's errors.
    pub fn next_entries<'a>(
        &'a mut self,
        store: &'a Store,
        keyspace: KeyspaceId,
        budget: usize,
        visit: &'a mut Visit<'_>,
    ) -> Op<'a, ()> {
        Op::pending(self.step(&**store.own_engine(), keyspace, (budget, Values::All), visit))
    }

    /// Whether a keyspace has an entry.
    pub(crate) async fn finds_any(engine: &dyn KvEngine, keyspace: KeyspaceId) -> Result<bool> {
        let mut listing = Self::begin();
        let mut is_found = false;
        while !is_found && !listing.is_done() {
            listing
                .step(engine, keyspace, (PROBED_ENTRIES, Values::Short), &mut |_, _| {
                    is_found = true
                })
                .await?;
        }
        Ok(is_found)
    }

    async fn step(
        &mut self,
        engine: &dyn KvEngine,
        keyspace: KeyspaceId,
        (budget, values): (usize, Values),
        visit: &mut Visit<'_>,
    ) -> Result<()> {
        let Some(cursor) = &self.0 else { return Ok(()) };
        // On a hashed engine even the sweep of an empty keyspace visits the whole index.
        if cursor.is_start() {
            let len = engine.keyspace_len(keyspace).await?;
            if len.exact && len.entries == 0 {
                self.0 = None;
                return Ok(());
            }
        }
        let options = &ReadOptions::APPLIED;
        let sweep = match values {
            Values::All => engine.sweep(keyspace, cursor, budget, options, visit),
            Values::Short => engine.sweep_keys(keyspace, cursor, budget, options, visit),
        };
        self.0 = match sweep.await {
            Ok(swept) => swept.next,
            // An engine need not take a cursor from before a swap or a clear.
            Err(error) if error.kind() == ErrorKind::InvalidArgument && !cursor.is_start() => {
                Some(SweepCursor::start())
            }
            Err(error) => return Err(error),
        };
        Ok(())
    }
}

/// The values that a step reads.
enum Values {
    All,
    Short,
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use ferrokit_storage::sim::SimMachine;

    use super::*;
    use crate::listeners::events::ClientId;
    use crate::write_path::Tally;

    #[test]
    fn a_listing_skips_an_empty_keyspace_and_begins_again_at_a_foreign_cursor() {
        let host = SimMachine::new(1).host();
        let store = Store::new(ferrokit_engines::open(&host, "hybridlog:db").unwrap(), &host.env);
        let mut tally = Tally::default();
        let mut db = store.db(KeyspaceId(0), ClientId::default(), &mut tally);
        (0..=255)
            .for_each(|number| _ = host.wait(db.put_stored(&[number], b"value", None)).unwrap());

        let mut empty = Listing::begin();
        host.wait(empty.next_keys(&store, KeyspaceId(1), 1, &mut |_, _| {})).unwrap();
        assert!(empty.is_done());

        let mut listing = Listing::resume(SweepCursor::from_bytes(b"???"));
        let mut keys = BTreeSet::new();
        while !listing.is_done() {
            let mut keep = |key: &[u8], _: Entry<'_>| _ = keys.insert(key.to_vec());
            host.wait(listing.next_keys(&store, KeyspaceId(0), 16, &mut keep)).unwrap();
        }
        assert_eq!(keys.len(), 256);
    }
}
