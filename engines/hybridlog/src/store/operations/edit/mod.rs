//! Edits: changes of parts of a value.
//!
//! An edit of an absent key is a put. Any other changes the key's record in place, in three steps:
//!
//! 1. [`prepare`] moves the records that the edit touches to the tail, unless they are mutable and
//!    have room. That changes no value, so it is not logged and may be interrupted at any point.
//! 2. The thread latches these records, and appends the edit to the journal.
//! 3. [`apply`] writes the bytes. It cannot fail.
//!
//! All steps run in one epoch, so a record that was mutable in the first is not flushed before the
//! last. A [batch](super::batch) takes each step for all its edits before the next; [`batched`] is
//! its first.

mod apply;
mod batched;
mod prepare;

use ferrokit_engine::{
    Capabilities, CommitTicket, Edit, EditValue, Entry as Lent, KeyEdit, Op, Span, Update,
};

pub(super) use self::batched::PreparedEdits;
pub(super) use self::prepare::PreparedEdit;
use super::chain::{Cold, Found, Lookup};
use super::parts::{PartsRead, lent_parts};
use super::scratch::{Scratch, ScratchEdit};
use super::write::{Intent, Outcome, WriteTarget};
use crate::epoch::Guard;
use crate::index::table::Access;
use crate::interrupt::{Attempt, Interrupt};
use crate::log::record::Latched;
use crate::store::Store;
use crate::store::cold::answers::{ColdKey, ColdValue};

/// The newest record of a key that is present.
enum Present<'g> {
    InMemory(Found<'g>, Latched<'g>),
    OnDisk(Cold<'g>, &'g ColdKey, &'g ColdValue),
}

impl Store {
    /// Reads spans of a key, and edits it as `change` says.
    ///
    /// # Errors
    /// As [`update`](Self::update).
    pub(crate) fn edit<'a>(
        &'a self,
        intent: Intent<'a>,
        limits: &'a Capabilities,
        spans: &'a [Span],
        change: &'a mut EditValue<'a>,
    ) -> Op<'a, Outcome> {
        self.run(intent.operation, move |guard, answers| {
            self.write_one(guard, answers, intent, |target| match self.find_present(target)? {
                Some(present) => {
                    let read = PartsRead { guard, answers, name: &target.name, spans };
                    self.edit_present(target, limits, &read, present, change)
                }
                None => self.edit_absent(target, limits, change),
            })
        })
    }

    /// Returns `None` for a key that is absent. Removes an expired key, except in a replay: the key
    /// was present when its edit was logged.
    fn find_present<'g>(&'g self, target: &WriteTarget<'g>) -> Attempt<Option<Present<'g>>> {
        match self.find(target.table, &target.name, Access::Shared)? {
            Lookup::Absent(_) => Ok(None),
            Lookup::Found(found) => {
                let latched = found.record.latch().ok_or(Interrupt::Again)?;
                if self.is_expired_key(&latched) && !self.is_replaying() {
                    return self.expire_first(target, &found, latched).map(|_| None);
                }
                Ok((!latched.is_tombstone()).then_some(Present::InMemory(found, latched)))
            }
            Lookup::Cold(cold) => {
                let answer = target.answer_for(&cold)?;
                if self.must_log_cold_expiry(answer) {
                    return self.expire_cold_first(target, &cold, answer.link).map(|_| None);
                }
                Ok(answer.value.as_ref().map(|value| Present::OnDisk(cold, answer, value)))
            }
        }
    }

    fn edit_present(
        &self,
        target: &WriteTarget<'_>,
        limits: &Capabilities,
        read: &PartsRead<'_>,
        present: Present<'_>,
        change: &mut EditValue<'_>,
    ) -> Attempt<Outcome> {
        let mut bytes = Scratch::take();
        let mut edit = ScratchEdit::take();
        let copied = match &present {
            Present::InMemory(found, latched) => {
                self.latched_parts(read, found, latched, &mut bytes)?
            }
            Present::OnDisk(cold, _, old) => {
                self.cold_parts(read, cold, &old.value, old.copied(), &mut bytes)?
            }
        };
        match (change(Some(lent_parts(&bytes, copied, read.spans)), &mut edit), present) {
            (Update::Keep, _) => Ok(Outcome::unchanged(true)),
            (Update::Put { expire_at }, present) if !self.is_past(expire_at) => {
                let Intent { keyspace, key, .. } = target.intent;
                let edit = KeyEdit { keyspace, key, splices: edit.splices(), expire_at };
                self.commit_edit(read.guard, target, limits, present, edit)
            }
            (_, Present::InMemory(found, latched)) => self.erase(target, &found, latched, true),
            (_, Present::OnDisk(cold, answer, _)) => {
                self.erase_over(target, &cold, Some(answer.link), true)
            }
        }
    }

    fn commit_edit(
        &self,
        guard: &Guard<'_>,
        target: &WriteTarget<'_>,
        limits: &Capabilities,
        present: Present<'_>,
        edit: KeyEdit<'_>,
    ) -> Attempt<Outcome> {
        let prepared = self.prepare_edit(guard, target, limits, present, edit)?;
        let (prepared, latched) = prepared.ok_or(Interrupt::Again)?;
        let latched = self.latch_pieces(&prepared, latched)?;
        let ticket = match target.journal {
            None => CommitTicket::NONE,
            Some(journal) => {
                journal.append(target.name.hash.0, prepared.change(), target.intent.logging())?
            }
        };
        self.apply_edit(latched);
        Ok(Outcome { existed: true, ticket })
    }

    /// Edits the empty value, and puts the result if the key is still absent.
    #[inline(never)]
    fn edit_absent(
        &self,
        target: &WriteTarget<'_>,
        limits: &Capabilities,
        change: &mut EditValue<'_>,
    ) -> Attempt<Outcome> {
        let mut edit = Edit::new();
        let update = match change(None, &mut edit) {
            Update::Keep => return Ok(Outcome::unchanged(false)),
            Update::Delete => {
                edit.clear();
                Update::Delete
            }
            put => put,
        };
        limits.check_edit(target.intent.operation, target.name.key, edit.splices(), 0)?;
        let mut if_absent = |current: Option<Lent<'_>>, new: &mut Vec<u8>| {
            edit.splices().apply(new);
            if current.is_none() { update } else { Update::Keep }
        };
        let outcome =
            self.update_at(target, limits.max_value_bytes, &mut Scratch::take(), &mut if_absent)?;
        if outcome.existed { Err(Interrupt::Again) } else { Ok(outcome) }
    }
}
