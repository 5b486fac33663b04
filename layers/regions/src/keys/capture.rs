//! Turns the changes of a commit into shadows and an entry of the log. It writes no value.

use std::mem::take;

use ferrokit_engine::{Error, WriteBatch, is_shrinking};
use ferrokit_redis::changes::{Change, Item, Op};
use ferrokit_redis::shared::Commit;
use ferrokit_redis::types::KeyType;
use ferrokit_redis::{ClientId, Db, Refusal, Result, Store, Tally};
use smallvec::SmallVec;

use super::loading::PREFETCHED_CELLS;
use super::open::Loss;
use super::outbox::Reservation;
use super::status::cell_name;
use super::{Keys, OpenKey};
use crate::crdt::{Bytes, Element, Epoch, Head, Kind};
use crate::shadows::{self, Shadow};
use crate::views::{Operation, Written, kind_of};

const FULL: Refusal = Refusal::text(
    "OOM the metadata of shared keys has filled its share of 'maxmemory'; it shrinks when all \
     regions are linked",
);

impl Keys {
    pub(super) async fn capture_commit(
        &self,
        commit: Commit<'_>,
        batch: &mut WriteBatch,
    ) -> Result<Option<u64>> {
        let Commit { store, changes, mut after, .. } = commit;
        let mut changes: SmallVec<[Change<'_>; 1]> = changes.collect();
        if !changes.is_sorted_by(have_one_key) {
            shadows::prefetch(store, changes.iter().map(|it| (it.database, it.key)));
            changes.sort_by_key(|change| (change.database, change.key));
        }
        let mut reservation = Reservation::new(&self.log);
        let mut reads = Tally::default();
        for of_key in changes.chunk_by(have_one_key) {
            let first = &of_key[0];
            let outbox = &mut reservation.outbox;
            if let Some(last) =
                of_key.last().filter(|it| it.hints.sets_lifetime && it.command == "set")
                && self.capture_overwrite(store, last, outbox, batch).await?
            {
                store.pause().await;
                continue;
            }
            let db = store.db(first.database, ClientId::default(), &mut reads).unnoticed();
            let shadow = Shadow::open(store, first.database, first.key).await?;
            let mut open = OpenKey::new(self, db, first.key, shadow, outbox, batch)?;
            open.capture(of_key, &mut after).await?;
            open.save().await?;
        }
        // A delivery to a consumer has taken no number, because it stays in its region.
        let is_sent = reservation.outbox.number.is_some();
        let adds = || changes.iter().any(|change| matches!(change.op, Op::Create | Op::Update));
        if self.budget.is_exceeded() && is_sent && !is_shrinking() && adds() {
            return Err(FULL);
        }
        reservation.add_to(store, batch)?;
        check_size(store, batch)?;
        Ok(reservation.outbox.number.take())
    }
}

impl OpenKey<'_> {
    /// `changes` is not empty.
    async fn capture(&mut self, changes: &[Change<'_>], after: &mut Option<Db<'_>>) -> Result<()> {
        let first = &changes[0];
        if !self.shadow.exists() && first.op != Op::Create {
            // A change that alters the deadline replaces this lifetime.
            self.head = Head::base(self.now, first.expire_at);
            self.status.kind = kind_in(first).ok();
        }
        let deletion = (0..changes.len()).rfind(|at| deletes(changes, *at));
        if deletion.is_some() {
            self.capture_deletion().await?;
        } else if self.status.is_mixed && first.op != Op::Create {
            Box::pin(self.remove_other_kinds(Epoch(u64::MAX))).await?;
        }
        let mut is_deleted = deletion.is_some();
        let is_one_life = |_: &Change<'_>, next: &Change<'_>| next.op != Op::Create;
        for life in changes[deletion.unwrap_or(0)..].chunk_by(is_one_life) {
            self.capture_life(life, take(&mut is_deleted), after).await?;
        }
        let deadline = changes.last().and_then(|last| last.expire_at);
        if self.status.is_mixed || (self.status.kind.is_some() && self.head.deadline() != deadline)
        {
            self.keys.queue().refresh(self.db.keyspace(), self.key, None);
        }
        Ok(())
    }

    async fn capture_deletion(&mut self) -> Result<()> {
        let live = match self.status.has_runs {
            true => Box::pin(self.few_elements(self.status.kind)).await?,
            false => None,
        };
        self.clear_view().await?;
        match live {
            Some(elements) => Box::pin(self.delete_elements(&elements)).await,
            None => self.delete().await,
        }
    }

    /// Only the first change may make the key anew, and only the last may remove it. `is_deleted`
    /// says that the first has removed the old value.
    async fn capture_life(
        &mut self,
        life: &[Change<'_>],
        is_deleted: bool,
        after: &mut Option<Db<'_>>,
    ) -> Result<()> {
        let first = &life[0];
        let last = &life[life.len() - 1];
        if last.op == Op::Delete && life.len() == 1 {
            return Ok(());
        }
        let kind = kind_in(first)?;
        if first.op == Op::Create && !is_deleted {
            self.begin_anew().await?;
        }
        self.status.kind = Some(kind);
        let is_new = is_deleted || first.op == Op::Create;
        if is_new {
            self.status.since = Some(self.db.now());
        }
        if life.iter().all(changes_elements) {
            self.capture_elements(kind, life, is_new, after).await?;
        } else if life.iter().any(changes_elements) {
            let changes: Vec<_> = life.iter().copied().filter(changes_elements).collect();
            self.capture_elements(kind, &changes, is_new, after).await?;
        }
        let stamp = self.stamp();
        if last.op == Op::Delete {
            self.clear_view().await?;
            self.head.drop_lifetimes(stamp);
        } else if life.iter().any(sets_lifetime) {
            self.head.set_lifetime(stamp, last.expire_at);
        } else if !is_new && self.sent.is_empty() && self.loss == Loss::None {
            // The change is local, like a delivery to a consumer.
            self.stamps = None;
            self.is_changed = false;
        } else {
            self.head.write(stamp, last.expire_at);
        }
        Ok(())
    }

    async fn capture_elements(
        &mut self,
        kind: Kind,
        changes: &[Change<'_>],
        is_new: bool,
        after: &mut Option<Db<'_>>,
    ) -> Result<()> {
        let is_edit = changes[0].command == "setrange";
        if is_edit && Box::pin(self.capture_patch(changes, is_new)).await? {
            return Ok(());
        }
        let stamp = self.stamp();
        let database = self.db.keyspace();
        let before = self.db.at(database);
        let after = after.as_mut().map(|after| after.at(database));
        let local = &self.keys.local;
        let written = Written { key: self.key, changes, is_new, stamp, local, before, after };
        let mut operations = take(&mut self.outbox.operations);
        self.views.of(kind).capture(written, &mut operations).await?;
        if operations.len() > 1 {
            let names = operations.iter().take(4 * PREFETCHED_CELLS).filter_map(Operation::name);
            self.shadow.prefetch(
                &mut names.map(|name| cell_name(&Element { kind, name: Bytes::from_slice(name) })),
            );
        }
        let may_have_orphans = kind == Kind::Hash && self.status.has_field_expiries;
        for operation in operations.drain(..) {
            if may_have_orphans
                && let Operation::Assign { name, .. } | Operation::Add { name, .. } = &operation
            {
                Box::pin(self.remove_expiry_of(name)).await?;
            }
            self.operate(kind, operation).await?;
            self.db.store().pause().await;
        }
        self.outbox.operations = operations;
        Ok(())
    }

    /// A command has found no key. Other regions may still have what has expired here.
    async fn begin_anew(&mut self) -> Result<()> {
        let stamp = self.tick();
        if self.status.kind.is_some() {
            self.head.expire(stamp);
            return self.lose_all().await;
        }
        // The head may name writes whose elements are still on their way. With a shadow, removals
        // have emptied the key, and an expiry would let another region rescue what they have removed.
        if !self.shadow.exists() && self.head.floor() < stamp.epoch.settled() {
            self.head.expire_known(stamp.epoch, None);
        }
        self.head.drop_lifetimes(stamp);
        Ok(())
    }

    async fn clear_view(&mut self) -> Result<()> {
        match self.status.kind.take() {
            None | Some(Kind::String) => Ok(()),
            Some(kind) => self.views.of(kind).clear(&mut self.db, self.key).await,
        }
    }
}

fn have_one_key(first: &Change<'_>, second: &Change<'_>) -> bool {
    first.database == second.database && first.key == second.key
}

fn kind_in(change: &Change<'_>) -> Result<Kind> {
    kind_of(change.key, change.key_type.unwrap_or(KeyType::Unknown))
}

/// Whether a change removes all that the key had, without naming its elements.
fn deletes(changes: &[Change<'_>], at: usize) -> bool {
    let change = &changes[at];
    match change.op {
        Op::Delete => {
            let names_elements = kind_in(change).is_ok_and(|kind| kind <= Kind::List);
            !(change.hints.is_emptied && names_elements && at > 0)
        }
        _ if change.command == "set" && is_increment(change) => false,
        Op::Create => change.hints.sets_lifetime || !change.hints.was_absent,
        _ => change.hints.sets_lifetime && change.command == "set",
    }
}

fn is_increment(change: &Change<'_>) -> bool {
    change.items().any(|item| matches!(item, Item::Increment(_)))
}

fn changes_elements(change: &Change<'_>) -> bool {
    !matches!(change.command, "del" | "pexpireat" | "persist")
}

fn sets_lifetime(change: &Change<'_>) -> bool {
    change.hints.sets_lifetime || matches!(change.command, "pexpireat" | "persist")
}

/// The values need the other half of the batch.
fn check_size(store: &Store, batch: &WriteBatch) -> Result<()> {
    let limits = store.engine().capabilities();
    let bytes_max = limits.max_batch_bytes / 2;
    let entries_max = limits.max_batch_ops / 2;
    if batch.bytes() <= bytes_max && batch.len() <= entries_max {
        return Ok(());
    }
    let why = format!(
        "a commit may take {bytes_max} bytes in {entries_max} entries to record its changes of \
         shared keys. Nothing was written; use smaller steps"
    );
    Err(Error::invalid("regions", why).into())
}
