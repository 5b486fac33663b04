//! Replaces the known epochs of one key by the source's.
//!
//! An element is replaced when it arrives, and the others go after the last part. So readers miss no
//! element that stays, and an equal value is not written.

use async_trait::async_trait;
use ferrokit_engine::KeyspaceId;
use ferrokit_redis::Result;
use ferrokit_redis::types::BRANCH;
use foldhash::HashSet;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::lists::{self, Comparison, SourceList};
use super::part::Part;
use super::strip::{Note, strip_cell, strip_element, strip_head};
use super::visit::{Step, Visit, Walk};
use crate::crdt::wire::damaged;
use crate::crdt::{Cell, Element, Head, Kind, Rank, Removal};
use crate::keys::OpenKey;
use crate::state::{Copying, Local};

/// The latest part of a key, with the head of the first.
#[derive(Debug)]
pub(super) struct Arrival {
    pub(super) part: Part,
    /// A hash for each element of all parts so far.
    received: HashSet<u64>,
    list: SourceList,
}

impl Arrival {
    /// `earlier` is the part before it, unless that was a last one.
    pub(super) fn new(mut part: Part, earlier: Option<Self>, copying: &Copying) -> Result<Self> {
        let mut received = HashSet::default();
        let mut list = SourceList::default();
        if !part.is_first {
            let earlier = earlier.filter(|it| it.name() == (part.delta.database, &part.delta.key));
            let earlier = earlier.ok_or_else(|| damaged("the order of a copy"))?;
            part.delta.head = earlier.part.delta.head;
            received = earlier.received;
            list = earlier.list;
        }
        for (element, cell) in &part.delta.cells {
            if received.insert(hash(element, copying)) && element.kind == Kind::List {
                list.add(cell);
            }
        }
        Ok(Self { part, received, list })
    }

    pub(super) fn name(&self) -> (KeyspaceId, &[u8]) {
        (self.part.delta.database, &self.part.delta.key)
    }
}

/// The work that one part causes.
#[derive(Clone)]
pub(super) struct Taking<'a> {
    arrival: &'a Arrival,
    copying: &'a Copying,
    has_head: bool,
    other_kinds: Walk,
    taken_cells: usize,
    comparison: Comparison,
    leftovers: Walk,
}

#[async_trait]
impl Visit for Taking<'_> {
    fn name(&self) -> (KeyspaceId, &[u8]) {
        self.arrival.name()
    }

    async fn advance(&mut self, open: &mut OpenKey<'_>, step: &mut Step<'_>) -> Result<bool> {
        let part = &self.arrival.part;
        if self.has_head {
            drop_absence(open, &part.delta.head);
        } else if self.strip_other_kinds(open, step).await? {
            self.take_head(open, step.keys.local());
        } else {
            return Ok(false);
        }
        for (element, cell) in &part.delta.cells[self.taken_cells..] {
            if !step.has_room() {
                return Ok(false);
            }
            self.take_cell(open, element, cell, step).await?;
        }
        Ok(!part.is_last || self.strip_leftovers(open, step).await?)
    }
}

impl<'a> Taking<'a> {
    pub(super) fn new(arrival: &'a Arrival, copying: &'a Copying) -> Self {
        Self {
            arrival,
            copying,
            has_head: !arrival.part.is_first,
            other_kinds: Walk::default(),
            taken_cells: 0,
            comparison: Comparison::default(),
            leftovers: Walk::default(),
        }
    }

    fn is_adopted(&self) -> bool {
        let (database, key) = self.name();
        !self.copying.shared_before.contains(database, key)
    }

    /// Comes first, or the precedence of types would hide the source's elements. Returns whether it
    /// is done.
    async fn strip_other_kinds(
        &mut self,
        open: &mut OpenKey<'_>,
        step: &mut Step<'_>,
    ) -> Result<bool> {
        let Some(kind) = self.arrival.part.kind else { return Ok(true) };
        if self.other_kinds.is_at_start() && open.shown().is_none_or(|shown| shown.kind == kind) {
            return Ok(true);
        }
        // After a deletion, a client has written the key anew as that of a member.
        let yields = self.is_adopted() && open.head().deleted.is_empty();
        while let Some(element) = self.other_kinds.next(open, step).await? {
            if yields && element.kind != kind {
                step.charge(&element, &Cell::default());
                open.set_cell(&element, Cell::default()).await?;
            } else {
                strip_element(open, &element, step).await?;
            }
        }
        if yields && self.other_kinds.is_done() {
            open.set_head(Head { writes: open.head().writes.clone(), ..Head::default() });
            step.keys.local().counters.conflicts.add(1);
        }
        Ok(self.other_kinds.is_done())
    }

