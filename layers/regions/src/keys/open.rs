//! [`OpenKey`]: a locked key with its shadow.

use ferrokit_engine::{Parts, Span, UnixMillis, WriteBatch};
use ferrokit_redis::types::KeyType;
use ferrokit_redis::{Db, Result};
use smallvec::SmallVec;

use super::Keys;
use super::outbox::Outbox;
use super::status::{KeyStatus, cell_name};
use crate::crdt::{Bytes, Cell, Delta, Element, Epoch, Head, Kind, Stamp};
use crate::shadows::Shadow;
use crate::state::Phase;
use crate::views::{View, kind_of, view_of};

/// The start of a stored value, which tells its type.
const TYPE_SPAN: Span = Span::at(0, 16);

/// What a key holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shown {
    /// Its type.
    pub kind: Kind,
    /// When it expires, if ever.
    pub deadline: Option<UnixMillis>,
}

/// How the value is affected by the removals that the head has got since the key was opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Loss {
    None,
    /// Only elements that are loaded.
    Loaded,
    /// Any element.
    Unknown,
    /// All elements that survive are loaded. The value is built anew from them.
    All,
}

/// The views that a key has needed.
#[derive(Default)]
pub(super) struct Views(SmallVec<[(Kind, Box<dyn View>); 1]>);

impl Views {
    pub(super) fn of(&mut self, kind: Kind) -> &mut dyn View {
        let index = self.0.iter().position(|(found, _)| *found == kind).unwrap_or(self.0.len());
        if index == self.0.len() {
            self.0.push((kind, view_of(kind)));
        }
        &mut *self.0[index].1
    }
}

/// A locked key with its shadow. Dropping it changes nothing.
pub struct OpenKey<'a> {
    pub(super) keys: &'a Keys,
    pub(super) db: Db<'a>,
    pub(super) key: &'a [u8],
    pub(super) outbox: &'a mut Outbox,
    pub(super) batch: &'a mut WriteBatch,
    pub(super) shadow: Shadow<'a>,
    pub(super) views: Views,
    pub(super) status: KeyStatus,
    pub(super) head: Head,
    pub(super) now: Epoch,
    /// The epoch of the elements without a cell.
    pub(super) base_epoch: Epoch,
    /// Whether the value may have such elements.
    pub(super) has_bases: bool,
    /// Capture reads no value, and leaves this `None`.
    pub(super) shown: Option<Shown>,
    /// The key has expired, and the head does not say so yet.
    pub(super) has_lapsed: bool,
    pub(super) loss: Loss,
    /// The last new removal of the head was an expiry.
    pub(super) is_expiring: bool,
    /// Something new must settle.
    pub(super) is_changed: bool,
    /// The first and the last stamp of the local changes.
    pub(super) stamps: Option<(Stamp, Stamp)>,
    /// The cells of their delta.
    pub(super) sent: SmallVec<[(Element, Cell); 1]>,
}

impl<'a> OpenKey<'a> {
    #[inline]
    pub(super) fn new(
        keys: &'a Keys,
        db: Db<'a>,
        key: &'a [u8],
        shadow: Shadow<'a>,
        outbox: &'a mut Outbox,
        batch: &'a mut WriteBatch,
    ) -> Result<Self> {
        let (status, head) =
            if shadow.exists() { KeyStatus::decode(shadow.head())? } else { Default::default() };
        let now = keys.local.epoch();
        outbox.slots.clear();
        Ok(Self {
            keys,
            db: db.with_stored_fields(),
            key,
            outbox,
            batch,
            shadow,
            views: Views::default(),
            status,
            base_epoch: head.base_epoch(now),
            head,
            now,
            has_bases: false,
            shown: None,
            has_lapsed: false,
            loss: Loss::None,
            is_expiring: false,
            is_changed: false,
            stamps: None,
            sent: SmallVec::new(),
        })
    }

    /// What the key held when it was opened.
    pub fn shown(&self) -> Option<Shown> {
        self.shown
    }

    /// The head. The deadline of a settled key is a lifetime with the stamp of a base.
    pub fn head(&self) -> &Head {
        &self.head
    }

    /// Replaces the head. Only the deadline follows it: the caller sets the cells that change, and
    /// before that all cells that a dropped removal covers.
    pub fn set_head(&mut self, head: Head) {
        self.is_changed |= self.head != head;
        self.head = head;
    }

