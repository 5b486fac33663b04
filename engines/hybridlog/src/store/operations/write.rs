//! Put and delete of one key, and the steps that all single-key writes share.
//!
//! A put latches the key's record, and overwrites it in place if it is mutable and the value fits.
//! Otherwise the put links a new record at the head of the chain. The change is logged under the
//! latch, so the journal has each key's writes in order. An old record on disk is read only if the
//! write needs it.

use ferrokit_engine::{
    CommitTicket, Completion, Durability, Error, KeyspaceId, Op, Result, UnixMillis,
};

use super::chain::{Append, Cold, Found, Lookup};
use super::key_lists::with_listing;
use super::long::readers::Subscription;
use super::long::{Unlinked, lost};
use crate::address::LogicalAddress;
use crate::epoch::Guard;
use crate::index::entry::Entry;
use crate::index::table::{Access, Slot, Table};
use crate::interrupt::{Attempt, Interrupt};
use crate::journal::{Change, Journal, Logging};
use crate::keyspaces::{KeyspaceMap, PhysicalKeyspace};
use crate::log::Purpose;
use crate::log::record::{Blueprint, Latched};
use crate::store::cold::answers::{ColdAnswers, ColdKey, ColdRequest};
use crate::store::counting::Presence;
use crate::store::{Name, Store, shown_expiry};

/// A value that fills less than one part in so many of a record's room moves to a smaller record.
const SHRINK_FACTOR: usize = 4;
/// Records with no more room than this are not shrunk.
const SHRINK_MIN_BYTES: usize = 256;

/// The key and the options of a write.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Intent<'a> {
    /// The operation's name, for error messages.
    pub(crate) operation: &'static str,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) key: &'a [u8],
    pub(crate) durability: Durability,
    pub(crate) completion: Completion,
    /// Whether the caller must learn if the key was present before.
    pub(crate) reports_existed: bool,
}

impl<'a> Intent<'a> {
    pub(crate) fn logging(&self) -> Logging {
        Logging { durability: self.durability, completion: self.completion }
    }

    /// A write in memory.
    #[cfg(test)]
    pub(crate) fn plain(keyspace: KeyspaceId, key: &'a [u8]) -> Self {
        let durability = Durability::Memory;
        let completion = Completion::Applied;
        Self { operation: "test", keyspace, key, durability, completion, reports_existed: true }
    }
}

/// The value as its record stores it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stored<'a> {
    /// The value, or a manifest in its place.
    pub(crate) bytes: &'a [u8],
    pub(crate) is_long: bool,
}

impl<'a> From<&'a [u8]> for Stored<'a> {
    fn from(bytes: &'a [u8]) -> Self {
        Self { bytes, is_long: false }
    }
}

/// A value to be written.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NewValue<'a> {
    /// The whole value, as the journal stores it.
    pub(crate) whole: &'a [u8],
    /// The value as its record stores it.
    pub(crate) stored: Stored<'a>,
    /// When it expires; 0 = never.
    pub(crate) expire_at: u64,
}

impl<'a> NewValue<'a> {
    /// A value that fits a record.
    pub(crate) fn short(value: &'a [u8], expire_at: u64) -> Self {
        Self { whole: value, stored: value.into(), expire_at }
    }

    /// Describes the record for this value under a key.
    pub(crate) fn blueprint(&self, name: &Name<'a>) -> Blueprint<'a> {
        blueprint(name, self.stored, self.expire_at, self.stored.bytes.len())
    }
}

/// The result of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Outcome {
    /// Whether the key was present before; a guess unless it was to be reported.
    pub(crate) existed: bool,
    pub(crate) ticket: CommitTicket,
}

impl Outcome {
    /// The outcome of a write that tried to link a record. Returns `Again` if the chain had
    /// changed.
    pub(super) fn linked(ticket: Option<CommitTicket>, existed: bool) -> Attempt<Self> {
        match ticket {
            Some(ticket) => Ok(Self { existed, ticket }),
            None => Err(Interrupt::Again),
        }
    }

    /// The outcome of a write that had nothing to change.
    pub(super) fn unchanged(existed: bool) -> Self {
        Self { existed, ticket: CommitTicket::NONE }
    }
}

