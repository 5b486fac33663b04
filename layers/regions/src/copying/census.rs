//! [`Question`]: asks a store for the names of keys, in order to learn what a copy would replace.

use std::collections::VecDeque;

use async_trait::async_trait;
use ferrokit_engine::KeyspaceId;
use ferrokit_redis::{ClientId, Result, Store, Tally};

use super::sweep::{Name, Sweep};
use super::visit::{Step, Visit, Walk, advance};
use crate::crdt::Stamp;
use crate::keys::{KeyFilter, Keys, OpenKey};
use crate::state::Heard;
use crate::state::wire::{Wire, wire_fields};

/// Each answer takes a round trip.
const LISTED_ENTRIES: usize = 2048;

#[derive(Debug)]
pub(crate) enum Question {
    /// The next shared keys that have a value.
    List(Sweep),
    /// The next keys with changes beyond what another store has heard.
    ListLate(Sweep, Heard),
    /// Those of these keys that are shared, and have a value.
    Find(Vec<Name>),
}

/// The answer to a [`Question`].
#[derive(Debug, Default)]
pub(crate) struct Census {
    pub(crate) names: Vec<Name>,
    /// Where a list goes on.
    pub(crate) next: Option<Sweep>,
}

wire_fields!(Census: names, next);

impl Wire for Question {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::List(sweep) => {
                out.push(0);
                sweep.put(out);
            }
            Self::ListLate(sweep, heard) => {
                out.push(1);
                sweep.put(out);
                heard.put(out);
            }
            Self::Find(names) => {
                out.push(2);
                names.put(out);
            }
        }
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        match rest.split_off_first()? {
            0 => Some(Self::List(Wire::take(rest)?)),
            1 => Some(Self::ListLate(Wire::take(rest)?, Wire::take(rest)?)),
            2 => Some(Self::Find(Wire::take(rest)?)),
            _ => None,
        }
    }
}

impl Question {
    /// Looks only at the keys that pass the filter.
    pub(crate) async fn answer(
        self,
        keys: &Keys,
        store: &Store,
        filter: &KeyFilter<'_>,
    ) -> Result<Census> {
        let scope = keys.local().scope();
        match self {
            Self::List(mut sweep) => {
                let names = sweep.next(LISTED_ENTRIES, store, scope, filter).await?;
                Ok(Census { names, next: sweep.has_more().then_some(sweep) })
            }
            Self::ListLate(sweep, heard) => {
                let is_late = |stamp: Stamp| !heard.covers(stamp.writer, stamp.time);
                list_late(keys, store, filter, sweep, &is_late).await
            }
            Self::Find(mut asked) => {
                asked.retain(|(database, key)| {
                    scope.contains(*database, key)
                        && !store.is_feed(*database, key)
                        && filter(*database, key)
                });
                Ok(Census { names: keep_present(store, asked).await?, next: None })
            }
        }
    }
}

async fn keep_present(store: &Store, asked: Vec<Name>) -> Result<Vec<Name>> {
    let mut tally = Tally::default();
    let mut present = Vec::new();
    for (database, key) in asked {
        let mut db = store.db(database, ClientId::default(), &mut tally).unnoticed();
        if db.type_of(&key).await?.is_some() {
            present.push((database, key));
        }
        store.pause().await;
    }
    Ok(present)
}

type IsLate<'a> = dyn Fn(Stamp) -> bool + Sync + 'a;

/// The next keys that have an unsettled change with such a stamp.
pub(crate) async fn list_late(
    keys: &Keys,
    store: &Store,
    filter: &KeyFilter<'_>,
    mut sweep: Sweep,
    is_late: &IsLate<'_>,
) -> Result<Census> {
    let changed = sweep.next(LISTED_ENTRIES, store, keys.local().scope(), filter).await?;
    let mut visits = VecDeque::from_iter(changed.into_iter().map(|name| Lateness {
        name,
        is_late,
        cells: Walk::of_cells(),
    }));
    let mut late = Vec::new();
    while !visits.is_empty() {
        let chunk = advance(keys, store, &mut visits).await?;
        let mut rest = chunk.as_slice();
        late.extend(std::iter::from_fn(|| Name::take(&mut rest)));
    }
    Ok(Census { names: late, next: sweep.is_in_shadows().then_some(sweep) })
}

/// Writes the name of a key into the chunk, if it has a late change.
#[derive(Clone)]
struct Lateness<'h> {
    name: Name,
    is_late: &'h IsLate<'h>,
    cells: Walk,
}

#[async_trait]
impl Visit for Lateness<'_> {
    fn name(&self) -> (KeyspaceId, &[u8]) {
        (self.name.0, &self.name.1)
    }

    async fn advance(&mut self, open: &mut OpenKey<'_>, step: &mut Step<'_>) -> Result<bool> {
        let head = open.head();
        let written = head.writes.iter().chain(&head.lifetimes).map(|it| it.stamp);
        let mut stamps = written.chain(head.deleted.seen.iter().copied());
        let mut is_late = stamps.any(self.is_late);
        // The removal of a last element leaves no stamp in the head.
        while !is_late && let Some(element) = self.cells.next(open, step).await? {
            let cell = open.cell(&element).await?;
            step.charge(&element, &cell);
            is_late = cell.removal.seen.iter().copied().any(self.is_late);
        }
        if is_late {
            self.name.put(&mut step.chunk);
        }
        Ok(is_late || self.cells.is_done())
    }
}
