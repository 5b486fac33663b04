//! Batches: writes that become visible together.
//!
//! 1. The batch latches the buckets of its keys in ascending order. It *holds* their index entries,
//!    so that operations already under way cannot change them.
//! 2. It writes all new records to the tail, and latches all old records.
//! 3. It appends one record to the journal. This is the last step that can fail, and nothing is
//!    visible yet.
//! 4. It links the new records, and releases the latches.
//!
//! [Edits](super::edit) are prepared before step 1, latched in step 2, and applied in step 4.
//!
//! Readers that begin meanwhile wait at the latches. Readers that began earlier see the keys as
//! they were before the batch, or finish after it.

use ferrokit_engine::{
    BatchOp, Capabilities, CommitTicket, Completion, Durability, EditBatch, KeyEdit, Op, Result,
    UnixMillis, WriteBatch,
};

use super::chain::{Found, Lookup};
use super::edit::PreparedEdit;
use super::key_lists::is_counted;
use super::long::Unlinked;
use super::write::{Intent, NewValue, Outcome, tombstone};
use crate::address::LogicalAddress;
use crate::epoch::Guard;
use crate::index::entry::Entry;
use crate::index::latches::Latches;
use crate::index::table::{Access, Slot, Table};
use crate::interrupt::{Attempt, Gathered, Interrupt};
use crate::journal::{Change, Logging};
use crate::keyspaces::{KeyspaceMap, PhysicalKeyspace};
use crate::log::Purpose;
use crate::log::record::{Born, End, Latched, Record};
use crate::store::cold::answers::{ColdAnswers, ColdKey, ColdRequest};
use crate::store::{Name, Store};

/// One write of a batch, the last of its key.
struct Planned<'b> {
    name: Name<'b>,
    keyspace: ferrokit_engine::KeyspaceId,
    /// The value; `None` removes.
    put: Option<NewValue<'b>>,
    /// The pieces of a value that is long.
    pieces: Option<&'b Unlinked>,
}

/// The new record of a key, written and not linked.
struct Prepared<'t> {
    slot: Slot<'t>,
    /// The tag of its entry: another write of the batch may empty the entry meanwhile.
    tag: u64,
    address: LogicalAddress,
}

/// The state of a key before the batch.
enum Old<'g> {
    Nothing,
    /// Its record in memory, latched.
    Record(Found<'g>, Latched<'g>),
    /// The chain continues on disk. `existed` is a guess unless there is a cold answer.
    Cold {
        existed: bool,
        /// The cold answer for the key, if it was read.
        answer: Option<&'g ColdKey>,
        /// Whether the chain belongs to another tag, in a shared bucket.
        is_shared: bool,
    },
}

impl Old<'_> {
    /// Whether the keyspace's count includes the key. A guess for a cold key that was not read.
    fn is_counted(&self, write: &Planned<'_>, physical: &PhysicalKeyspace) -> bool {
        match self {
            Self::Nothing => false,
            Self::Record(_, latched) => !latched.is_tombstone(),
            Self::Cold { answer, is_shared, .. } => {
                is_counted(physical, &write.name, *answer, !(write.put.is_some() && *is_shared))
            }
        }
    }
}

/// A batch and its options.
#[derive(Clone, Copy)]
pub(crate) struct BatchWrite<'a> {
    pub(crate) writes: &'a WriteBatch,
    /// The batch that has `writes` and edits, and the limits of the edited values.
    pub(crate) edits: Option<(&'a EditBatch, &'a Capabilities)>,
    pub(crate) durability: Durability,
    pub(crate) completion: Completion,
    /// Whether the outcome must tell if any key was present before.
    pub(crate) reports_existed: bool,
}

impl<'a> BatchWrite<'a> {
    /// A batch without edits, at `Memory`.
    pub(crate) fn of(writes: &'a WriteBatch) -> Self {
        Self {
            writes,
            edits: None,
            durability: Durability::Memory,
            completion: Completion::Applied,
            reports_existed: false,
        }
    }

    fn edits(&self) -> impl Iterator<Item = KeyEdit<'a>> + use<'a> {
        self.edits.into_iter().flat_map(|(batch, _)| batch.edits())
    }
}

