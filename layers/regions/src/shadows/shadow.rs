//! [`Shadow`]: the head and the cells of one locked key, as bytes.

use std::collections::{BTreeMap, btree_map};

use ferrokit_engine::{Entry, Error, ErrorKind, KeyspaceId, ReadOptions, WriteBatch};
use ferrokit_primitives::leb128;
use ferrokit_redis::keyspaces::{SHADOWS, side_key};
use ferrokit_redis::{Result, Store};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::bucket::Bucket;
use super::damaged;
use super::long_names::{Alias, INLINE_BYTES_MAX, LongNames};

const WITHOUT_ALIASES: u8 = 0;
const WITH_ALIASES: u8 = 1;
/// The root has up to so many cells.
const ROOT_CELLS_MAX: u64 = 16;
/// The bounds of the cells for each bucket.
const LOAD_MAX: u64 = 8;
const LOAD_MIN: u64 = 2;
/// The name of any side entry is at most this much longer than its key.
const SUFFIX_BYTES_MAX: usize = 16;

/// Receives the name and the bytes of a cell.
type VisitCell<'a> = dyn FnMut(&[u8], &[u8]) + Send + 'a;

/// The shadow of a key that the caller has locked. Its changes stay in memory until it is
/// [saved](Self::save). The `async` methods fail with the engine's errors.
pub struct Shadow<'s> {
    store: &'s Store,
    database: KeyspaceId,
    key: SmallVec<[u8; 32]>,
    format: u8,
    head: SmallVec<[u8; 64]>,
    cell_count: u64,
    /// 1 while the cells lie in the root.
    bucket_count: u32,
    /// Keeps clients from choosing names that share a bucket or an alias.
    seed: u64,
    root: Bucket,
    buckets: BTreeMap<u32, Bucket>,
    long_names: LongNames,
}

impl<'s> Shadow<'s> {
    /// Reads the root. A key without a shadow has an empty one.
    pub async fn open(store: &'s Store, database: KeyspaceId, key: &[u8]) -> Result<Self> {
        let engine = store.engine();
        let key_bytes_max = Self::key_bytes_max(store);
        if key.len() > key_bytes_max {
            let why = format!("a shared key may have up to {key_bytes_max} bytes");
            return Err(Error::invalid("regions", why).into());
        }
        let mut shadow = Self {
            store,
            database,
            key: SmallVec::from_slice(key),
            format: WITHOUT_ALIASES,
            head: SmallVec::new(),
            cell_count: 0,
            bucket_count: 1,
            seed: 0,
            root: Bucket::default(),
            buckets: BTreeMap::new(),
            long_names: LongNames::default(),
        };
        let mut decoded = Ok(());
        let mut decode = |entry: Entry<'_>| decoded = shadow.decode_root(entry.value);
        let name = side_key(database, key, &[]);
        engine.get_with(SHADOWS, &name, &ReadOptions::APPLIED, &mut decode).await?;
        decoded.map(|()| shadow)
    }

    /// The length of the longest key that can have a shadow.
    pub fn key_bytes_max(store: &Store) -> usize {
        store.engine().capabilities().max_key_bytes.saturating_sub(SUFFIX_BYTES_MAX)
    }

    /// Whether the store has it.
    pub fn exists(&self) -> bool {
        self.root.is_stored
    }

    /// The head. It is empty in a new shadow.
    pub fn head(&self) -> &[u8] {
        &self.head
    }

    /// Replaces the head. A shadow with an empty head and no cells is deleted.
    pub fn set_head(&mut self, head: &[u8]) {
        if *self.head != *head {
            self.head.clear();
            self.head.extend_from_slice(head);
            self.root.is_changed = true;
        }
    }

    /// The number of cells.
    pub fn cell_count(&self) -> u64 {
        self.cell_count
    }

    /// Returns the cell with a name.
    pub async fn get(&mut self, name: &[u8]) -> Result<Option<&[u8]>> {
        let alias = self.alias_of(name).await?;
        let stored = alias.as_ref().map_or(name, Alias::as_bytes);
        Ok(self.bucket(self.number_of(stored)).await?.get(stored))
    }

    /// Returns the cell with a name, if the root has it and no other.
    pub fn only_cell(&self, name: &[u8]) -> Option<&[u8]> {
        self.root.get(name).filter(|_| self.cell_count == 1)
    }

    /// Announces that the cells with these names are about to be read.
    pub fn prefetch(&self, names: &mut dyn Iterator<Item = SmallVec<[u8; 64]>>) {
        if self.bucket_count == 1 {
            return;
        }
        let part_of = |name: &[u8]| self.number_of(name).to_be_bytes();
        let keys: Vec<_> =
            names.map(|name| side_key(self.database, &self.key, &part_of(&name))).collect();
        let keys: SmallVec<[&[u8]; 32]> = keys.iter().map(|key| &**key).collect();
        self.store.engine().prefetch(SHADOWS, &keys);
    }

