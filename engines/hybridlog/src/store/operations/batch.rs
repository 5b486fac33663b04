//! Batches: writes that become visible together.
//!
//! 1. The batch latches the buckets of its keys.
//! 2. If a put fits its key's record, the batch latches that record. For any other write it *holds*
//!    the index entry, so that operations already under way cannot change it, writes a new record to
//!    the tail, and latches the old one.
//! 3. It appends one record to the journal. This is the last step that can fail, and nothing is
//!    visible yet.
//! 4. It overwrites or links the records, and releases the latches.
//!
//! [Edits](super::edit) are prepared before step 1, latched in step 2, and applied in step 4.
//!
//! Readers that begin meanwhile wait at the latches. Readers that began earlier see the keys as
//! they were before the batch, or finish after it.

use std::sync::atomic::Ordering;

use ferrokit_engine::{
    BatchOp, Capabilities, CommitTicket, Completion, Durability, EditBatch, KeyspaceId, Op,
    UnixMillis, WriteBatch, WriteOptions,
};
use smallvec::SmallVec;

use super::behind::LoggedEdits;
use super::chain::{Cold, Found, Lookup};
use super::edit::{PreparedEdit, PreparedEdits};
use super::long::Unlinked;
use super::write::{NewValue, Outcome, tombstone};
use crate::address::LogicalAddress;
use crate::epoch::Guard;
use crate::index::entry::Entry;
use crate::index::latches::Latches;
use crate::index::table::{Access, Slot, Table};
use crate::interrupt::{Attempt, Interrupt};
use crate::journal::{Change, Logging};
use crate::keyspaces::PhysicalKeyspace;
use crate::log::Purpose;
use crate::log::record::{Born, End, Latched, Record};
use crate::store::cold::answers::{ColdAnswers, ColdKey, ColdRequest};
use crate::store::counting::Presence;
use crate::store::{Name, Store};

/// The writes of a batch. A few take no allocation.
type Few<T> = SmallVec<[T; 4]>;

/// One write of a batch, the last of its key.
struct Planned<'b> {
    keyspace: KeyspaceId,
    name: Name<'b>,
    physical: &'b PhysicalKeyspace,
    /// The value; `None` removes.
    put: Option<NewValue<'b>>,
    /// The pieces of a value that is long.
    pieces: Option<&'b Unlinked>,
}

impl Planned<'_> {
    fn expire_at(&self) -> u64 {
        self.put.map_or(0, |value| value.expire_at)
    }
}

/// The new record of a key, written and not linked.
struct Prepared<'t> {
    slot: Slot<'t>,
    /// The tag of its entry: another write of the batch may empty the entry meanwhile.
    tag: u64,
    address: LogicalAddress,
}

/// What a batch does for one of its writes.
enum Step<'g> {
    /// It overwrites the key's record, which is latched.
    InPlace(Found<'g>, Latched<'g>),
    /// It links a new record, or for some deletes none. The old state is looked up later.
    Link(Option<Prepared<'g>>, Old<'g>),
}

/// The state of a key before the batch.
enum Old<'g> {
    Nothing,
    /// Its record in memory, latched.
    Record(Found<'g>, Latched<'g>),
    /// It may be on disk. `existed` is a guess unless there is a cold answer.
    Cold {
        existed: bool,
        /// The cold answer for the key, if it was read.
        answer: Option<&'g ColdKey>,
        cold: Cold<'g>,
    },
}

/// A batch and its options.
#[derive(Clone, Copy)]
pub(crate) struct BatchWrite<'a> {
    pub(crate) writes: &'a WriteBatch,
    /// The batch that has `writes` and edits, and the limits of the edited values.
    pub(crate) edits: Option<(&'a EditBatch, &'a Capabilities)>,
    /// Further edits, which are [not applied](super::behind).
    pub(crate) logged: Option<LoggedEdits<'a>>,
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
            logged: None,
            durability: Durability::Memory,
            completion: Completion::Applied,
            reports_existed: false,
        }
    }

    pub(crate) fn with_options(self, options: &WriteOptions) -> Self {
        let durability = options.durability;
        let completion = options.completion;
        Self { durability, completion, reports_existed: options.report_existed, ..self }
    }

    /// The keys whose records it changes.
    pub(crate) fn keys(self) -> impl Iterator<Item = (KeyspaceId, &'a [u8])> {
        let written = self.writes.iter().map(|op| (op.keyspace(), op.key()));
        let edits = self.edits.into_iter().flat_map(|(batch, _)| batch.edits());
        written.chain(edits.map(|edit| (edit.keyspace, edit.key)))
    }

    fn logging(&self) -> Logging {
        Logging { durability: self.durability, completion: self.completion }
    }
}

