//! [`Tables`]: the tables that a transaction uses, and their part of its commit.
//!
//! Rows share pages, so the engine's conflicts would be too coarse for them. The transaction reads
//! the pages without conflicts, and writes none until it commits. The commit locks the tables,
//! checks the rows that were read, and makes the changes in the current pages.

use std::collections::BTreeMap;

use bytes::Bytes;
use ferrokit_engine::ErrorKind::Conflict;
use ferrokit_engine::{KeyRange, KvRead, Transaction as _};
use ferrokit_redis::transaction::Overlay;
use ferrokit_redis::{Db, RefusalKind, Tally};

use super::priority::Reserved;
use super::{Conflicts, Mode, Open, OptimisticTransaction};
use crate::rows::stored::TableType;
use crate::rows::{ChangeCounts, Draft, Edit, Found, ReadSet, Request, Span};
use crate::{EngineError, Error, Ferrokit, Reason, Result};

#[derive(Default)]
pub(super) struct Tables {
    used: BTreeMap<Bytes, Used>,
    /// The keys and values in the drafts and in `undo`. They must fit into one batch.
    bytes: usize,
    /// What the edits since the first savepoint have replaced, with the names of their tables.
    undo: Option<Vec<(Bytes, Edit)>>,
}

struct Used {
    draft: Draft,
    reads: ReadSet,
}

/// What the commit will do to the key of a table.
#[derive(Clone, Copy)]
pub(super) enum KeyChange {
    Created,
    Dropped,
}

impl Used {
    fn key_change(&self) -> Option<KeyChange> {
        match (self.reads.was_absent(), self.draft.schema()) {
            (true, Some(_)) => Some(KeyChange::Created),
            (false, None) => Some(KeyChange::Dropped),
            _ => None,
        }
    }
}

/// A state of [`Tables`] that it can go back to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct TablesMark {
    edits: usize,
    bytes: usize,
}

impl Tables {
    pub(super) fn is_empty(&self) -> bool {
        self.used.is_empty()
    }

    pub(super) fn names(&self) -> impl Iterator<Item = Vec<u8>> {
        self.used.keys().map(|name| name.to_vec())
    }

    /// Fails if this transaction has created or dropped a table of that name. The key changes only
    /// at the commit, so an operation on it would miss the change.
    pub(super) fn check_key(&self, key: &[u8]) -> Result<()> {
        match self.used.get(key).and_then(Used::key_change) {
            Some(_) => Err(used_as_key(key)),
            None => Ok(()),
        }
    }

    /// Like [`check_key`](Self::check_key), for each key of a range.
    pub(super) fn check_range(&self, range: &KeyRange) -> Result<()> {
        self.key_changes(range).next().map_or(Ok(()), |(name, _)| Err(used_as_key(name)))
    }

    /// The tables of a range that this transaction has created or dropped.
    pub(super) fn key_changes(
        &self,
        range: &KeyRange,
    ) -> impl Iterator<Item = (&Bytes, KeyChange)> {
        let tables = self.used.range(Span::from(range.clone()).bounds());
        tables.filter_map(|(name, used)| Some((name, used.key_change()?)))
    }

    pub(super) fn rollback_to(&mut self, mark: TablesMark) {
        self.bytes = mark.bytes;
        for (name, replaced) in self.undo.get_or_insert_default().drain(mark.edits..).rev() {
            self.used.get_mut(&name).expect("no table is forgotten").draft.undo(replaced);
        }
    }

    fn apply(&mut self, name: &Bytes, edit: Edit) {
        let used = self.used.get_mut(name).expect("the edit was prepared for this table");
        self.bytes += edit.bytes();
        used.reads.note_edit(&edit);
        let replaced = used.draft.apply(edit);
        match &mut self.undo {
            Some(undo) => undo.push((name.clone(), replaced)),
            None => self.bytes -= replaced.row_bytes(),
        }
    }
}

impl OptimisticTransaction {
    /// Runs one operation on a table.
    pub(crate) async fn run_on_table(&self, name: &Bytes, request: Request<'_>) -> Result<Found> {
        let mut turn = self.turn().await?;
        let mut tally = Tally::default();
        let prepared = self.prepare(&mut turn, &mut tally, name, request).await;
        turn.state.seen = turn.state.seen.join(tally.ticket);
        // The wait comes before the change, so that a dropped pop takes nothing.
        if self.shared.mode != Mode::Managed {
            self.kv().shared.store.committed(tally.ticket).await?;
        }
        let (found, edit) = prepared.inspect_err(|error| self.shared.note_failure(error))?;
        if let Some(edit) = edit {
            turn.tables.apply(name, edit);
            self.table_changes().note_change(name);
        }
        Ok(found)
    }

    pub(crate) fn table_changes(&self) -> &ChangeCounts {
        &self.shared.table_changes
    }