/// The context of one attempt to write a key.
pub(crate) struct WriteTarget<'g> {
    pub(crate) table: &'g Table,
    pub(crate) name: Name<'g>,
    pub(crate) physical: &'g PhysicalKeyspace,
    pub(crate) answers: &'g ColdAnswers,
    /// The journal, if the write is logged.
    pub(crate) journal: Option<&'g Journal>,
    pub(crate) intent: Intent<'g>,
    /// A full device refuses only a put for [`Purpose::Write`].
    pub(crate) purpose: Purpose,
}

impl<'g> WriteTarget<'g> {
    /// Returns the pieces of the key's new long value. If they are not written yet, it takes the
    /// value for a cold request, and claims the old value.
    #[cold]
    pub(crate) fn pieces_for(&self, value: &mut Vec<u8>) -> Attempt<&'g Unlinked> {
        let Intent { keyspace, key, .. } = self.intent;
        match self.answers.written(keyspace, key) {
            Some((written, pieces))
                if pieces.physical() == self.name.physical && written == value =>
            {
                Ok(pieces)
            }
            _ => {
                self.answers.subscriptions().for_each(Subscription::claim);
                let key = key.into();
                let value = std::mem::take(value);
                Err(Interrupt::Cold(vec![ColdRequest::Pieces { keyspace, key, value }]))
            }
        }
    }

    /// Returns the key's cold answer. Interrupts with a cold request if there is none.
    pub(crate) fn answer_for(&self, cold: &Cold<'_>) -> Attempt<&'g ColdKey> {
        self.answers.require(cold, &self.name)
    }
}