    /// Stores a cell.
    pub async fn put(&mut self, name: &[u8], cell: &[u8]) -> Result<()> {
        if name.len() > INLINE_BYTES_MAX && self.format == WITHOUT_ALIASES {
            self.format = WITH_ALIASES;
            self.choose_seed();
            self.root.is_changed = true;
        }
        let alias = self.alias_of(name).await?;
        let stored = alias.as_ref().map_or(name, Alias::as_bytes);
        let bucket = self.bucket(self.number_of(stored)).await?;
        let existed = bucket.remove(stored);
        bucket.push(stored, cell);
        if existed {
            return Ok(());
        }
        if let Some(alias) = alias {
            self.long_names.set(alias, Some(name));
        }
        self.cell_count += 1;
        self.root.is_changed = true;
        if self.cell_count > ROOT_CELLS_MAX.max(LOAD_MAX * u64::from(self.bucket_count)) {
            Box::pin(self.grow()).await?;
        }
        Ok(())
    }

    /// Removes a cell, if it is there.
    pub async fn remove(&mut self, name: &[u8]) -> Result<()> {
        let alias = self.alias_of(name).await?;
        let stored = alias.as_ref().map_or(name, Alias::as_bytes);
        if !self.bucket(self.number_of(stored)).await?.remove(stored) {
            return Ok(());
        }
        if let Some(alias) = alias {
            self.long_names.set(alias, None);
        }
        self.cell_count = self.cell_count.saturating_sub(1);
        self.root.is_changed = true;
        if self.bucket_count > 1 && self.cell_count < LOAD_MIN * u64::from(self.bucket_count) {
            Box::pin(self.move_cells(self.bucket_count - 1, self.bucket_count - 1)).await?;
        }
        Ok(())
    }

    /// Visits about `count` cells from a cursor on, and returns the next cursor. 0 is the start and
    /// the end. A cell that stays throughout is visited at least once, also over several commits.
    pub async fn scan(
        &mut self,
        mut cursor: u64,
        count: usize,
        visit: &mut VisitCell<'_>,
    ) -> Result<u64> {
        let mut visited = 0;
        loop {
            // In the order of reversed hashes, a bucket is one range at any size of the table.
            let number = self.number_of_hash(cursor.reverse_bits());
            let mut aliased = Vec::new();
            for (stored, cell) in self.bucket(number).await?.cells() {
                match Alias::parse(stored) {
                    Some(alias) => aliased.push((alias, cell.to_vec())),
                    None => visit(stored, cell),
                }
                visited += 1;
            }
            for (alias, cell) in aliased {
                self.visit_long_name(alias, &mut |name| visit(name, &cell)).await?;
            }
            cursor = (cursor | u64::MAX >> self.hash_bits_of(number)).wrapping_add(1);
            if cursor == 0 || visited >= count {
                return Ok(cursor);
            }
            self.store.pause().await;
        }
    }

    /// Adds the changes to a batch. If that is not committed, the shadow must be dropped.
    pub fn save(&mut self, batch: &mut WriteBatch) {
        self.long_names.save(|alias, name| {
            let entry = side_key(self.database, &self.key, alias.part());
            write(batch, &entry, name.unwrap_or_default(), true);
        });
        for (number, bucket) in self.buckets.iter_mut().filter(|(_, it)| it.is_changed) {
            let name = side_key(self.database, &self.key, &number.to_be_bytes());
            bucket.is_stored = write(batch, &name, &bucket.bytes, bucket.is_stored);
            bucket.is_changed = false;
        }
        if self.root.is_changed {
            let name = side_key(self.database, &self.key, &[]);
            let mut root = SmallVec::new();
            self.encode_root(&mut root);
            self.root.is_stored = write(batch, &name, &root, self.root.is_stored);
            self.root.is_changed = false;
        }
    }

    fn encode_root(&self, out: &mut SmallVec<[u8; 1024]>) {
        if self.head.is_empty() && self.cell_count == 0 {
            return;
        }
        out.push(self.format);
        leb128::encode(self.head.len() as u64, |byte| out.push(byte));
        out.extend_from_slice(&self.head);
        leb128::encode(self.cell_count, |byte| out.push(byte));
        leb128::encode(self.bucket_count.into(), |byte| out.push(byte));
        leb128::encode(self.seed, |byte| out.push(byte));
        out.extend_from_slice(&self.root.bytes);
    }