impl Store {
    /// Applies a batch.
    ///
    /// # Errors
    /// `InvalidArgument`, `NotFound`, `OutOfSpace`, `Busy`; those of the log and of cold reads.
    /// Nothing of the batch took effect then.
    pub(crate) fn write<'a>(&'a self, batch: BatchWrite<'a>) -> Op<'a, Outcome> {
        if batch.writes.is_empty() && batch.edits().next().is_none() {
            return Op::ok(Outcome { existed: false, ticket: CommitTicket::NONE });
        }
        if self.has_long_values(batch.writes) {
            return self.write_long(batch);
        }
        self.run("write", move |guard, answers| self.write_batch(guard, answers, batch, &[]))
    }

    /// Applies a batch with long values: writes their pieces first, then the batch.
    #[cold]
    fn write_long<'a>(&'a self, batch: BatchWrite<'a>) -> Op<'a, Outcome> {
        Op::pending(async move {
            loop {
                let pieces = self.write_pieces_of(batch.writes).await?;
                let write = self.run("write", |guard, answers| {
                    let keyspaces = self.keyspaces.load(guard)?;
                    for (op, pieces) in batch.writes.iter().zip(&pieces) {
                        let physical = keyspaces.of(op.keyspace())?.id();
                        if pieces.as_ref().is_some_and(|it| it.physical() != physical) {
                            return Ok(None);
                        }
                    }
                    self.write_batch(guard, answers, batch, &pieces).map(Some)
                });
                // `None`: a clear or a swap came in between, so the pieces must be written again.
                if let Some(outcome) = write.await? {
                    return Ok(outcome);
                }
            }
        })
    }

    fn write_batch(
        &self,
        guard: &Guard<'_>,
        answers: &ColdAnswers,
        batch: BatchWrite<'_>,
        pieces: &[Option<Unlinked>],
    ) -> Attempt<Outcome> {
        let keyspaces = self.keyspaces.load(guard)?;
        // The plan and the journal must agree on which puts have expired.
        let has_expiry = |op| matches!(op, BatchOp::Put { expire_at: Some(_), .. });
        let now =
            if batch.writes.iter().any(has_expiry) { self.clock.now() } else { UnixMillis(0) };
        let plan = self.plan(batch.writes, pieces, keyspaces, now)?;
        let Some((_, limits)) = batch.edits else {
            return self.commit_batch(guard, answers, batch, now, &plan, &[]);
        };
        let operation = "write_edits";
        let BatchWrite { durability, completion, .. } = batch;
        let target = |KeyEdit { keyspace, key, .. }| {
            let intent =
                Intent { operation, keyspace, key, durability, completion, reports_existed: true };
            self.target(guard, keyspaces, answers, intent)
        };
        let targets: Vec<_> = batch.edits().map(target).collect::<Attempt<_>>()?;
        // The limits are checked before any value is moved or copied.
        let mut bytes = batch.writes.bytes();
        let mut gathered = Gathered::default();
        for (target, edit) in targets.iter().zip(batch.edits()) {
            bytes +=
                edit.key.len() + gathered.add(self.edited_len(target, limits, edit))?.unwrap_or(0);
            limits.check_batch_bytes(operation, bytes)?;
        }
        gathered.finish()?;
        let mut edits = Vec::with_capacity(targets.len());
        let mut gathered = Gathered::default();
        // While the batch waits for frames, the prepared records may become read-only again.
        let mut again_words = 0;
        for (target, edit) in targets.iter().zip(batch.edits()) {
            let prepared = gathered.add(self.prepare_batched_edit(guard, target, limits, edit));
            let Some(prepared) = prepared.map_err(|it| it.needing(again_words))? else { continue };
            again_words += if self.tiers.is_some() { prepared.words() } else { 0 };
            edits.push(prepared);
        }
        gathered.finish()?;
        self.commit_batch(guard, answers, batch, now, &plan, &edits)
            .map_err(|it| it.needing(again_words))
    }