impl Store {
    /// Stores a value.
    ///
    /// # Errors
    /// `InvalidArgument`, `OutOfSpace`, `Busy`; those of the log and of cold reads.
    pub(crate) fn put<'a>(
        &'a self,
        intent: Intent<'a>,
        value: &'a [u8],
        expire_at: Option<UnixMillis>,
    ) -> Op<'a, Outcome> {
        if self.is_past(expire_at) {
            return self.delete(intent);
        }
        let expire_at = expire_at.map_or(0, |at| at.0);
        if self.is_long(value.len()) {
            return self.put_long(intent, value, expire_at);
        }
        let value = NewValue::short(value, expire_at);
        self.run(intent.operation, move |guard, answers| {
            self.write_one(guard, answers, intent, |target| self.put_at(target, value))
        })
    }

    /// Stores a long value: first its pieces, then the key's record.
    #[cold]
    fn put_long<'a>(
        &'a self,
        intent: Intent<'a>,
        whole: &'a [u8],
        expire_at: u64,
    ) -> Op<'a, Outcome> {
        let Intent { operation, keyspace, key, .. } = intent;
        Op::pending(async move {
            loop {
                let unlinked = self.write_pieces(operation, keyspace, key, whole).await?;
                let physical = unlinked.physical();
                let stored = unlinked.stored();
                let value = NewValue { whole, stored, expire_at };
                let put = self.run(operation, |guard, answers| {
                    if self.keyspaces.load(guard)?.of(keyspace)?.id() != physical {
                        return Ok(None);
                    }
                    self.write_one(guard, answers, intent, |target| self.put_at(target, value))
                        .map(Some)
                });
                // `None`: a clear or a swap came in between, so the pieces must be written again.
                if let Some(outcome) = put.await? {
                    unlinked.set_linked();
                    return Ok(outcome);
                }
            }
        })
    }

    /// Makes a key fail with `error` until it is written again. For a replay, which logs nothing.
    pub(crate) fn put_lost(&self, intent: Intent<'_>, error: &Error) -> Result<()> {
        let marker = lost::marker(error);
        let stored = Stored { bytes: &marker, is_long: true };
        let value = NewValue { whole: &[], stored, expire_at: 0 };
        let put = self.run(intent.operation, |guard, answers| {
            self.write_one(guard, answers, intent, |target| self.put_at(target, value))
        });
        put.wait().map(drop)
    }

    /// Removes a key.
    ///
    /// # Errors
    /// As [`put`](Self::put).
    pub(crate) fn delete<'a>(&'a self, intent: Intent<'a>) -> Op<'a, Outcome> {
        self.run(intent.operation, move |guard, answers| {
            self.write_one(guard, answers, intent, |target| self.delete_at(target))
        })
    }

    /// Makes one attempt at a write of one key, and helps an index that grows.
    #[inline(always)]
    pub(crate) fn write_one(
        &self,
        guard: &Guard<'_>,
        answers: &ColdAnswers,
        intent: Intent<'_>,
        write: impl FnOnce(&WriteTarget<'_>) -> Attempt<Outcome>,
    ) -> Attempt<Outcome> {
        let keyspaces = self.keyspaces.load(guard)?;
        let target = self.target(guard, keyspaces, answers, intent)?;
        let outcome = write(&target)?;
        self.help_index(guard);
        self.review_list(guard, target.physical);
        if !intent.reports_existed {
            return Ok(outcome);
        }
        // The answer shows an earlier write, so it has to wait until that is durable.
        let ticket = outcome.ticket.join(self.ticket_of(keyspaces, &target.name));
        Ok(Outcome { ticket, ..outcome })
    }

    #[inline(always)]
    pub(super) fn target<'g>(
        &'g self,
        guard: &'g Guard<'_>,
        keyspaces: &'g KeyspaceMap,
        answers: &'g ColdAnswers,
        intent: Intent<'g>,
    ) -> Attempt<WriteTarget<'g>> {
        let physical = self.keyspaces.for_write(guard, keyspaces, intent.keyspace)?;
        physical.note_written(|| self.log.tail_page());
        let name = self.name(physical.id(), intent.key);
        let table = self.table_for(&name, guard)?;
        let journal = self.logging(intent.durability);
        Ok(WriteTarget { table, name, physical, answers, journal, intent, purpose: Purpose::Write })
    }

    #[inline(always)]
    pub(super) fn put_at(&self, target: &WriteTarget<'_>, value: NewValue<'_>) -> Attempt<Outcome> {
        let found = match self.find(target.table, &target.name, Access::Shared)? {
            Lookup::Found(found) => found,
            Lookup::Absent(place) => return self.put_first(target, place, value),
            Lookup::Cold(cold) => return self.put_cold(target, &cold, value),
        };
        match found.record.latch() {
            Some(latched) if self.must_log_expiry(&latched) => {
                self.expire_first(target, &found, latched)
            }
            Some(latched) => self.put_latched(target, &found, latched, value),
            None => Err(Interrupt::Again),
        }
    }

    /// Puts the first record of a key.
    #[inline(never)]
    pub(crate) fn put_first(
        &self,
        target: &WriteTarget<'_>,
        place: Option<(Slot<'_>, Entry)>,
        value: NewValue<'_>,
    ) -> Attempt<Outcome> {
        self.with_append_of_put(target, value, true, |append| {
            let plan = value.blueprint(&target.name);
            let ticket = self.insert(target.table, place, &target.name, &plan, append)?;
            if ticket.is_some() {
                target.physical.expiries().exchange(0, value.expire_at);
                self.census.exchange(target.physical, None, self.census.of_new(&plan));
                target.physical.count_added();
            }
            Outcome::linked(ticket, false)
        })
    }

    #[inline(never)]
    fn put_cold(
        &self,
        target: &WriteTarget<'_>,
        cold: &Cold<'_>,
        value: NewValue<'_>,
    ) -> Attempt<Outcome> {
        let (existed, link) = if self.needs_old_record(target) {
            let answer = target.answer_for(cold)?;
            if self.must_log_cold_expiry(answer) {
                return self.expire_cold_first(target, cold, answer.link);
            }
            (self.is_live(answer), Some(answer.link))
        } else {
            // A blind write. A record on disk with the same tag is most likely of this key.
            let link = target.answers.key(cold, &target.name).map(|answer| answer.link);
            (cold.has_own_chain(), link)
        };
        self.put_over(target, cold, link, value, existed)
    }

    /// Links a record in front of a cold chain. `link` is from the cold answer, if there is one.
    pub(crate) fn put_over(
        &self,
        target: &WriteTarget<'_>,
        cold: &Cold<'_>,
        link: Option<LogicalAddress>,
        value: NewValue<'_>,
        existed: bool,
    ) -> Attempt<Outcome> {
        let old = target.answers.key(cold, &target.name);
        let presence = Presence::before_put(target.physical, &target.name, cold, old);
        let was_counted = presence.is_counted;
        // A guess may be wrong, and a list that is being learned must not miss the key.
        self.with_append_of_put(target, value, true, |append| {
            let plan = value.blueprint(&target.name);
            let ticket = self.insert_over(cold, link, &plan, target.purpose, append)?;
            if ticket.is_some() {
                self.note_if_guessed(presence, target.physical, &target.name, cold);
                self.count_expiry_over(target.physical, cold, presence, old, value.expire_at);
                self.count_cold_dead(&target.name, old, !was_counted, plan.words());
                self.census.exchange(
                    target.physical,
                    self.census.of_cold(old),
                    self.census.of_new(&plan),
                );
                if !was_counted {
                    target.physical.count_added();
                }
            }
            Outcome::linked(ticket, existed)
        })
    }

    /// Whether a write must read the record that it replaces on disk.
    fn needs_old_record(&self, target: &WriteTarget<'_>) -> bool {
        target.intent.reports_existed
            || self.census.is_on()
            || self.reports_cold_expiry(target.intent.keyspace, target.physical)
            || self.may_be_long(&target.name)
    }

    fn delete_at(&self, target: &WriteTarget<'_>) -> Attempt<Outcome> {
        match self.find(target.table, &target.name, Access::Shared)? {
            Lookup::Found(found) => {
                let Some(latched) = found.record.latch() else { return Err(Interrupt::Again) };
                if self.must_log_expiry(&latched) {
                    return self.expire_first(target, &found, latched);
                }
                let existed = !latched.is_tombstone() && !self.is_expired(latched.expire_at());
                self.erase(target, &found, latched, existed)
            }
            Lookup::Absent(place) => self.log_absence(target, place),
            Lookup::Cold(cold) => {
                let (existed, link) = if self.needs_old_record(target) {
                    let answer = target.answer_for(&cold)?;
                    if self.must_log_cold_expiry(answer) {
                        return self.expire_cold_first(target, &cold, answer.link);
                    }
                    if answer.value.is_none() {
                        return self.log_absence(target, cold.entry);
                    }
                    (self.is_live(answer), Some(answer.link))
                } else {
                    (true, None)
                };
                self.erase_over(target, &cold, link, existed)
            }
        }
    }

    pub(crate) fn is_live(&self, answer: &ColdKey) -> bool {
        answer.value.as_ref().is_some_and(|value| !self.is_expired(value.expire_at))
    }

    /// Overwrites the record in place if it is mutable and the value fits well. Otherwise writes a
    /// new record to the tail.
    #[inline(always)]
    pub(crate) fn put_latched(
        &self,
        target: &WriteTarget<'_>,
        found: &Found<'_>,
        mut latched: Latched<'_>,
        value: NewValue<'_>,
    ) -> Attempt<Outcome> {
        let was_counted = !latched.is_tombstone();
        let existed = was_counted && !self.is_expired(latched.expire_at());
        let outcome = self.with_append_of_put(target, value, !was_counted, |append| {
            if self.takes_in_place(found, &latched, &value) {
                let ticket = append.map_or(Ok(CommitTicket::NONE), |append| append())?;
                self.overwrite(found, &mut latched, &value, target.physical);
                if !was_counted {
                    self.log.uncount_dead(found.address, found.record.size_words());
                }
                return Ok(Outcome { existed, ticket });
            }
            let counted = self.census.of_latched(found.address, &latched);
            let old_expiry = latched.key_expiry();
            let old_len = was_counted.then(|| latched.value_len());
            let plan = self.blueprint_after(&target.name, &value, old_len);
            let ticket = self.replace(found, latched, &plan, target.purpose, append)?;
            if ticket.is_some() {
                target.physical.expiries().exchange(old_expiry, value.expire_at);
                self.census.exchange(target.physical, counted, self.census.of_new(&plan));
            }
            Outcome::linked(ticket, existed)
        })?;
        if !was_counted {
            target.physical.count_added();
        }
        Ok(outcome)
    }

    /// Whether a record is mutable, and a value fits it well.
    #[inline(always)]
    pub(super) fn takes_in_place(
        &self,
        found: &Found<'_>,
        latched: &Latched<'_>,
        value: &NewValue<'_>,
    ) -> bool {
        let len = value.stored.bytes.len();
        let room = latched.capacity();
        let wastes_room = room > SHRINK_MIN_BYTES && len < room / SHRINK_FACTOR;
        !wastes_room
            && self.log.is_mutable(found.address)
            && latched.fits(len, value.expire_at)
            && !latched.is_long()
            && !value.stored.is_long
    }

    /// Writes a value into a record that [takes it in place](Self::takes_in_place).
    #[inline(always)]
    pub(super) fn overwrite(
        &self,
        found: &Found<'_>,
        latched: &mut Latched<'_>,
        value: &NewValue<'_>,
        physical: &PhysicalKeyspace,
    ) {
        let counted = self.census.of_latched(found.address, latched);
        self.change_expiry(physical, found.address, latched.key_expiry(), value.expire_at);
        self.count_other_expiry(latched, value.expire_at);
        latched.overwrite(value.whole, value.expire_at);
        self.census.exchange(physical, counted, self.census.of_latched(found.address, latched));
    }

    /// Describes the record for a value that follows one of `old_len` bytes.
    pub(super) fn blueprint_after<'a>(
        &self,
        name: &Name<'a>,
        value: &NewValue<'a>,
        old_len: Option<usize>,
    ) -> Blueprint<'a> {
        let len = value.stored.bytes.len();
        // A value that grew once is likely to grow again.
        let grows = !value.stored.is_long && old_len.is_some_and(|old_len| len > old_len);
        let slack = if grows { len / 100 * self.sizes.slack_percent } else { 0 };
        self.with_slack(value.blueprint(name), slack)
    }

    /// Records that a record gets another expiry in place.
    #[inline]
    fn count_other_expiry(&self, latched: &Latched<'_>, expire_at: u64) {
        let old = latched.key_expiry();
        if old != expire_at
            && let Some(tiers) = &self.tiers
        {
            let words = latched.record().size_words();
            tiers.expiring.remove(old, words);
            tiers.expiring.add(expire_at, words);
        }
    }

    /// Calls `write` with a function that logs the put, if the write is logged. If the key may be
    /// new, the function also lists it.
    #[inline(always)]
    fn with_append_of_put(
        &self,
        target: &WriteTarget<'_>,
        value: NewValue<'_>,
        may_be_new: bool,
        write: impl FnOnce(Option<&Append<'_>>) -> Attempt<Outcome>,
    ) -> Attempt<Outcome> {
        if target.purpose == Purpose::Write {
            self.check_device_space()?;
        }
        let write = |append: Option<&Append<'_>>| {
            with_listing(target.physical, &target.name, may_be_new.then_some(true), append, write)
        };
        let NewValue { whole: value, expire_at, .. } = value;
        let Some(journal) = target.journal else { return write(None) };
        let keyspace = target.intent.keyspace;
        let key = target.name.key;
        let change = Change::Put { keyspace, key, value, expire_at: shown_expiry(expire_at) };
        write(Some(&|| journal.append(target.name.hash.0, change, target.intent.logging())))
    }

    /// Calls `write` with a function that logs the delete, if the write is logged.
    pub(crate) fn with_append_of_delete<T>(
        &self,
        target: &WriteTarget<'_>,
        write: impl FnOnce(Option<&Append<'_>>) -> T,
    ) -> T {
        let Some(journal) = target.journal else { return write(None) };
        let change = Change::Delete { keyspace: target.intent.keyspace, key: target.name.key };
        write(Some(&|| journal.append(target.name.hash.0, change, target.intent.logging())))
    }

    /// Adds room for the value to grow, unless the record would become too long.
    pub(super) fn with_slack<'a>(&self, plan: Blueprint<'a>, slack: usize) -> Blueprint<'a> {
        let slackened = Blueprint { capacity: plan.capacity + slack, ..plan };
        if slackened.words() <= self.log.page_words() / 2 { slackened } else { plan }
    }

    /// Whether an expiry has passed already.
    #[inline]
    pub(crate) fn is_past(&self, expire_at: Option<UnixMillis>) -> bool {
        expire_at.is_some_and(|at| at <= self.clock.now() && !self.is_replaying())
    }

    /// Begins to grow an index that is crowded, or does a little of a growth under way.
    #[inline]
    pub(crate) fn help_index(&self, guard: &Guard<'_>) {
        if self.index.wants_growth(guard) {
            self.want_growth(guard);
        }
        self.index.help_grow_a_little(self, guard);
    }
}

/// The record of a key with room for `capacity` bytes of value.
pub(crate) fn blueprint<'a>(
    name: &Name<'a>,
    value: Stored<'a>,
    expire_at: u64,
    capacity: usize,
) -> Blueprint<'a> {
    Blueprint {
        physical: name.physical,
        key: name.key,
        value: value.bytes,
        expire_at,
        capacity,
        has_room_for_expiry: false,
        is_tombstone: false,
        is_long: value.is_long,
    }
}

/// The record that says that a key is absent.
pub(crate) fn tombstone<'a>(name: &Name<'a>) -> Blueprint<'a> {
    Blueprint { is_tombstone: true, ..blueprint(name, Stored::from(&[][..]), 0, 0) }
}
