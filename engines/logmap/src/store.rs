//! [`Store`]: reads and writes on the tables and the log.
//!
//! Every operation runs under one lock. A write appends its record to the log and then changes the
//! tables. So the log has the changes in the order in which they took effect, and recovery rebuilds
//! the same tables.
//!
//! No thread waits for the device under the lock. Instead, an operation returns a [`CommitTicket`]:
//! the log position that its caller waits for afterwards. A read returns a ticket too, because it
//! may have seen a write that is not durable yet.
//!
//! An operation that finds an expired entry removes it, so that the entry cannot reappear when the
//! clock steps back.

use std::ops::{Bound, Range};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::task::Waker;

use ferrokit_engine::{
    BatchOp, Change, Clock, CommitTicket, Delta, Direction, Durability, Entry, Error,
    ExpiryListeners, KeyRange, KeyspaceId, Result, ScanLimits, Scanned, Seen, UnixMillis, Update,
    WriteBatch,
};
use ferrokit_storage::{
    DurableCore, Host, JobHandle, Log, LogConfig, LogPosition, SpaceEffect, identity,
};
use xxhash_rust::xxh3::xxh3_64;

use crate::config::LogMapConfig;
use crate::edits::edited_len;
use crate::engine::CAPABILITIES;
use crate::record;
use crate::requests::Requests;
use crate::rewrite::{read_begin, write_begin};
use crate::tables::{Cleared, Stored, Tables};

/// A chunk of a scan ends after this many expired entries, because it holds the lock.
const SCAN_EXPIRED_MAX: usize = 1024;

/// What the lock guards.
#[derive(Default)]
pub(crate) struct State {
    pub(crate) tables: Tables,
    /// The ticket of all clears and swaps so far. Every read waits for it.
    keyspaces_changed: CommitTicket,
    /// Whether a log rewrite is requested or running.
    pub(crate) is_rewriting: bool,
    /// The greatest size of the data since the job has last looked at the log.
    pub(crate) bytes_at_rewrite: u64,
    /// The rewrites that callers have asked for, until the job begins them.
    pub(crate) requests: Requests,
}

pub(crate) struct Store {
    pub(crate) core: DurableCore,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) log_segment_bytes: u64,
    pub(crate) listeners: ExpiryListeners,
    state: Mutex<State>,
    /// The job that rewrites the log. The engine owns the handle.
    pub(crate) rewriter: OnceLock<Weak<JobHandle>>,
}

