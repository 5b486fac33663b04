//! [`Meter`]: an engine that notes the values that are read from another one, and prefetched.

use std::sync::{Arc, Mutex};

use ferrokit_engine::{
    Bulk, Capabilities, Changes, Checkpoint, CommitTicket, Durability, EditBatches, EditValue,
    Entry, KeyspaceId, KeyspaceLen, KvEngine, KvRead, Op, Ordered, ReadOptions, Seen, Snapshots,
    Span, Stats, SweepCursor, Swept, Transactions, UnixMillis, Update, WriteBatch, WriteOptions,
    Written,
};

/// The keys that a [`Meter`] has seen.
#[derive(Default)]
pub(crate) struct Accesses {
    pub(crate) heads: Vec<Vec<u8>>,
    pub(crate) pages: Vec<Vec<u8>>,
    pub(crate) prefetched: Vec<Vec<u8>>,
}

pub(crate) struct Meter {
    inner: Arc<dyn KvEngine>,
    accesses: Mutex<Accesses>,
}

impl Meter {
    pub(crate) fn new(inner: Arc<dyn KvEngine>) -> Self {
        Self { inner, accesses: Mutex::default() }
    }

    /// The accesses since the last call.
    pub(crate) fn take(&self) -> Accesses {
        std::mem::take(&mut self.accesses.lock().unwrap())
    }

    fn note_read(&self, keyspace: KeyspaceId, key: &[u8]) {
        let accesses = &mut *self.accesses.lock().unwrap();
        let keys = if keyspace.0 == 0 { &mut accesses.heads } else { &mut accesses.pages };
        keys.push(key.to_vec());
    }
}

/// Defines methods that only call the inner engine.
macro_rules! forward {
    ($($name:ident($($argument:ident: $type:ty),*) -> $answer:ty;)+) => {$(
        #[allow(clippy::needless_lifetimes, clippy::extra_unused_lifetimes, reason = "one form")]
        fn $name<'a>(&'a self, $($argument: $type),*) -> $answer {
            self.inner.$name($($argument),*)
        }
    )+};
}

impl KvRead for Meter {
    fn get_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        self.note_read(keyspace, key);
        self.inner.get_with(keyspace, key, options, visit)
    }

    fn get_many_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        keys: &'a [&'a [u8]],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(usize, Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        keys.iter().for_each(|key| self.note_read(keyspace, key));
        self.inner.get_many_with(keyspace, keys, options, visit)
    }

    fn prefetch(&self, _: KeyspaceId, keys: &[&[u8]]) -> bool {
        self.accesses.lock().unwrap().prefetched.extend(keys.iter().map(|key| key.to_vec()));
        true
    }

    forward! {
        sweep(
            keyspace: KeyspaceId,
            cursor: &'a SweepCursor,
            budget: usize,
            options: &ReadOptions,
            visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a)
        ) -> Op<'a, Swept>;
        as_ordered() -> Option<&'a dyn Ordered>;
    }
}

impl KvEngine for Meter {
    forward! {
        put(
            keyspace: KeyspaceId,
            key: &'a [u8],
            value: &'a [u8],
            expire_at: Option<UnixMillis>,
            options: &WriteOptions
        ) -> Op<'a, Written>;
        delete(keyspace: KeyspaceId, key: &'a [u8], options: &WriteOptions) -> Op<'a, Written>;
        update(
            keyspace: KeyspaceId,
            key: &'a [u8],
            options: &WriteOptions,
            change: &'a mut (dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + 'a)
        ) -> Op<'a, Written>;
        edit(
            keyspace: KeyspaceId,
            key: &'a [u8],
            spans: &'a [Span],
            options: &WriteOptions,
            change: &'a mut EditValue<'a>
        ) -> Op<'a, Written>;
        write(batch: &'a WriteBatch, options: &WriteOptions) -> Op<'a, Written>;
        committed(ticket: CommitTicket) -> Op<'a, ()>;
        sync(level: Durability) -> Op<'a, ()>;
        clear_keyspace(keyspace: KeyspaceId, options: &WriteOptions) -> Op<'a, Written>;
        swap_keyspaces(a: KeyspaceId, b: KeyspaceId, options: &WriteOptions) -> Op<'a, Written>;
        keyspace_len(keyspace: KeyspaceId) -> Op<'a, KeyspaceLen>;
        capabilities() -> &'a Capabilities;
        stats() -> Stats;
        close() -> Op<'a, ()>;
        as_bulk() -> Option<&'a dyn Bulk>;
        as_snapshots() -> Option<&'a dyn Snapshots>;
        as_checkpoint() -> Option<&'a dyn Checkpoint>;
        as_changes() -> Option<&'a dyn Changes>;
        as_transactions() -> Option<&'a dyn Transactions>;
        as_edit_batches() -> Option<&'a dyn EditBatches>;
    }
}