impl Store {
    /// Applies a batch.
    ///
    /// # Errors
    /// `InvalidArgument`, `NotFound`, `OutOfSpace`, `Busy`; those of the log and of cold reads.
    /// Nothing of the batch took effect then.
    pub(crate) fn write<'a>(&'a self, batch: BatchWrite<'a>) -> Op<'a, Outcome> {
        if batch.writes.is_empty() && batch.edits.is_none_or(|(edits, _)| edits.edits().len() == 0)
        {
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

    pub(super) fn write_batch(
        &self,
        guard: &Guard<'_>,
        answers: &ColdAnswers,
        batch: BatchWrite<'_>,
        pieces: &[Option<Unlinked>],
    ) -> Attempt<Outcome> {
        // The plan and the journal must agree on which puts have expired.
        let has_expiry = |op| matches!(op, BatchOp::Put { expire_at: Some(_), .. });
        let now =
            if batch.writes.iter().any(has_expiry) { self.clock.now() } else { UnixMillis(0) };
        let mut plan = Few::with_capacity(batch.writes.len());
        self.plan(guard, batch.writes, pieces, now, &mut plan)?;
        let edits = match batch.edits {
            None => PreparedEdits::default(),
            Some(edits) => {
                let written = plan.iter().map(|write| write.name);
                self.prepare_edits(guard, answers, edits, written, batch.logging())?
            }
        };
        self.commit_batch(guard, answers, batch, now, &plan, &edits)
            .map_err(|it| it.needing(self.words_again(&edits)))
    }

    fn commit_batch(
        &self,
        guard: &Guard<'_>,
        answers: &ColdAnswers,
        batch: BatchWrite<'_>,
        now: UnixMillis,
        plan: &[Planned<'_>],
        edits: &PreparedEdits<'_>,
    ) -> Attempt<Outcome> {
        let keyspaces = self.keyspaces.load(guard)?;
        let names = plan.iter().map(|write| &write.name).chain(edits.iter().map(|edit| &edit.name));
        let table = self.table_for_all(names.clone(), guard)?;
        let puts = plan.iter().filter(|write| write.put.is_some()).count();
        if puts > 0 {
            self.check_device_space()?;
        }
        if self.index.is_small_for(table, puts as u64) {
            // Grow first, instead of writing records that would be abandoned.
            return Err(Interrupt::IndexFull);
        }
        plan.iter().for_each(|write| _ = self.prefetch_record(table, &write.name));
        let mut latches = Latches::take(table, names.clone().map(|name| name.hash))?;
        let mut steps = Few::with_capacity(plan.len());
        let mut latched_edits = Few::with_capacity(edits.len());
        let mut latch_and_append = || {
            self.prepare(table, plan, &mut latches, &mut steps)?;
            self.latch_olds(table, plan, answers, batch.reports_existed, &mut steps)?;
            for edit in edits.iter() {
                latched_edits.push(self.latch_edit(edit)?);
            }
            let Some(journal) = self.logging(batch.durability) else {
                return Ok(CommitTicket::NONE);
            };
            // Readers of unstored values take the ticket of all keys, so one key must note it.
            let hashes = names.clone().map(|name| name.hash.0).chain(batch.logged.map(|_| 0));
            let writes = batch.writes.iter().map(|op| Change::from(op).made_at(now));
            let logged = batch.logged.iter().flat_map(|it| it.edits.edits()).map(Change::Edit);
            let changes = writes.chain(logged).chain(edits.iter().map(PreparedEdit::change));
            let owners = batch.writes.shared_values();
            Attempt::Ok(journal.append_batch(hashes, changes, owners, batch.logging())?)
        };
        let mut ticket = latch_and_append().inspect_err(|_| self.abandon_all(&steps))?;
        latches.mark_changed();
        // Nothing can fail from here on.
        if let Some(LoggedEdits { edits, keep }) = batch.logged {
            keep();
            self.behind.edits.fetch_add(edits.edits().len() as u64, Ordering::Relaxed);
        }
        let mut existed = edits.len() > 0;
        for (write, step) in plan.iter().zip(steps.drain(..)) {
            existed |= self.apply_step(write, step);
        }
        latched_edits.drain(..).for_each(|edit| self.apply_edit(edit));
        plan.iter().filter_map(|write| write.pieces).for_each(Unlinked::set_linked);
        drop(latches);
        self.help_index(guard);
        plan.iter().for_each(|write| self.review_list(guard, write.physical));
        if batch.reports_existed {
            ticket =
                names.map(|name| self.ticket_of(keyspaces, name)).fold(ticket, CommitTicket::join);
        }
        Ok(Outcome { existed, ticket })
    }

    /// Fills `plan` with the last write of each key. `pieces` is indexed by position in the batch.
    fn plan<'b>(
        &'b self,
        guard: &'b Guard<'_>,
        batch: &'b WriteBatch,
        pieces: &'b [Option<Unlinked>],
        now: UnixMillis,
        plan: &mut Few<Planned<'b>>,
    ) -> Attempt<()> {
        let keyspaces = self.keyspaces.load(guard)?;
        let table = &self.index.tables(guard).current;
        for (place, op) in batch.iter().enumerate() {
            let physical = self.keyspaces.for_write(guard, keyspaces, op.keyspace())?;
            physical.note_written(|| self.log.tail_page());
            let name = self.name(physical.id(), op.key());
            table.prefetch(name.hash);
            let (put, pieces) = match op {
                BatchOp::Put { expire_at: Some(at), .. } if at <= now => (None, None),
                BatchOp::Put { value, expire_at, .. } => {
                    let expire_at = expire_at.map_or(0, |at| at.0);
                    let pieces = pieces.get(place).and_then(Option::as_ref);
                    let stored = pieces.map_or(value.into(), Unlinked::stored);
                    (Some(NewValue { whole: value, stored, expire_at }), pieces)
                }
                BatchOp::Delete { .. } => (None, None),
            };
            plan.push(Planned { keyspace: op.keyspace(), name, physical, put, pieces });
        }
        if plan.len() == 1 || !has_equal_hashes(plan.iter().map(|write| write.name)) {
            return Ok(());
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
        Ok(())
    }

    /// Adds a step for each write. New records are written, and stay invisible. After an interrupt
    /// the caller abandons them.
    fn prepare<'t>(
        &'t self,
        table: &'t Table,
        plan: &[Planned<'_>],
        latches: &mut Latches<'t>,
        steps: &mut Few<Step<'t>>,
    ) -> Attempt<()> {
        let value_bytes: usize =
            plan.iter().filter_map(|write| write.put).map(|it| it.stored.bytes.len()).sum();
        // The limits of a batch leave no room for the slack of a large one.
        let gives_slack = value_bytes <= self.log.page_words();
        for write in plan {
            let mut old_len = None;
            if let Some(value) = &write.put
                && let Lookup::Found(found) = self.find_held(table, &write.name)
                && let Some(latched) = found.record.latch()
                && !latched.is_tombstone()
                && !self.is_expired(latched.expire_at())
            {
                if self.takes_in_place(&found, &latched, value) {
                    steps.push(Step::InPlace(found, latched));
                    continue;
                }
                old_len = gives_slack.then(|| latched.value_len());
            }
            let new = self.write_new(table, write, old_len, latches).map_err(|it| match it {
                Interrupt::NoFrames { .. } => {
                    Interrupt::NoFrames { words: self.words_of(plan, gives_slack) }
                }
                other => other,
            })?;
            steps.push(Step::Link(new, Old::Nothing));
        }
        Ok(())
    }

    /// Returns the most words that the records of a batch take, with a tombstone for each delete.
    fn words_of(&self, plan: &[Planned<'_>], gives_slack: bool) -> u64 {
        let words = |write: &Planned<'_>| match &write.put {
            Some(value) => {
                self.blueprint_after(&write.name, value, gives_slack.then_some(0)).words()
            }
            None => tombstone(&write.name).words(),
        };
        plan.iter().map(words).sum::<usize>() as u64
    }

    fn abandon_all(&self, steps: &[Step<'_>]) {
        for step in steps {
            if let Step::Link(Some(new), _) = step {
                self.abandon_record(new.address);
            }
        }
    }

    /// Holds a key's entry, and writes its new record if it needs one.
    fn write_new<'t>(
        &self,
        table: &'t Table,
        write: &Planned<'_>,
        old_len: Option<usize>,
        latches: &mut Latches<'t>,
    ) -> Attempt<Option<Prepared<'t>>> {
        let hash = write.name.hash;
        // With a journal even the delete of an absent key holds an entry. Otherwise a put that is
        // under way could be logged before the batch, and take effect after it.
        let (slot, tag) = loop {
            let found = match write.put.is_some() || self.journal().is_some() {
                true => Some(table.find_or_create(hash, Access::Holder, self.hot_begin())?),
                false => table.find(hash, Access::Holder)?,
            };
            let Some(found) = found else { return Ok(None) };
            if let Some(held) = hold(found, latches) {
                break held;
            }
        };
        let plan = match write.put {
            Some(value) => self.blueprint_after(&write.name, &value, old_len),
            None if self.tiers.is_none() => return Ok(None),
            None if slot.load().address() == LogicalAddress::NULL
                && !self.bounds().needs_cold_index() =>
            {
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
    fn latch_olds<'g>(
        &'g self,
        table: &'g Table,
        plan: &[Planned<'_>],
        answers: &'g ColdAnswers,
        reports_existed: bool,
        steps: &mut [Step<'g>],
    ) -> Attempt<()> {
        let mut requests = Vec::new();
        let mut expired = Vec::new();
        // A key that an answer treats as expired must never return.
        let removes_expired = self.has_feeds()
            || self.listeners.is_used()
            || (reports_existed && self.journal().is_some());
        let mut note_expired =
            |name: &Name<'_>| expired.push((name.physical, Box::<[u8]>::from(name.key)));
        for (write, step) in plan.iter().zip(steps) {
            let Step::Link(_, old) = step else { continue };
            *old = loop {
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
                        let answer = answers.key(&cold, &write.name);
                        let is_expired = |answer: &ColdKey| {
                            answer.value.as_ref().is_some_and(|it| self.is_expired(it.expire_at))
                        };
                        if removes_expired && answer.is_some_and(is_expired) {
                            note_expired(&write.name);
                        }
                        if answer.is_none()
                            && (reports_existed
                                || self.reports_cold_expiry(write.keyspace, write.physical)
                                || self.census.is_on()
                                || self.may_be_long(&write.name))
                        {
                            requests.push(ColdRequest::key(&cold, &write.name));
                        }
                        let is_live = |answer: &ColdKey| {
                            answer.value.as_ref().is_some_and(|it| !self.is_expired(it.expire_at))
                        };
                        let existed = answer.is_none_or(is_live);
                        break Old::Cold { existed, answer, cold };
                    }
                }
            };
        }
        match (requests.is_empty(), expired.is_empty()) {
            (true, true) => Ok(()),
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

    /// Makes a write visible. Returns whether its key was present.
    #[inline]
    fn apply_step(&self, write: &Planned<'_>, step: Step<'_>) -> bool {
        match step {
            Step::InPlace(found, mut latched) => {
                if let Some(value) = &write.put {
                    self.overwrite(&found, &mut latched, value, write.physical);
                }
                true
            }
            Step::Link(new, old) => {
                let existed = match &old {
                    Old::Nothing => false,
                    Old::Cold { existed, .. } => *existed,
                    Old::Record(_, latched) => {
                        !latched.is_tombstone() && !self.is_expired(latched.expire_at())
                    }
                };
                self.link_one(write, new, old);
                existed
            }
        }
    }

    /// Links a new record, and ends the one that it replaces.
    fn link_one(&self, write: &Planned<'_>, prepared: Option<Prepared<'_>>, old: Old<'_>) {
        let physical = write.physical;
        let was_counted = self.was_counted(write, &old);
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
                    Old::Nothing => physical.expiries().exchange(0, write.expire_at()),
                    Old::Record(found, latched) => {
                        physical.expiries().exchange(latched.key_expiry(), write.expire_at());
                        self.retire(&found, latched, End::Replaced);
                    }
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

    /// Whether the keyspace's count includes the key. A guess for a cold key that was not read.
    /// Also notes that guess, and counts the expiry of a cold key.
    fn was_counted(&self, write: &Planned<'_>, old: &Old<'_>) -> bool {
        let Planned { name, physical, .. } = write;
        match old {
            Old::Nothing => false,
            Old::Record(_, latched) => !latched.is_tombstone(),
            Old::Cold { cold, answer, .. } => {
                let presence = match write.put {
                    Some(_) => Presence::before_put(physical, name, cold, *answer),
                    None => Presence::before_delete(physical, name, cold, *answer),
                };
                self.note_if_guessed(presence, physical, name, cold);
                self.count_expiry_over(physical, cold, presence, *answer, write.expire_at());
                presence.is_counted
            }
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

/// Whether a key may occur twice. Hashes are much cheaper to sort than keys.
pub(super) fn has_equal_hashes<'k>(names: impl Iterator<Item = Name<'k>> + Clone) -> bool {
    // In a short batch, three bits for each hash nearly always show that all differ.
    let mut seen = [0_u64; 64];
    let is_new = |name: Name<'_>| {
        let hash = name.hash.0;
        let word = &mut seen[hash as usize % 64];
        let bits = 1 << (hash >> 8 & 63) | 1 << (hash >> 16 & 63) | 1 << (hash >> 24 & 63);
        std::mem::replace(word, *word | bits) & bits != bits
    };
    if names.clone().all(is_new) {
        return false;
    }
    let mut hashes: SmallVec<[u64; 16]> = names.map(|name| name.hash.0).collect();
    hashes.sort_unstable();
    hashes.windows(2).any(|pair| pair[0] == pair[1])
}