impl Store {
    /// Locks the directory, and rebuilds the tables by replaying the log.
    pub(crate) fn open(
        host: &Host,
        config: &LogMapConfig,
        max_record_bytes: usize,
    ) -> Result<Self> {
        // The process may change its working directory later.
        let directory = host.fs.absolute(&config.directory)?;
        identity::check_engine(&*host.fs, &directory, "logmap")?;
        host.fs.create_dir_all(&directory)?;
        let lock = host.fs.lock_dir(&directory)?;
        let log_config = LogConfig {
            segment_bytes: config.log_segment_bytes,
            max_record_bytes,
            ..LogConfig::default()
        };
        let mut state = State::default();
        let log_directory = format!("{directory}/log");
        let begin = match read_begin(host, &directory)? {
            Some(begin) => begin,
            None => {
                write_begin(host, &directory, LogPosition::default())?;
                LogPosition::default()
            }
        };
        let log = Log::open(host, &log_directory, log_config, begin, &mut |at, bytes| {
            let corrupt = |what| Error::corruption("logmap.open", what, &log_directory, at.start.0);
            let changes = record::decode(bytes)
                .ok_or_else(|| corrupt("the record is none of this engine"))?;
            for change in &changes {
                if let Delta::Edit(edit) = change {
                    edited_len("logmap.open", &state.tables, edit)
                        .map_err(|_| corrupt("an edit makes a value too long"))?;
                }
                state.tables.apply(change, at.start);
            }
            Ok(())
        })?;
        state.bytes_at_rewrite = state.tables.bytes();
        Ok(Self {
            core: DurableCore::new(log, lock),
            clock: Arc::clone(&host.env.clock),
            log_segment_bytes: config.log_segment_bytes,
            listeners: ExpiryListeners::default(),
            state: Mutex::new(state),
            rewriter: OnceLock::new(),
        })
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the waker of the job that rewrites the log.
    pub(crate) fn job_waker(&self) -> Waker {
        let job = self.rewriter.get().and_then(Weak::upgrade);
        job.map_or_else(|| Waker::noop().clone(), |job| job.waker())
    }

    /// Logs `changes` as one record and applies them. Returns the record's ticket, and the table
    /// that a clear removed.
    pub(crate) fn commit(
        &self,
        state: &mut State,
        changes: &[Delta<'_>],
        durability: Durability,
    ) -> Result<(CommitTicket, Option<Cleared>)> {
        self.core.check_healthy()?;
        let mut record = Vec::new();
        changes.iter().for_each(|change| record::encode(change, &mut record));
        let frees_space = !changes
            .iter()
            .any(|change| matches!(change, Delta::Change(Change::Put { .. }) | Delta::Edit(_)));
        let effect = if frees_space { SpaceEffect::Frees } else { SpaceEffect::Takes };
        // A write at durability `Memory` is logged too, although its caller does not wait for the
        // log. So recovery always yields a prefix of all writes.
        let appended = self.core.append_buffer(&mut record, &[], durability, effect)?;
        let ticket = appended.ticket(durability);
        let mut cleared = None;
        for change in changes {
            match change.key() {
                Some((_, key)) => self.core.pending().note(xxh3_64(key), ticket),
                None => state.keyspaces_changed = state.keyspaces_changed.join(ticket),
            }
            cleared = state.tables.apply(change, appended.start);
        }
        state.bytes_at_rewrite = state.bytes_at_rewrite.max(state.tables.bytes());
        if !state.is_rewriting && self.needs_rewrite(state) {
            state.is_rewriting = true;
            self.job_waker().wake();
        }
        Ok((ticket, cleared))
    }

    /// Returns the ticket that a reader of `key` must wait for.
    pub(crate) fn ticket_of(&self, state: &State, key: &[u8]) -> CommitTicket {
        self.core.pending().ticket(xxh3_64(key)).join(state.keyspaces_changed)
    }

    /// Returns the entry of `key`. An expired entry is removed instead.
    pub(crate) fn find<'s>(
        &self,
        state: &'s mut State,
        keyspace: KeyspaceId,
        key: &[u8],
    ) -> Option<&'s Stored> {
        let expire_at = state.tables.get(keyspace, key)?.expire_at;
        if expire_at.is_some() && Entry::is_expired_at(expire_at, self.clock.now()) {
            self.remove_expired(state, keyspace, &[key.into()]);
        }
        state.tables.get(keyspace, key)
    }