    fn commit_batch(
        &self,
        guard: &Guard<'_>,
        answers: &ColdAnswers,
        batch: BatchWrite<'_>,
        now: UnixMillis,
        plan: &[Planned<'_>],
        edits: &[PreparedEdit<'_>],
    ) -> Attempt<Outcome> {
        let BatchWrite { durability, completion, reports_existed, .. } = batch;
        let keyspaces = self.keyspaces.load(guard)?;
        let names = plan.iter().map(|write| write.name).chain(edits.iter().map(|edit| edit.name));
        let names: Vec<Name<'_>> = names.collect();
        let table = self.table_for_all(&names, guard)?;
        let puts = plan.iter().filter(|write| write.put.is_some()).count();
        if puts > 0 {
            self.check_device_space()?;
        }
        if self.index.is_small_for(table, puts as u64) {
            // Grow first, instead of writing records that would be abandoned.
            return Err(Interrupt::IndexFull);
        }
        let mut latches = Latches::take(table, names.iter().map(|name| name.hash))?;
        let prepared = self.prepare(table, plan, &mut latches)?;
        let appended = self.latch_all(table, plan, answers, reports_existed).and_then(|olds| {
            let latched_edits: Vec<_> =
                edits.iter().map(|edit| self.latch_edit(edit)).collect::<Attempt<_>>()?;
            let ticket = match self.logging(durability) {
                None => CommitTicket::NONE,
                Some(journal) => {
                    let hashes = names.iter().map(|name| name.hash.0);
                    let changes = batch
                        .writes
                        .iter()
                        .map(|op| Change::from(op).made_at(now))
                        .chain(edits.iter().map(PreparedEdit::change));
                    journal.append_batch(hashes, changes, Logging { durability, completion })?
                }
            };
            Ok((olds, latched_edits, ticket))
        });
        let (olds, latched_edits, ticket) = match appended {
            Ok(appended) => appended,
            Err(interrupt) => {
                self.abandon_all(prepared);
                return Err(interrupt);
            }
        };
        latches.mark_changed();
        let existed = self.apply_batch(plan, prepared, olds, keyspaces) || !edits.is_empty();
        latched_edits.into_iter().for_each(|edit| self.apply_edit(edit));
        plan.iter().filter_map(|write| write.pieces).for_each(Unlinked::set_linked);
        drop(latches);
        self.help_index(guard);
        for write in plan {
            self.review_list(keyspaces, keyspaces.of(write.keyspace)?);
        }
        let seen = names.iter().map(|name| self.ticket_of(keyspaces, name));
        let saw = if reports_existed { seen.fold(ticket, CommitTicket::join) } else { ticket };
        Ok(Outcome { existed, ticket: saw })
    }

    /// Returns the last write of each key. `pieces` is indexed by position in the batch.
    fn plan<'b>(
        &self,
        batch: &'b WriteBatch,
        pieces: &'b [Option<Unlinked>],
        keyspaces: &KeyspaceMap,
        now: UnixMillis,
    ) -> Result<Vec<Planned<'b>>> {
        let mut plan = Vec::with_capacity(batch.len());
        for (place, op) in batch.iter().enumerate() {
            let keyspace = op.keyspace();
            let physical = keyspaces.of(keyspace)?;
            physical.note_written(|| self.log.tail_page());
            let name = self.name(physical.id(), op.key());
            let (put, pieces) = match op {
                BatchOp::Put { expire_at: Some(at), .. } if at <= now => (None, None),
                BatchOp::Put { value, expire_at, .. } => {
                    let expire_at = expire_at.map_or(0, |at| at.0);
                    self.note_expiry(expire_at);
                    let pieces = pieces.get(place).and_then(Option::as_ref);
                    let stored = pieces.map_or(value.into(), Unlinked::stored);
                    (Some(NewValue { whole: value, stored, expire_at }), pieces)
                }
                BatchOp::Delete { .. } => (None, None),
            };
            plan.push(Planned { name, keyspace, put, pieces });
        }
        // The sort is stable, so after reversing, each key's last write comes first and is kept.
        plan.reverse();
        plan.sort_by(|a, b| {
            let order =
                |write: &Planned<'b>| (write.name.hash, write.name.physical, write.name.key);
            order(a).cmp(&order(b))
        });
        plan.dedup_by(|later, kept| {
            later.name.physical == kept.name.physical && later.name.key == kept.name.key
        });
        Ok(plan)
    }