    /// Some bytes that a copy keeps in the shadow. Settling drops them.
    pub fn note(&self) -> &[u8] {
        &self.status.note
    }

    /// Replaces the [note](Self::note).
    pub fn set_note(&mut self, note: &[u8]) {
        self.is_changed |= *self.status.note != *note;
        self.status.note = Bytes::from_slice(note);
    }

    /// Adds the value, the shadow and any repairs to the transaction.
    pub async fn close(mut self) -> Result<()> {
        self.finish().await
    }

    /// Like [`close`](Self::close), without moving the key.
    pub(super) async fn finish(&mut self) -> Result<()> {
        self.show().await?;
        self.save().await
    }

    pub(super) fn shown_kind(&self) -> Option<Kind> {
        self.shown.map(|shown| shown.kind)
    }

    pub(super) async fn look_at_value(&mut self) -> Result<()> {
        self.read_shown().await?;
        // What has survived an unsettled floor is unsettled too. A successor may lag by an epoch.
        self.has_bases =
            self.head.floor() <= self.now.settled() || self.keys.local.phase() != Phase::Live;
        self.has_lapsed = self.status.kind.is_some() && self.shown.is_none();
        if let Some(shown) = self.shown.filter(|_| !self.shadow.exists()) {
            self.head = Head::base(self.now, shown.deadline);
        }
        Ok(())
    }

    pub(super) async fn read_shown(&mut self) -> Result<()> {
        let mut shown = None;
        let mut look = |parts: Parts<'_>| {
            let kind = kind_of(self.key, KeyType::of(parts.span(TYPE_SPAN).unwrap_or_default()));
            shown = Some(kind.map(|kind| Shown { kind, deadline: parts.expire_at }));
        };
        self.db.peek_parts(self.key, &[TYPE_SPAN], &mut look).await?;
        self.shown = shown.transpose()?;
        Ok(())
    }

    /// Adds the shadow to the batch, and the delta of the local changes to the outbox.
    pub(super) async fn save(&mut self) -> Result<()> {
        self.save_cells().await?;
        if self.is_changed && self.status.queued != self.now {
            self.status.queued = self.now;
            self.keys.enqueue(self.now, self.db.keyspace(), self.key);
        }
        let scratch = &mut self.outbox.scratch;
        scratch.clear();
        if self.is_changed || !self.shadow.head().is_empty() {
            self.status.put(scratch);
            self.head.encode(scratch);
        }
        self.shadow.set_head(scratch);
        self.shadow.save(self.batch);
        self.views.0.iter_mut().for_each(|(_, view)| view.save(self.batch));
        if let Some((first, _)) = self.stamps {
            let delta = Delta {
                database: self.db.keyspace(),
                key: Bytes::from_slice(self.key),
                head: self.head.delta(first),
                cells: std::mem::take(&mut self.sent),
            };
            delta.encode(&mut self.outbox.commit);
        }
        Ok(())
    }

    pub(super) async fn save_cells(&mut self) -> Result<()> {
        let Outbox { slots, scratch, .. } = &mut *self.outbox;
        for slot in &mut slots.list {
            if !std::mem::take(&mut slot.is_changed) {
                continue;
            }
            self.db.store().pause().await;
            let name = cell_name(&slot.element);
            let is_shown = self.status.kind == Some(slot.element.kind) && !self.status.is_mixed;
            if slot.cell.is_empty() || (is_shown && is_only_base(&slot.cell)) {
                self.shadow.remove(&name).await?;
                continue;
            }
            if is_shown && self.views.of(slot.element.kind).shows(&slot.element.name) {
                slot.cell.hide();
            }
            self.status.has_runs |= slot.cell.has_live_runs();
            self.status.has_field_expiries |= slot.element.is_expiry();
            self.is_changed |= !self.shadow.exists();
            scratch.clear();
            slot.cell.encode(scratch);
            if !self.status.is_mixed || self.shadow.get(&name).await? != Some(scratch) {
                self.shadow.put(&name, scratch).await?;
            }
        }
        Ok(())
    }
}

fn is_only_base(cell: &Cell) -> bool {
    cell.removal.is_empty()
        && cell.runs.is_empty()
        && cell.assignments.iter().all(|it| it.stamp.is_base())
}
