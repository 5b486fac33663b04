//! Reading one key.
//!
//! A read searches the key's chain, and copies the value without taking a latch. If the chain
//! continues on disk, the read tries the read cache, and then makes a cold request. The visitor
//! gets the copy after the thread has left its epoch.

use std::ops::ControlFlow::{self, Break, Continue};

use ferrokit_engine::{CommitTicket, Entry as Lent, KeyspaceId, Op, Seen};

use super::chain::{Cold, Lookup};
use super::scratch::Scratch;
use crate::epoch::Guard;
use crate::index::table::{Access, Table};
use crate::interrupt::{Attempt, Interrupt};
use crate::keyspaces::KeyspaceMap;
use crate::log::record::{Copied, Unreadable};
use crate::store::cold::answers::{ColdAnswers, ColdRequest, ColdValue};
use crate::store::{Name, Store, shown_expiry};

type VisitOne<'a> = dyn FnMut(Lent<'_>) + Send + 'a;

impl Store {
    /// Reads a key; `visit` gets a copy that no writer touches.
    ///
    /// # Errors
    /// `InvalidArgument` for an unknown keyspace; `Corruption`, `Io`.
    pub(crate) fn get<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        visit: &'a mut VisitOne<'a>,
    ) -> Op<'a, Seen> {
        self.retry("get", move |answers| {
            let mut value = Scratch::take();
            let (copied, ticket) = self.read_now(keyspace, key, answers, &mut value)?;
            if let Some(copied) = copied {
                visit(lent(&value, copied));
            }
            Ok(Seen { found: usize::from(copied.is_some()), ticket })
        })
    }

    fn read_now(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        answers: &ColdAnswers,
        out: &mut Vec<u8>,
    ) -> Attempt<(Option<Copied>, CommitTicket)> {
        self.attempt("get", |guard| {
            out.clear();
            let keyspaces = self.keyspaces.load(guard)?;
            let name = self.name(keyspaces.of(keyspace)?.id(), key);
            let table = self.table_for(&name, guard)?;
            let copied = self.read_in(table, &name, Access::Shared, guard, answers, out)?;
            Ok((copied, self.ticket_of(keyspaces, &name)))
        })
    }

    /// Returns the ticket that a reader of the key must wait for. Call it after the read.
    #[inline]
    pub(crate) fn ticket_of(&self, keyspaces: &KeyspaceMap, name: &Name<'_>) -> CommitTicket {
        match self.journal() {
            None => CommitTicket::NONE,
            Some(journal) => journal.ticket(name.hash.0).join(keyspaces.ticket()),
        }
    }

    /// Appends a copy of a key's value to `out`, if it is present.
    #[inline(always)]
    pub(crate) fn read_in(
        &self,
        table: &Table,
        name: &Name<'_>,
        access: Access,
        guard: &Guard<'_>,
        answers: &ColdAnswers,
        out: &mut Vec<u8>,
    ) -> Attempt<Option<Copied>> {
        loop {
            let lookup = self.find(table, name, access)?;
            if let Break(read) = self.read_found(lookup, name, access, guard, answers, out)? {
                return Ok(read);
            }
        }
    }

    /// Appends the value that a search found to `out`. Returns `Continue` if the caller must search
    /// again.
    #[inline(always)]
    pub(crate) fn read_found(
        &self,
        lookup: Lookup<'_>,
        name: &Name<'_>,
        access: Access,
        guard: &Guard<'_>,
        answers: &ColdAnswers,
        out: &mut Vec<u8>,
    ) -> Attempt<ControlFlow<Option<Copied>>> {
        let start = out.len();
        let found = match lookup {
            Lookup::Found(found) => found,
            Lookup::Absent(_) => return Ok(Break(None)),
            Lookup::Cold(cold) => {
                let stored = self.read_cold(&cold, name, guard, answers, out)?;
                let resolve = |copied| self.resolve(answers, name.physical, copied, out, start);
                return stored.map(resolve).transpose().map(Break);
            }
        };
        match found.record.read(out) {
            Ok(copied) if !self.is_expired(copied.expire_at) => self
                .resolve(answers, name.physical, copied, out, start)
                .map(|read| Break(Some(read))),
            Ok(_) => {
                out.truncate(start);
                self.remove_expired_on_read(guard, answers, name, |removal| {
                    self.expire_found(removal, &found)
                })?;
                Ok(Break(None))
            }
            Err(Unreadable::Tombstone) => Ok(Break(None)),
            // The record was replaced or removed meanwhile.
            Err(Unreadable::Dead) => Ok(Continue(())),
            Err(Unreadable::Latched) if access == Access::Holder => Ok(Continue(())),
            Err(Unreadable::Latched) => Err(Interrupt::Again),
        }
    }

    /// Appends a cold key's value or manifest from the cold answers or the read cache, or makes a
    /// cold request.
    pub(super) fn read_cold(
        &self,
        cold: &Cold<'_>,
        name: &Name<'_>,
        guard: &Guard<'_>,
        answers: &ColdAnswers,
        out: &mut Vec<u8>,
    ) -> Attempt<Option<Copied>> {
        let Some(answer) = answers.key(cold, name) else {
            let request = || Interrupt::Cold(vec![ColdRequest::key(cold, name)]);
            return self.read_cached(cold, name, guard, out).ok_or_else(request);
        };
        let live = answer.value.as_ref().filter(|it| !self.is_expired(it.expire_at));
        if answer.value.is_some() && live.is_none() {
            self.remove_expired_on_read(guard, answers, name, |removal| {
                self.expire_cold(removal, cold, answer)
            })?;
        }
        Ok(live.inspect(|live| out.extend_from_slice(&live.value)).map(ColdValue::copied))
    }

    /// Appends a value from disk to `out`. Resolves the manifest of a long value.
    pub(crate) fn copy_cold(
        &self,
        answers: &ColdAnswers,
        physical: u64,
        cold: &ColdValue,
        out: &mut Vec<u8>,
    ) -> Attempt<Copied> {
        let start = out.len();
        out.extend_from_slice(&cold.value);
        self.resolve(answers, physical, cold.copied(), out, start)
    }
}

pub(crate) fn lent(value: &[u8], copied: Copied) -> Lent<'_> {
    Lent { value, expire_at: shown_expiry(copied.expire_at), sequence: None }
}