    /// Holds the entries of all keys and writes their new records, which stay invisible. An
    /// interrupt abandons the records.
    fn prepare<'t>(
        &self,
        table: &'t Table,
        plan: &[Planned<'_>],
        latches: &mut Latches<'t>,
    ) -> Attempt<Vec<Option<Prepared<'t>>>> {
        let mut prepared: Vec<Option<Prepared<'t>>> = Vec::with_capacity(plan.len());
        for write in plan {
            match self.prepare_one(table, write, latches) {
                Ok(one) => prepared.push(one),
                Err(interrupt) => {
                    self.abandon_all(prepared);
                    return Err(match interrupt {
                        Interrupt::NoFrames { .. } => Interrupt::NoFrames { words: words(plan) },
                        other => other,
                    });
                }
            }
        }
        Ok(prepared)
    }

    fn abandon_all(&self, prepared: Vec<Option<Prepared<'_>>>) {
        for one in prepared.into_iter().flatten() {
            self.abandon_record(one.address);
        }
    }

    fn prepare_one<'t>(
        &self,
        table: &'t Table,
        write: &Planned<'_>,
        latches: &mut Latches<'t>,
    ) -> Attempt<Option<Prepared<'t>>> {
        let hash = write.name.hash;
        // With a journal even the delete of an absent key holds an entry. Otherwise a put that is
        // under way could be logged before the batch, and take effect after it.
        let (slot, tag) = loop {
            let found = match write.put.is_some() || self.journal().is_some() {
                true => Some(table.find_or_create(hash, Access::Holder, self.log.begin())?),
                false => table.find(hash, Access::Holder)?,
            };
            let Some(found) = found else { return Ok(None) };
            if let Some(held) = hold(found, latches) {
                break held;
            }
        };
        let plan = match write.put {
            Some(value) => value.blueprint(&write.name),
            None if self.tiers.is_none() || slot.load().address() == LogicalAddress::NULL => {
                return Ok(None);
            }
            // An older record of the key may be on disk.
            None => tombstone(&write.name),
        };
        // The held head cannot change, so the new address is greater.
        let address = self.write_record(&plan, LogicalAddress::NULL, Purpose::Write, Born::Free)?;
        Ok(Some(Prepared { slot, tag, address }))
    }

    /// Latches the records that the batch replaces.
    ///
    /// # Errors
    /// `Cold` if a key's record on disk must be read; `Expired` if keys must be removed first.
    fn latch_all<'g>(
        &'g self,
        table: &'g Table,
        plan: &[Planned<'_>],
        answers: &'g ColdAnswers,
        reports_existed: bool,
    ) -> Attempt<Vec<Old<'g>>> {
        let mut requests = Vec::new();
        let mut expired = Vec::new();
        let mut olds = Vec::with_capacity(plan.len());
        let reports_expiries = self.reports_expiries();
        // A key that an answer treats as expired must never return.
        let removes_expired = reports_expiries || (reports_existed && self.journal().is_some());
        let mut note_expired =
            |name: &Name<'_>| expired.push((name.physical, Box::<[u8]>::from(name.key)));
        for write in plan {
            olds.push(loop {
                match self.find_held(table, &write.name) {
                    Lookup::Absent(_) => break Old::Nothing,
                    Lookup::Found(found) => {
                        if let Some(latched) = found.record.latch() {
                            if removes_expired && self.is_expired_key(&latched) {
                                note_expired(&write.name);
                            }
                            break Old::Record(found, latched);
                        }
                        // A write that was under way has ended meanwhile.
                    }
                    Lookup::Cold(cold) => {
                        let answer = answers.key(cold.address, &write.name);
                        let is_expired = |answer: &ColdKey| {
                            answer.value.as_ref().is_some_and(|it| self.is_expired(it.expire_at))
                        };
                        if removes_expired && answer.is_some_and(is_expired) {
                            note_expired(&write.name);
                        }
                        if answer.is_none()
                            && (reports_existed
                                || reports_expiries
                                || self.census.is_on()
                                || self.may_be_long(&write.name))
                        {
                            requests.push(ColdRequest::key(&cold, &write.name));
                        }
                        let is_live = |answer: &ColdKey| {
                            answer.value.as_ref().is_some_and(|it| !self.is_expired(it.expire_at))
                        };
                        let existed = answer.is_none_or(is_live);
                        let is_shared = cold.is_shared();
                        break Old::Cold { existed, answer, is_shared };
                    }
                }
            });
        }
        match (requests.is_empty(), expired.is_empty()) {
            (true, true) => Ok(olds),
            (true, false) => Err(Interrupt::Expired(expired)),
            (false, _) => Err(Interrupt::Cold(requests)),
        }
    }

    /// Searches a key whose bucket the caller has latched.
    fn find_held<'g>(&'g self, table: &'g Table, name: &Name<'_>) -> Lookup<'g> {
        loop {
            match self.find(table, name, Access::Holder) {
                Ok(lookup) => return lookup,
                // A latched bucket is not migrated; nothing else interrupts its holder.
                Err(_) => std::hint::spin_loop(),
            }
        }
    }

    /// Links all records and ends the ones they replace. Nothing here can fail.
    fn apply_batch(
        &self,
        plan: &[Planned<'_>],
        prepared: Vec<Option<Prepared<'_>>>,
        olds: Vec<Old<'_>>,
        keyspaces: &KeyspaceMap,
    ) -> bool {
        let mut existed = false;
        for ((write, prepared), old) in plan.iter().zip(prepared).zip(olds) {
            // Cannot fail: `plan` was made with the same keyspace map.
            let Ok(physical) = keyspaces.of(write.keyspace) else { continue };
            existed |= match &old {
                Old::Nothing => false,
                Old::Cold { existed, .. } => *existed,
                Old::Record(_, latched) => {
                    !latched.is_tombstone() && !self.is_expired(latched.expire_at())
                }
            };
            self.apply_one(write, prepared, old, physical);
        }
        existed
    }

    fn apply_one(
        &self,
        write: &Planned<'_>,
        prepared: Option<Prepared<'_>>,
        old: Old<'_>,
        physical: &PhysicalKeyspace,
    ) {
        let was_counted = old.is_counted(write, physical);
        match (prepared, old) {
            (Some(new), old) => {
                let counted = match &old {
                    Old::Nothing => None,
                    Old::Record(found, latched) => self.census.of_latched(found.address, latched),
                    Old::Cold { answer, .. } => self.census.of_cold(*answer),
                };
                let put =
                    write.put.and_then(|value| self.census.of_new(&value.blueprint(&write.name)));
                self.census.exchange(physical, counted, put);
                let stays = matches!(old, Old::Record(..)) && was_counted == write.put.is_some();
                if !stays && physical.list().is_on() {
                    physical.list().set(write.name.listed(), write.put.is_some());
                }
                self.link_held(&new);
                match old {
                    Old::Nothing => {}
                    Old::Record(found, latched) => self.retire(&found, latched, End::Replaced),
                    Old::Cold { answer, .. } => {
                        let words = self.log.record(new.address).size_words();
                        self.count_cold_dead(&write.name, answer, !was_counted, words);
                    }
                }
                match (was_counted, write.put.is_some()) {
                    (false, true) => physical.count_added(),
                    (true, false) => physical.count_removed(),
                    _ => {}
                }
            }
            (None, Old::Record(found, latched)) => self.remove(&found, latched, physical),
            (None, _) => {}
        }
    }

    /// Links a record to an entry that the caller holds.
    fn link_held(&self, new: &Prepared<'_>) {
        let head = new.slot.load();
        let record: Record<'_> = self.log.record(new.address);
        record.set_previous(head.address());
        debug_assert!(head.is_held() && head.address() < new.address);
        new.slot.store_held(Entry::new(new.tag, new.address).held());
    }
}

/// Holds a key's entry, and returns its slot and tag. Returns `None` if a concurrent operation has
/// given the slot to another chain.
fn hold<'t>((slot, seen): (Slot<'t>, Entry), latches: &mut Latches<'t>) -> Option<(Slot<'t>, u64)> {
    let held = latches.hold(slot);
    (held.tag() == seen.tag() && !held.is_tentative()).then_some((slot, seen.tag()))
}

/// Returns the words of all records of a batch, counting a tombstone for each delete.
fn words(plan: &[Planned<'_>]) -> u64 {
    let words = |write: &Planned<'_>| match write.put {
        Some(value) => value.blueprint(&write.name).words() as u64,
        None => tombstone(&write.name).words() as u64,
    };
    plan.iter().map(words).sum()
}