    async fn prepare(
        &self,
        open: &mut Open,
        tally: &mut Tally,
        name: &Bytes,
        request: Request<'_>,
    ) -> Result<(Found, Option<Edit>)> {
        let is_read_only = self.shared.mode == Mode::ReadOnly;
        let may_write = request.decide.is_some();
        if is_read_only && may_write {
            let error = EngineError::invalid("transaction", "it is read-only");
            return Err(error.with_key(name).into());
        }
        let kv = self.kv();
        let source = open.mvcc.without_conflicts();
        let mut unused = Overlay::default();
        let mut db = kv.view(tally).upon(&source, open.mvcc.began_at(), &mut unused);
        let mut snapshot = match db.read_value::<TableType>(name).await {
            Err(refusal) if refusal.kind() == RefusalKind::WrongType => {
                // The body may act on this error, so it depends on the key.
                open.mvcc.add_read_conflict_key(kv.keyspace, name)?;
                return Err(refusal.into());
            }
            opened => opened?,
        };
        let first_use = || Used { draft: Draft::new(&snapshot), reads: ReadSet::new(&snapshot) };
        let Used { draft, reads } = open.tables.used.entry(name.clone()).or_insert_with(first_use);
        if reads.has_lost(&snapshot) {
            let mut written = open.written.keys_in(kv.keyspace, &KeyRange::ALL);
            let is_deleted = written.any(|key| key == name);
            return Err(if is_deleted { used_as_key(name) } else { conflict(name) });
        }
        reads.note_types(request.expected);
        request.check(name, draft.schema())?;
        let found = draft.read(&mut snapshot, &request.read).await?;
        if may_write || !is_read_only && self.conflicts == Conflicts::Added {
            reads.note_read(&request.read, &found);
        }
        let Some(change) = request.decide.map_or(Ok(None), |decide| decide(&found))? else {
            return Ok((found, None));
        };
        let edit = draft.prepare(&mut snapshot, change).await?;
        kv.capabilities().check_batch_bytes("transaction", open.tables.bytes + edit.bytes())?;
        Ok((found, Some(edit)))
    }
}

impl Open {
    /// Returns the state of the tables, for the savepoint that the engine makes next.
    pub(super) fn mark_tables(&mut self, kv: &Ferrokit) -> Result<TablesMark> {
        let edits = self.tables.undo.get_or_insert_default().len();
        let mark = TablesMark { edits, bytes: self.tables.bytes };
        if self.savepoints.last().is_some_and(|(.., last)| *last != mark) {
            // The engine repeats its last savepoint unless it has seen a write since.
            self.mvcc.add_write_conflict(kv.keyspace, &KeyRange::half_open(b"", b""))?;
        }
        Ok(mark)
    }

    /// Turns the changes of tables into writes of the engine's transaction. These are valid only as
    /// long as the returned keys stay reserved.
    pub(super) async fn write_tables(
        &mut self,
        kv: &Ferrokit,
        reserved: Option<Reserved>,
    ) -> Result<Option<Reserved>> {
        let tables = std::mem::take(&mut self.tables);
        if !self.mvcc.has_writes() && !tables.used.values().any(|it| it.draft.is_changed()) {
            return Ok(reserved);
        }
        let mut keys = Vec::from_iter(tables.names());
        // With all its keys reserved, the commit has no reason to release them and lock again.
        for key in self.written.keys_in(kv.keyspace, &KeyRange::ALL) {
            if tables.used.contains_key(key) {
                return Err(used_as_key(key));
            }
            keys.push(key.to_vec());
        }
        let reserved = match reserved.filter(|reserved| reserved.covers(&keys)) {
            Some(reserved) => reserved,
            None => Reserved::keys(kv, keys).await,
        };
        let current: &dyn KvRead = &**kv.engine();
        for (name, Used { draft, reads }) in tables.used {
            let mut tally = Tally::default();
            let mut overlay = Overlay::default();
            let mut db = kv.view(&mut tally).upon(current, kv.now(), &mut overlay);
            self.validate(kv, &mut db, &name, &reads).await?;
            if draft.is_changed() {
                draft.write(&mut db, &name).await?;
                self.written.absorb(&overlay, &mut self.mvcc)?;
                kv.shared.upkeep.start();
            }
        }
        Ok(Some(reserved))
    }

    /// Fails with a conflict unless the current table gives the answers that the snapshot gave.
    async fn validate(
        &self,
        kv: &Ferrokit,
        current: &mut Db<'_>,
        name: &[u8],
        reads: &ReadSet,
    ) -> Result<()> {
        let mut current = match current.read_value::<TableType>(name).await {
            Err(refusal) if refusal.kind() == RefusalKind::WrongType => return Err(conflict(name)),
            opened => opened?,
        };
        if !reads.has_same_schema(&current) {
            return Err(conflict(name));
        }
        if kv.shared.mvcc.last_timestamp() == self.mvcc.read_timestamp() {
            return Ok(());
        }
        let source = self.mvcc.without_conflicts();
        let mut tally = Tally::default();
        let mut unused = Overlay::default();
        let mut db = kv.view(&mut tally).upon(&source, self.mvcc.began_at(), &mut unused);
        let mut snapshot = db.read_value::<TableType>(name).await?;
        if reads.has_lost(&snapshot) || !reads.has_same_rows(&mut snapshot, &mut current).await? {
            return Err(conflict(name));
        }
        Ok(())
    }
}

fn conflict(name: &[u8]) -> Error {
    let why = "what was read of a table has changed or expired; begin the transaction again";
    EngineError::new(Conflict, "table", why).with_key(name).into()
}

fn used_as_key(name: &[u8]) -> Error {
    let message = format!(
        "the transaction uses \"{}\" as a table, and also as a key; to remove a table, \
         call `drop_table`",
        String::from_utf8_lossy(name)
    );
    Error::refused(Reason::InvalidArgument, message)
}