    /// Calls `visit` for each key that exists, with its index in `keys` and its entry.
    pub(crate) fn get(
        &self,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
        visit: &mut dyn FnMut(usize, Entry<'_>),
    ) -> Seen {
        let state = &mut *self.lock();
        let mut seen = Seen::default();
        for (index, key) in keys.iter().enumerate() {
            if let Some(stored) = self.find(state, keyspace, key) {
                visit(index, stored.entry());
                seen.found += 1;
            }
            seen.ticket = seen.ticket.join(self.ticket_of(state, key));
        }
        seen
    }

    /// Visits one chunk of a range.
    pub(crate) fn scan(
        &self,
        keyspace: KeyspaceId,
        range: &KeyRange,
        direction: Direction,
        limits: ScanLimits,
        visit: &mut dyn FnMut(&[u8], Entry<'_>),
    ) -> Scanned {
        let state = &mut *self.lock();
        let ticket = self.core.pending().ticket_all().join(state.keyspaces_changed);
        let mut scanned = Scanned { rest: None, visited: 0, ticket };
        let mut expired = Vec::new();
        let now = self.clock.now();
        let mut bytes = 0;
        if let Some(table) = state.tables.table(keyspace).filter(|_| !range.is_empty()) {
            let bounds: (Bound<&[u8]>, Bound<&[u8]>) =
                (range.start.as_ref().map(Vec::as_slice), range.end.as_ref().map(Vec::as_slice));
            let mut entries = table.range::<[u8], _>(bounds);
            let next = || match direction {
                Direction::Forward => entries.next(),
                Direction::Backward => entries.next_back(),
            };
            for (key, stored) in std::iter::from_fn(next) {
                if Entry::is_expired_at(stored.expire_at, now) {
                    expired.push(key.clone());
                } else {
                    visit(key, stored.entry());
                    scanned.visited += 1;
                    bytes += key.len() + stored.value.len();
                }
                if scanned.visited >= limits.entries
                    || bytes >= limits.bytes
                    || expired.len() >= SCAN_EXPIRED_MAX
                {
                    scanned.rest = Some(range.after(key, direction));
                    break;
                }
            }
        }
        self.remove_expired(state, keyspace, &expired);
        scanned
    }

    /// Returns the range up to the greatest key that the keyspace has now.
    pub(crate) fn whole_range(&self, keyspace: KeyspaceId) -> KeyRange {
        let state = self.lock();
        let greatest = state.tables.table(keyspace).and_then(|table| table.last_key_value());
        let end =
            greatest.map_or(Bound::Excluded(Vec::new()), |(key, _)| Bound::Included(key.to_vec()));
        KeyRange { start: Bound::Unbounded, end }
    }

    /// Returns the number of entries in a keyspace, and the ticket to wait for.
    pub(crate) fn len(&self, keyspace: KeyspaceId) -> (u64, CommitTicket) {
        let state = self.lock();
        let entries = state.tables.table(keyspace).map_or(0, |table| table.len() as u64);
        (entries, self.core.pending().ticket_all().join(state.keyspaces_changed))
    }

    /// Returns the keyspaces among `ids` that have a table, and the ticket to wait for.
    pub(crate) fn keyspaces(&self, ids: Range<KeyspaceId>) -> (Vec<KeyspaceId>, CommitTicket) {
        let state = self.lock();
        (state.tables.keyspaces(ids), state.keyspaces_changed)
    }

    /// Atomic read-modify-write of one key. `change` gets the current entry and a buffer for the
    /// new value. Returns whether the key existed, and the ticket to wait for.
    pub(crate) fn update(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        durability: Durability,
        change: &mut (dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + '_),
    ) -> Result<(bool, CommitTicket)> {
        let state = &mut *self.lock();
        let mut value = Vec::new();
        let present = self.find(state, keyspace, key);
        let existed = present.is_some();
        let update = change(present.map(Stored::entry), &mut value);
        CAPABILITIES.check_value("update", key, &value)?;
        let saw = self.ticket_of(state, key);
        let change = match update {
            Update::Put { expire_at } if !Entry::is_expired_at(expire_at, self.clock.now()) => {
                Change::Put { keyspace, key, value: &value, expire_at }
            }
            // A put that has already expired acts as a delete.
            Update::Put { .. } | Update::Delete if existed => Change::Delete { keyspace, key },
            _ => return Ok((existed, saw)),
        };
        Ok((existed, self.commit(state, &[Delta::Change(change)], durability)?.0.join(saw)))
    }

    /// Applies a batch atomically.
    pub(crate) fn write(&self, batch: &WriteBatch, durability: Durability) -> Result<CommitTicket> {
        if batch.is_empty() {
            return Ok(CommitTicket::NONE);
        }
        let now = self.clock.now();
        let changes: Vec<_> = batch.iter().map(|op| delta_of(op, now)).collect();
        let state = &mut *self.lock();
        self.remove_expired_of(state, batch);
        Ok(self.commit(state, &changes, durability)?.0)
    }

    /// Clears or swaps keyspaces. Returns the same pair as `update`, with "existed" always false.
    pub(crate) fn change_keyspaces(
        &self,
        change: &Change<'_>,
        durability: Durability,
    ) -> Result<(bool, CommitTicket)> {
        let (ticket, cleared) =
            self.commit(&mut self.lock(), &[Delta::Change(*change)], durability)?;
        // Dropping a large table is slow. The lock is free by now.
        drop(cleared);
        Ok((false, ticket))
    }
}

/// Returns the change that a write makes. A put that has already expired acts as a delete.
pub(crate) fn delta_of(op: BatchOp<'_>, now: UnixMillis) -> Delta<'_> {
    Delta::Change(match op {
        BatchOp::Put { keyspace, key, value, expire_at }
            if !Entry::is_expired_at(expire_at, now) =>
        {
            Change::Put { keyspace, key, value, expire_at }
        }
        BatchOp::Put { keyspace, key, .. } | BatchOp::Delete { keyspace, key } => {
            Change::Delete { keyspace, key }
        }
    })
}