    fn take_head(&mut self, open: &mut OpenKey<'_>, local: &Local) {
        let source = &self.arrival.part.delta.head;
        let mut head = strip_head(open.head(), local.epoch());
        let lifetime = source.lifetime().filter(|_| self.arrival.part.kind.is_some());
        if let Some(lifetime) = lifetime.filter(|it| !head.covers(it.stamp)) {
            let is_longer =
                lifetime.deadline.is_some_and(|at| head.deadline().is_none_or(|own| own > at));
            if self.is_adopted() && head.replaced_lifetimes.seen.is_empty() && !is_longer {
                head.lifetimes.clear();
                head.replaced_lifetimes = Removal::default();
            }
            // These writes have only seen an outdated deadline.
            head.writes.retain(|own| source.writes.iter().all(|it| it.stamp != own.stamp));
            head.writes.iter_mut().for_each(|write| write.deadline = lifetime.deadline);
        }
        source.writes.iter().for_each(|write| local.observe(write.stamp.time));
        head.join(source);
        open.set_head(head);
        Note::Prepared.set(open, self.copying);
        self.has_head = true;
    }

    async fn take_cell(
        &mut self,
        open: &mut OpenKey<'_>,
        element: &Element,
        source: &Cell,
        step: &mut Step<'_>,
    ) -> Result<()> {
        let local = step.keys.local();
        let mut cell = open.cell(element).await?;
        if self.is_adopted() && element.kind == Kind::List {
            self.arrival.list.make_room(open, element, &mut cell, source).await?;
        }
        if self.is_adopted() && cell.removal.seen.is_empty() && source.is_live() {
            // Any other value would take the members of an object with it.
            let is_object = element.kind == Kind::Json && source.value().as_deref() == Some(BRANCH);
            let had_value = cell.is_live();
            cell.assignments.retain(|it| it.rank != Rank::Low && !is_object);
            if let Some(expiry) = element.expiry().filter(|_| had_value && !cell.is_live()) {
                drop_adopted(open, &expiry).await?;
            }
        }
        strip_cell(&mut cell, open.head(), local.epoch());
        let joined = cell.join(source, open.head());
        local.counters.conflicts.add(joined.is_conflict.into());
        step.charge(element, &cell);
        self.taken_cells += 1;
        open.set_cell(element, cell).await
    }

    /// Returns whether it is done.
    async fn strip_leftovers(
        &mut self,
        open: &mut OpenKey<'_>,
        step: &mut Step<'_>,
    ) -> Result<bool> {
        let is_received = |it: &Element| self.arrival.received.contains(&hash(it, self.copying));
        let is_double = match self.is_adopted() {
            true => self.comparison.advance(open, step, &self.arrival.list, &is_received).await?,
            false => Some(false),
        };
        let Some(is_double) = is_double else { return Ok(false) };
        while let Some(element) = self.leftovers.next(open, step).await? {
            if is_received(&element) {
                step.charge(&element, &Cell::default());
            } else if is_double && lists::is_adopted(&open.cell(&element).await?) {
                step.charge(&element, &Cell::default());
                open.set_cell(&element, Cell::default()).await?;
            } else {
                strip_element(open, &element, step).await?;
            }
        }
        if self.leftovers.is_done() {
            Note::Copied.set(open, self.copying);
        }
        Ok(self.leftovers.is_done())
    }
}

/// The expiry of a field yields with its value, also if the source's field has none.
async fn drop_adopted(open: &mut OpenKey<'_>, expiry: &Element) -> Result<()> {
    let mut cell = open.cell(expiry).await?;
    if !cell.is_live() || !cell.removal.seen.is_empty() {
        return Ok(());
    }
    cell.assignments.retain(|it| it.rank != Rank::Low);
    open.set_cell(expiry, cell).await
}

/// A client that finds a half-copied key absent records an expiry, which would remove the other half.
fn drop_absence(open: &mut OpenKey<'_>, source: &Head) {
    if open.head().expired.seen.iter().all(|seen| source.expired.covers(*seen)) {
        open.set_head(Head { expired: source.expired.clone(), ..open.head().clone() });
    }
}

fn hash(element: &Element, copying: &Copying) -> u64 {
    xxh3_64_with_seed(&element.name, copying.id) ^ element.kind as u64
}
