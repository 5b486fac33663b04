//! Works through keys of any size in bounded transactions. Small keys share one, and are not split.

use std::collections::VecDeque;

use async_trait::async_trait;
use ferrokit_engine::KeyspaceId;
use ferrokit_redis::{Result, Store};

use crate::crdt::{Bytes, Cell, Element, Kind};
use crate::keys::{Keys, OpenKey, may_need_steps};
use crate::shadows;

const STEP_KEYS_MAX: usize = 64;
/// A transaction begins no further key beyond this cost, and spends no more on one key.
const STEP_COST_MAX: usize = 256 << 10;
/// What an element costs beside its bytes. It may lie on a page of its own.
const ELEMENT_COST: usize = 512;

/// The work on one key. A transaction advances a clone, which counts only after the commit.
#[async_trait]
pub(super) trait Visit: Clone + Send + Sync {
    fn name(&self) -> (KeyspaceId, &[u8]);

    /// Goes on while the step has room. Returns whether the key is done.
    async fn advance(&mut self, open: &mut OpenKey<'_>, step: &mut Step<'_>) -> Result<bool>;
}

/// One transaction.
pub(super) struct Step<'a> {
    pub(super) keys: &'a Keys,
    /// What a source sends.
    pub(super) chunk: Vec<u8>,
    /// What is left for the present key.
    room: usize,
}

impl Step<'_> {
    pub(super) fn has_room(&self) -> bool {
        self.room > 0
    }

    pub(super) fn charge(&mut self, element: &Element, cell: &Cell) {
        let values = cell.assignments.iter().filter_map(|it| it.value.as_ref());
        let bytes = element.name.len() + values.map(|value| value.len()).sum::<usize>();
        self.room = self.room.saturating_sub(bytes + ELEMENT_COST * (1 + cell.runs.len()));
    }
}

/// Advances the first visits in one transaction, and removes those that are done. Returns the chunk.
pub(super) async fn advance<V: Visit>(
    keys: &Keys,
    store: &Store,
    visits: &mut VecDeque<V>,
) -> Result<Vec<u8>> {
    let mut cost_max = STEP_COST_MAX;
    while !visits.is_empty() {
        match Box::pin(transact(keys, store, visits, cost_max)).await {
            Err(refusal) if may_need_steps(&refusal) && cost_max > 1 => cost_max /= 8,
            outcome => return outcome,
        }
        let (database, key) = visits[0].name();
        Box::pin(keys.remove_lapsed_runs(store, database, key)).await?;
    }
    Ok(Vec::new())
}

async fn transact<V: Visit>(
    keys: &Keys,
    store: &Store,
    visits: &mut VecDeque<V>,
    cost_max: usize,
) -> Result<Vec<u8>> {
    let mut names = Vec::new();
    for visit in visits.iter().take(STEP_KEYS_MAX) {
        // A key cannot be opened twice before a commit.
        if names.contains(&visit.name()) {
            break;
        }
        names.push(visit.name());
    }
    let mut locked = keys.lock(store, &names).await;
    shadows::prefetch(store, names.iter().copied());
    let mut step = Step { keys, chunk: Vec::new(), room: 0 };
    let mut cost = 0;
    let mut done = 0;
    let mut unfinished = None;
    while done < names.len() && cost < cost_max && unfinished.is_none() {
        let (database, key) = names[done];
        let mut visit = visits[done].clone();
        let mut open = locked.open(database, key).await?;
        step.room = cost_max;
        match visit.advance(&mut open, &mut step).await? {
            true => done += 1,
            false => unfinished = Some(visit),
        }
        open.close().await?;
        cost += ELEMENT_COST + cost_max - step.room;
    }
    locked.commit().await?;
    if let Some(visit) = unfinished {
        visits[done] = visit;
    }
    visits.drain(..done);
    Ok(step.chunk)
}

/// A pass over the value of a key and then over its cells. An element may come twice.
#[derive(Debug, Clone, Default)]
pub(super) struct Walk {
    place: Place,
    found: VecDeque<Element>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
enum Place {
    #[default]
    Start,
    Value(Kind, Bytes),
    Cells(u64),
    End,
}

impl Walk {
    /// A pass that skips the settled elements.
    pub(super) fn of_cells() -> Self {
        Self { place: Place::Cells(0), found: VecDeque::new() }
    }

    pub(super) fn is_at_start(&self) -> bool {
        self.place == Place::Start
    }

    pub(super) fn is_done(&self) -> bool {
        self.place == Place::End && self.found.is_empty()
    }

    /// The next element, unless the pass is done or the step is full.
    pub(super) async fn next(
        &mut self,
        open: &mut OpenKey<'_>,
        step: &Step<'_>,
    ) -> Result<Option<Element>> {
        let shown = open.shown().map(|shown| shown.kind);
        while self.found.is_empty() {
            self.place = match (&self.place, shown) {
                (Place::Start, Some(kind)) => Place::Value(kind, Bytes::new()),
                (Place::Value(began, cursor), Some(kind)) if *began == kind => {
                    let scanned = open.scan_value(cursor).await?;
                    self.found.extend(
                        scanned.elements.into_iter().map(|(name, _)| Element { kind, name }),
                    );
                    scanned.next.map_or(Place::Cells(0), |next| Place::Value(kind, next))
                }
                // What is left of a value that another type has displaced lies in cells.
                (Place::Start | Place::Value(..), _) => Place::Cells(0),
                (Place::Cells(cursor), _) => {
                    let (elements, next) = open.scan_cells(*cursor).await?;
                    self.found.extend(elements);
                    if next == 0 { Place::End } else { Place::Cells(next) }
                }
                (Place::End, _) => break,
            };
        }
        Ok(if step.has_room() { self.found.pop_front() } else { None })
    }
}
