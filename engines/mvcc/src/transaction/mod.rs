//! [`MvccTransaction`]: an optimistic transaction. It reads from a [`View`], remembers what it has
//! read, and buffers its writes until the commit. A snapshot is a read-only one.

mod begin;
mod buffer;
mod commit;
mod key_map;
mod reads;
mod watch;

use std::sync::{Mutex, MutexGuard};

use ferrokit_engine::{
    Direction, Entry, Error, KeyRange, KeyspaceId, Mutation, Op, ReadOptions, Result, Savepoint,
    ScanLimits, Sequence, StampAt, Transaction, UnixMillis, Update, WriteOptions, Written,
};
use ferrokit_primitives::lock;

pub use self::begin::BeginOptions;
pub use self::buffer::DeferredUpdate;
use self::buffer::{Buffer, Pending};
pub use self::commit::{Committed, Prepared, Recorder};
use self::reads::{Observed, Reads};
use crate::image::Image;
use crate::name::Name;
use crate::resolver::read_expired;
use crate::view::View;

const KEYS_PER_STEP: usize = 1024;

/// A transaction of [`Mvcc`](crate::Mvcc). Most of its methods are those of [`Transaction`].
///
/// A read with [`ReadOptions::APPLIED`] does not wait until what it saw is durable. The commit waits
/// for that, also if there are no writes.
pub struct MvccTransaction {
    view: View,
    is_read_only: bool,
    is_serializable: bool,
    allows_blind_writes: bool,
    /// Whether all that the view sees is known to be durable.
    is_durable: bool,
    buffer: Buffer,
    observed: Mutex<Observed>,
    recorder: Option<Recorder>,
}

impl MvccTransaction {
    /// The timestamp of the last commit that the transaction sees.
    pub fn read_timestamp(&self) -> Sequence {
        Sequence(self.view.id.timestamp)
    }

    /// The time that decides what is expired in the transaction.
    pub fn began_at(&self) -> UnixMillis {
        self.view.opened_at
    }

    /// Whether the transaction has written anything. If not, its commit validates nothing.
    pub fn has_writes(&self) -> bool {
        !self.buffer.is_empty()
    }

    /// Reads that cause no conflict. They see the transaction's own writes.
    pub fn without_conflicts(&self) -> impl ferrokit_engine::KvRead + '_ {
        Reads { transaction: self, adds_conflicts: false }
    }

    /// Checks that no entry has left the view since it was read. That can happen in a
    /// [transparent](crate::Mvcc::transparent) wrapper. Only a commit with writes checks it by
    /// itself.
    ///
    /// # Errors
    /// `Conflict` if such an entry has expired. Only reads that can cause a conflict count.
    pub fn check_expiry(&self) -> Result<()> {
        if !self.view.keeps_expired() && self.view.core.has_expired(self.observed().first_expiry) {
            return Err(read_expired());
        }
        Ok(())
    }

    /// The single keys of a keyspace whose reads can cause a conflict. Some may be repeated.
    pub fn read_keys(&self, keyspace: KeyspaceId) -> Vec<Vec<u8>> {
        let Ok(keyspace) = self.view.core.check("transaction", keyspace, &[]) else {
            return Vec::new();
        };
        let observed = self.observed();
        let names = observed.names.keys.iter().filter(|name| name.keyspace == keyspace);
        names.map(|name| name.key.to_vec()).collect()
    }

    /// Like [`Transaction::add_read_conflict`] for one key.
    ///
    /// # Errors
    /// `InvalidArgument` beyond the limits.
    pub fn add_read_conflict_key(&self, keyspace: KeyspaceId, key: &[u8]) -> Result<()> {
        let name = Name::new(self.view.core.check("transaction", keyspace, &[key])?, key);
        self.observe(|observed| observed.names.keys.push(name));
        Ok(())
    }

    /// Like [`Transaction::mutate`] with any function, whose operands take `bytes`.
    ///
    /// # Errors
    /// As [`Transaction::put`]. If the transaction has set the key, the function runs at once, and
    /// its error is returned.
    pub fn update_at_commit(
        &mut self,
        keyspace: KeyspaceId,
        key: &[u8],
        bytes: usize,
        update: DeferredUpdate,
    ) -> Result<()> {
        let name = self.check_write(keyspace, key, &[])?;
        let limits = &self.view.core.capabilities;
        let Some(own) = self.buffer.keys.get(&name).filter(|own| !own.needs_stored()) else {
            return self.buffer.defer(limits, name, bytes, update);
        };
        let current = own.apply(key, None)?.filter(|image| image.is_live_at(self.view.opened_at));
        let image = buffer::run(current, &update)?;
        image.iter().try_for_each(|image| limits.check_value("transaction", key, &image.value))?;
        self.buffer.set(limits, name, Pending::Value(image))
    }

    /// Removes the keys of a range on commit, and returns their bytes. It reads the range, and each
    /// key counts towards the size of the transaction.
    ///
    /// # Errors
    /// `Unsupported` on an unordered engine. `InvalidArgument` if the keys have more than
    /// `max_bytes`, or are too many for the transaction. Some may have been removed then.
    pub async fn delete_range(
        &mut self,
        keyspace: KeyspaceId,
        range: &KeyRange,
        max_bytes: usize,
    ) -> Result<usize> {
        let names = Name::range(self.check_write(keyspace, &[], &[])?.keyspace, range);
        // The transaction's own writes go first, because some cannot be read.
        let own =
            self.buffer.keys.range(names).filter(|(_, it)| !matches!(it, Pending::Value(None)));
        for name in own.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.delete(keyspace, &name.key)?;
        }
        let mut rest = Some(range.clone());
        let mut bytes = 0;
        while let Some(range) = rest {
            let mut keys = Vec::new();
            let limits = ScanLimits::entries(KEYS_PER_STEP);
            let mut visit = |key: &[u8], _: Entry<'_>| keys.push(key.to_vec());
            let scan = self.reads().scan(
                keyspace,
                &range,
                Direction::Forward,
                limits,
                ReadOptions::APPLIED,
                &mut visit,
            );
            rest = scan.await?.rest;
            bytes += keys.iter().map(Vec::len).sum::<usize>();
            if bytes > max_bytes {
                let message = format!("the keys of the range have more than {max_bytes} bytes");
                return Err(Error::invalid("delete_range", message));
            }
            keys.iter().try_for_each(|key| self.delete(keyspace, key))?;
        }
        Ok(bytes)
    }

    fn reads(&self) -> Reads<'_> {
        Reads { transaction: self, adds_conflicts: self.is_serializable && !self.is_read_only }
    }

    fn observed(&self) -> MutexGuard<'_, Observed> {
        lock(&self.observed)
    }

    fn observe(&self, note: impl FnOnce(&mut Observed)) {
        let mut observed = self.observed();
        let max = self.view.core.options.max_reads;
        note(&mut observed);
        // Twice the limit, so that repeated reads are seldom sorted out.
        if observed.names.len() > 2 * max {
            observed.names.shrink_to(max);
        }
    }

    fn check_write(&self, keyspace: KeyspaceId, key: &[u8], value: &[u8]) -> Result<Name> {
        if self.is_read_only {
            return Err(Error::invalid("transaction", "it is read-only").with_key(key));
        }
        let core = &self.view.core;
        core.capabilities.check_key("transaction", keyspace, key)?;
        core.capabilities.check_value("transaction", key, value)?;
        Ok(Name::new(core.layout.inner(keyspace), key))
    }
}