    fn decode_root(&mut self, stored: &[u8]) -> Result<()> {
        let [format @ (WITHOUT_ALIASES | WITH_ALIASES), rest @ ..] = stored else {
            let why = "a newer version has written the shadow of a shared key";
            return Err(Error::new(ErrorKind::VersionTooNew, "regions", why).into());
        };
        self.format = *format;
        self.take_root(rest).ok_or_else(|| damaged(&self.key))
    }

    fn take_root(&mut self, mut rest: &[u8]) -> Option<()> {
        self.head.extend_from_slice(leb128::take_bytes(&mut rest)?);
        self.cell_count = leb128::take(&mut rest)?;
        self.bucket_count = leb128::take(&mut rest)?.try_into().ok()?;
        self.seed = leb128::take(&mut rest)?;
        self.root = Bucket::decode(rest)?;
        (1..1 << 31).contains(&self.bucket_count).then_some(())
    }

    /// `None` if a bucket has the name itself, or would get it.
    #[inline]
    async fn alias_of(&mut self, name: &[u8]) -> Result<Option<Alias>> {
        if name.len() <= INLINE_BYTES_MAX || self.format == WITHOUT_ALIASES {
            return Ok(None);
        }
        let is_inline = Box::pin(self.bucket(self.number_of(name))).await?.get(name).is_some();
        Ok((!is_inline).then(|| Alias::of(name, self.seed)))
    }

    async fn visit_long_name(
        &self,
        alias: Alias,
        visit: &mut (dyn FnMut(&[u8]) + Send),
    ) -> Result<()> {
        if let Some(name) = self.long_names.added(alias) {
            visit(name);
            return Ok(());
        }
        let mut is_found = false;
        let mut take = |entry: Entry<'_>| {
            is_found = true;
            visit(entry.value);
        };
        let name = side_key(self.database, &self.key, alias.part());
        self.store.engine().get_with(SHADOWS, &name, &ReadOptions::APPLIED, &mut take).await?;
        if is_found { Ok(()) } else { Err(damaged(&self.key)) }
    }

    /// The seed outlives the buckets, because cursors and aliases depend on it.
    fn choose_seed(&mut self) {
        if self.seed == 0 {
            self.seed = self.store.env().random.next_u64();
        }
    }

    fn number_of(&self, name: &[u8]) -> u32 {
        match self.bucket_count {
            1 => 0,
            _ => self.number_of_hash(xxh3_64_with_seed(name, self.seed)),
        }
    }

    fn number_of_hash(&self, hash: u64) -> u32 {
        let span = self.bucket_count.next_power_of_two();
        let number = hash as u32 & (span - 1);
        if number < self.bucket_count { number } else { number - span / 2 }
    }

    /// How many bits the hashes in a bucket have in common.
    fn hash_bits_of(&self, number: u32) -> u32 {
        let span = self.bucket_count.next_power_of_two();
        let is_unsplit = number | (span / 2) >= self.bucket_count;
        span.ilog2() - u32::from(is_unsplit)
    }

    async fn bucket(&mut self, number: u32) -> Result<&mut Bucket> {
        if self.bucket_count == 1 {
            return Ok(&mut self.root);
        }
        let place = match self.buckets.entry(number) {
            btree_map::Entry::Occupied(loaded) => return Ok(loaded.into_mut()),
            btree_map::Entry::Vacant(place) => place,
        };
        let mut bucket = Some(Bucket::default());
        let mut decode = |entry: Entry<'_>| bucket = Bucket::decode(entry.value);
        let name = side_key(self.database, &self.key, &number.to_be_bytes());
        self.store.engine().get_with(SHADOWS, &name, &ReadOptions::APPLIED, &mut decode).await?;
        Ok(place.insert(bucket.ok_or_else(|| damaged(&self.key))?))
    }

    async fn grow(&mut self) -> Result<()> {
        self.choose_seed();
        let added = self.bucket_count;
        self.buckets.entry(added).or_default();
        self.move_cells(added - (1 << added.ilog2()), added + 1).await
    }

    /// Changes the number of buckets by one. That moves the cells of `source`, or all cells if they
    /// return to the root.
    async fn move_cells(&mut self, source: u32, bucket_count: u32) -> Result<()> {
        let mut moved = self.bucket(source).await?.take();
        if bucket_count == 1 {
            moved.bytes.extend(self.bucket(0).await?.take().bytes);
        }
        self.bucket_count = bucket_count;
        for (name, cell) in moved.cells() {
            self.bucket(self.number_of(name)).await?.push(name, cell);
        }
        Ok(())
    }
}

/// Returns whether the entry is stored afterwards.
fn write(batch: &mut WriteBatch, name: &[u8], value: &[u8], is_stored: bool) -> bool {
    if !value.is_empty() {
        batch.put(SHADOWS, name, value, None);
    } else if is_stored {
        batch.delete(SHADOWS, name);
    }
    !value.is_empty()
}