#[deny(clippy::missing_trait_methods)]
impl Transaction for MvccTransaction {
    fn put(
        &mut self,
        keyspace: KeyspaceId,
        key: &[u8],
        value: &[u8],
        expire_at: Option<UnixMillis>,
    ) -> Result<()> {
        let name = self.check_write(keyspace, key, value)?;
        self.buffer.set(
            &self.view.core.capabilities,
            name,
            Pending::Value(Some(Image::new(value, expire_at))),
        )
    }

    fn delete(&mut self, keyspace: KeyspaceId, key: &[u8]) -> Result<()> {
        let name = self.check_write(keyspace, key, &[])?;
        self.buffer.set(&self.view.core.capabilities, name, Pending::Value(None))
    }

    fn mutate(
        &mut self,
        keyspace: KeyspaceId,
        key: &[u8],
        mutation: Mutation,
        operand: &[u8],
    ) -> Result<()> {
        self.check_write(keyspace, key, operand)?;
        let bytes = operand.len();
        let operand = operand.to_vec();
        let update = move |entry: Option<Entry<'_>>, out: &mut Vec<u8>| {
            let Some(value) = mutation.apply(entry.map(|it| it.value), &operand) else {
                return Ok(Update::Delete);
            };
            *out = value;
            Ok(Update::Put { expire_at: entry.and_then(|it| it.expire_at) })
        };
        self.update_at_commit(keyspace, key, bytes, Box::new(update))
    }

    fn put_versionstamped(
        &mut self,
        keyspace: KeyspaceId,
        key: &[u8],
        value: &[u8],
        expire_at: Option<UnixMillis>,
        place: StampAt,
    ) -> Result<()> {
        place.check(key, value)?;
        let name = self.check_write(keyspace, key, value)?;
        let limits = &self.view.core.capabilities;
        let image = Image::new(value, expire_at);
        match place {
            StampAt::Key(offset) => self.buffer.add_stamped_key(limits, name, offset, image),
            StampAt::Value(offset) => {
                self.buffer.set(limits, name, Pending::Stamped(image, offset))
            }
        }
    }

    fn add_read_conflict(&self, keyspace: KeyspaceId, range: &KeyRange) -> Result<()> {
        let names = Name::range(self.view.core.check("transaction", keyspace, &[])?, range);
        self.observe(|observed| observed.names.ranges.push(names));
        Ok(())
    }

    fn add_write_conflict(&mut self, keyspace: KeyspaceId, range: &KeyRange) -> Result<()> {
        let names = Name::range(self.check_write(keyspace, &[], &[])?.keyspace, range);
        self.buffer.add_range(&self.view.core.capabilities, names)
    }

    fn watch(&self, keyspace: KeyspaceId, key: &[u8]) -> Op<'static, ()> {
        let watch =
            self.check_write(keyspace, key, &[]).and_then(|name| watch::begin(&self.view, name));
        watch.map_or_else(Op::err, Op::pending)
    }

    fn savepoint(&mut self) -> Savepoint {
        self.buffer.savepoint()
    }

    fn rollback_to(&mut self, savepoint: Savepoint) -> Result<()> {
        self.buffer.rollback_to(savepoint)
    }

    fn commit(mut self: Box<Self>, options: &WriteOptions) -> Op<'static, Written> {
        let options = *options;
        Op::start(async move { Ok(self.run_commit(None, &options).await?.written) })
    }
}
