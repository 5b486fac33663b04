//! [`Keyspaces`]: which physical keyspace holds the entries of which keyspace.
//!
//! A physical keyspace is an inner keyspace for newest versions. A clear gives a keyspace an empty
//! one, and a swap exchanges two; neither touches entries. A view keeps the [`KeyspaceMap`] of its
//! opening, and with it the physical keyspaces. One that no map refers to any more is emptied and
//! used again.

use std::sync::{Arc, Mutex, PoisonError, RwLock};

use ferrokit_engine::{
    Error, KeyspaceId, KvEngine, Op, ReadOptions, Result, SweepCursor, WriteBatch,
};

use crate::oracle::LastCommit;
use crate::record::{
    META, MetaKey, RESERVED_KEYSPACES, Timestamp, corrupt, decode_meta, encode_meta,
};

/// The most keyspaces that a store has. It keeps the map small enough to copy.
const MAX_KEYSPACES: u32 = 1024;

/// The numbers of keyspaces and physical keyspaces. They are fixed by the first write to the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Geometry {
    pub(crate) keyspaces: u32,
    pub(crate) physical_keyspaces: u32,
}

impl Geometry {
    /// One of four physical keyspaces is a spare, for clears.
    pub(crate) fn of(inner_keyspaces: u32) -> Result<Self> {
        let physical_keyspaces =
            inner_keyspaces.saturating_sub(RESERVED_KEYSPACES).min(MAX_KEYSPACES / 3 * 4);
        if physical_keyspaces < 2 {
            return Err(Error::invalid("mvcc", "the inner engine has fewer than 4 keyspaces"));
        }
        Ok(Self { keyspaces: (physical_keyspaces / 4 * 3).max(1), physical_keyspaces })
    }

    fn encode(self) -> u64 {
        u64::from(self.keyspaces) | u64::from(self.physical_keyspaces) << 32
    }

    fn decode(number: u64) -> Self {
        Self { keyspaces: number as u32, physical_keyspaces: (number >> 32) as u32 }
    }
}

type Retired = Arc<Mutex<Vec<u32>>>;

/// An inner keyspace that holds the newest versions of a keyspace's keys. Dropping the last
/// reference retires it.
pub(crate) struct PhysicalKeyspace {
    pub(crate) id: u32,
    pub(crate) clock: Arc<LastCommit>,
    retired: Retired,
}

impl PhysicalKeyspace {
    fn new(id: u32, retired: &Retired) -> Arc<Self> {
        Arc::new(Self { id, clock: Arc::default(), retired: Arc::clone(retired) })
    }

    /// The inner keyspace that it lies in.
    pub(crate) fn inner_keyspace(&self) -> KeyspaceId {
        inner_keyspace(self.id)
    }
}

/// The inner keyspace of the physical keyspace with this number.
pub(crate) fn inner_keyspace(physical: u32) -> KeyspaceId {
    KeyspaceId(RESERVED_KEYSPACES + physical)
}

impl Drop for PhysicalKeyspace {
    fn drop(&mut self) {
        self.retired.lock().unwrap_or_else(PoisonError::into_inner).push(self.id);
    }
}

/// The physical keyspace of each keyspace. A map is never changed, only replaced by another.
#[derive(Clone)]
pub(crate) struct KeyspaceMap {
    physical: Box<[Arc<PhysicalKeyspace>]>,
}

impl KeyspaceMap {
    /// The keyspace whose newest versions lie in an inner keyspace, if there is one.
    pub(crate) fn logical(&self, inner: KeyspaceId) -> Option<KeyspaceId> {
        let index = self.physical.iter().position(|it| it.inner_keyspace() == inner)?;
        Some(KeyspaceId(index as u32))
    }

    /// The physical keyspace of `keyspace`, which the caller has checked against the limit.
    pub(crate) fn physical(&self, keyspace: KeyspaceId) -> &Arc<PhysicalKeyspace> {
        &self.physical[keyspace.0 as usize]
    }
}

/// The current map, and the physical keyspaces that no map refers to.
pub(crate) struct Keyspaces {
    pub(crate) geometry: Geometry,
    current: RwLock<Arc<KeyspaceMap>>,
    /// Physical keyspaces to be emptied.
    retired: Retired,
    /// Empty physical keyspaces. Those that were used before keep their `Retired` entry until they
    /// are used again, so that a half-emptied one is never used after a crash.
    free: Mutex<Vec<u32>>,
}

/// The content of the meta keyspace.
pub(crate) struct Recovered {
    pub(crate) keyspaces: Keyspaces,
    pub(crate) last: Timestamp,
}

/// Whether [`Mvcc`](crate::Mvcc) has written to an engine, which must then be opened with the
/// wrapper.
///
/// # Errors
/// The engine's.
pub fn holds_versions(engine: &dyn KvEngine) -> Op<'_, bool> {
    Op::pending(async move {
        // The first write of a store stores both, before anything else.
        let keys = [MetaKey::Geometry.encode(), MetaKey::ReservedTimestamps.encode()];
        let mut is_found = false;
        for key in &keys {
            let mut visit = |entry: ferrokit_engine::Entry<'_>| {
                is_found |= decode_meta(entry.value).is_ok();
            };
            engine.get_with(META, key, &ReadOptions::default(), &mut visit).await?;
        }
        Ok(is_found)
    })
}

/// Refuses an engine that holds data written without the wrapper.
fn refuse_other_data(inner: &dyn KvEngine, keyspaces: u32) -> Result<()> {
    for id in (0..keyspaces).map(KeyspaceId) {
        // The length may be an estimate that counts deleted entries.
        let may_hold = inner.keyspace_len(id).wait()?.entries > 0;
        if may_hold && holds_entries(inner, id)? {
            let message = "the store holds data that were written without mvcc; open it without";
            return Err(Error::invalid("mvcc.open", message));
        }
    }
    Ok(())
}

fn holds_entries(inner: &dyn KvEngine, keyspace: KeyspaceId) -> Result<bool> {
    let mut cursor = Some(SweepCursor::start());
    while let Some(at) = cursor {
        let swept =
            inner.sweep(keyspace, &at, 1, &ReadOptions::default(), &mut |_, _| {}).wait()?;
        if swept.visited > 0 {
            return Ok(true);
        }
        cursor = swept.next;
    }
    Ok(false)
}

/// Reads the meta keyspace.
pub(crate) fn recover(inner: &dyn KvEngine) -> Result<Recovered> {
    let inner_keyspaces = inner.capabilities().max_keyspaces;
    let wanted = Geometry::of(inner_keyspaces)?;
    if !holds_versions(inner).wait()? {
        refuse_other_data(inner, wanted.physical_keyspaces + RESERVED_KEYSPACES)?;
    }
    let mut geometry = None;
    let mut last = Timestamp::NONE;
    let (mut mappings, mut retired) = (Vec::new(), Vec::new());
    for (key, number) in read_meta(inner)? {
        match key {
            MetaKey::Geometry => geometry = Some(Geometry::decode(number)),
            MetaKey::ReservedTimestamps => last = Timestamp(number),
            // An entry of an earlier format, without a use today.
            MetaKey::Clock => {}
            MetaKey::Mapping(id) => mappings.push((id, number)),
            MetaKey::Retired(physical) => retired.push(physical),
        }
    }
    let is_new = geometry.is_none();
    let geometry = geometry.unwrap_or(wanted);
    if geometry.physical_keyspaces > inner_keyspaces.saturating_sub(RESERVED_KEYSPACES) {
        let message = format!(
            "the store uses {} keyspaces of the inner engine, which now has {inner_keyspaces}",
            u64::from(geometry.physical_keyspaces) + u64::from(RESERVED_KEYSPACES),
        );
        return Err(Error::invalid("mvcc.open", message));
    }
    if is_new && !(mappings.is_empty() && retired.is_empty()) {
        return Err(corrupt("the meta keyspace has a keyspace map but no geometry"));
    }
    let keyspaces = Keyspaces::new(geometry, &mappings, retired)?;
    Ok(Recovered { keyspaces, last })
}

/// Reads the entries of the meta keyspace. Other keys there are ignored: earlier versions allowed
/// the engine to be opened, and written to, without the wrapper.
fn read_meta(inner: &dyn KvEngine) -> Result<Vec<(MetaKey, u64)>> {
    let mut entries = Vec::new();
    let mut cursor = Some(SweepCursor::start());
    while let Some(at) = cursor {
        let mut failed = None;
        let mut visit = |key: &[u8], entry: ferrokit_engine::Entry<'_>| {
            let Some(key) = MetaKey::decode(key) else { return };
            match decode_meta(entry.value).map(|number| (key, number)) {
                Ok(decoded) => entries.push(decoded),
                Err(error) => failed = Some(error),
            }
        };
        let options = ReadOptions::default();
        cursor = inner.sweep(META, &at, 1024, &options, &mut visit).wait()?.next;
        if let Some(error) = failed {
            return Err(error);
        }
    }
    // A sweep may visit an entry twice.
    entries.sort_unstable_by_key(|(key, _)| key.encode());
    entries.dedup();
    Ok(entries)
}

impl Keyspaces {
    fn new(geometry: Geometry, mappings: &[(u32, u64)], retired: Vec<u32>) -> Result<Self> {
        let Geometry { keyspaces, physical_keyspaces } = geometry;
        if keyspaces == 0
            || keyspaces >= physical_keyspaces
            || physical_keyspaces > MAX_KEYSPACES * 2
        {
            return Err(corrupt("the stored numbers of keyspaces make no sense"));
        }
        let mut ids: Vec<u32> = (0..keyspaces).collect();
        for &(keyspace, physical) in mappings {
            let physical =
                u32::try_from(physical).ok().filter(|physical| *physical < physical_keyspaces);
            match (ids.get_mut(keyspace as usize), physical) {
                (Some(id), Some(physical)) => *id = physical,
                _ => {
                    return Err(corrupt(
                        "a keyspace is mapped to a physical keyspace that does not exist",
                    ));
                }
            }
        }
        let mut is_used = vec![false; physical_keyspaces as usize];
        for physical in ids.iter().chain(&retired) {
            match is_used.get_mut(*physical as usize) {
                Some(used) if !*used => *used = true,
                _ => return Err(corrupt("a physical keyspace is used twice")),
            }
        }
        let free =
            (0..physical_keyspaces).filter(|physical| !is_used[*physical as usize]).collect();
        let retired = Arc::new(Mutex::new(retired));
        let physical = ids.into_iter().map(|id| PhysicalKeyspace::new(id, &retired)).collect();
        let current = RwLock::new(Arc::new(KeyspaceMap { physical }));
        Ok(Self { geometry, current, retired, free: Mutex::new(free) })
    }

    /// The current map. It does not change while the caller holds the operation lock.
    pub(crate) fn current(&self) -> Arc<KeyspaceMap> {
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn put_geometry(&self, batch: &mut WriteBatch) {
        let number = encode_meta(self.geometry.encode());
        batch.put(META, &MetaKey::Geometry.encode(), &number, None);
    }

    /// Returns the map in which `keyspace` has the empty physical keyspace `fresh`, and the batch
    /// that stores it.
    pub(crate) fn cleared(&self, keyspace: KeyspaceId, fresh: u32) -> (KeyspaceMap, WriteBatch) {
        let mut next = KeyspaceMap::clone(&self.current());
        let old = next.physical(keyspace).id;
        next.physical[keyspace.0 as usize] = PhysicalKeyspace::new(fresh, &self.retired);
        let mut batch = WriteBatch::new();
        put_mapping(&mut batch, keyspace, fresh);
        batch.delete(META, &MetaKey::Retired(fresh).encode());
        batch.put(META, &MetaKey::Retired(old).encode(), &encode_meta(0), None);
        (next, batch)
    }

    /// Returns the map in which two keyspaces are exchanged, and the batch that stores it.
    pub(crate) fn swapped(&self, a: KeyspaceId, b: KeyspaceId) -> (KeyspaceMap, WriteBatch) {
        let mut next = KeyspaceMap::clone(&self.current());
        next.physical.swap(a.0 as usize, b.0 as usize);
        let mut batch = WriteBatch::new();
        put_mapping(&mut batch, a, next.physical(a).id);
        put_mapping(&mut batch, b, next.physical(b).id);
        (next, batch)
    }

    /// Makes `next` the current map.
    pub(crate) fn replace(&self, next: KeyspaceMap) {
        let old = {
            let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
            std::mem::replace(&mut *current, Arc::new(next))
        };
        drop(old);
    }

    /// Takes a physical keyspace that the caller empties and then returns with
    /// [`free`](Self::free).
    pub(crate) fn take_retired(&self) -> Option<u32> {
        self.retired.lock().unwrap_or_else(PoisonError::into_inner).pop()
    }

    pub(crate) fn retire_again(&self, physical: u32) {
        self.retired.lock().unwrap_or_else(PoisonError::into_inner).push(physical);
    }

    /// The number of physical keyspaces that a clear has replaced and that are not emptied yet.
    pub(crate) fn unemptied(&self) -> usize {
        let spare = (self.geometry.physical_keyspaces - self.geometry.keyspaces) as usize;
        spare.saturating_sub(self.free.lock().unwrap_or_else(PoisonError::into_inner).len())
    }

    pub(crate) fn has_retired(&self) -> bool {
        !self.retired.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    pub(crate) fn free(&self, physical: u32) {
        self.free.lock().unwrap_or_else(PoisonError::into_inner).push(physical);
    }

    pub(crate) fn take_free(&self) -> Option<u32> {
        self.free.lock().unwrap_or_else(PoisonError::into_inner).pop()
    }
}

fn put_mapping(batch: &mut WriteBatch, keyspace: KeyspaceId, physical: u32) {
    let number = encode_meta(u64::from(physical));
    batch.put(META, &MetaKey::Mapping(keyspace.0).encode(), &number, None);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_geometry_fits_its_inner_engine() {
        for inner in [4, 5, 6, 16, 64, 1024, 65_536, u32::MAX] {
            let geometry = Geometry::of(inner).unwrap();
            assert!(geometry.keyspaces >= 1 && geometry.keyspaces < geometry.physical_keyspaces);
            assert!(geometry.physical_keyspaces + RESERVED_KEYSPACES <= inner);
            assert_eq!(Geometry::decode(geometry.encode()), geometry);
            Keyspaces::new(geometry, &[], Vec::new()).unwrap();
        }
        assert!(Geometry::of(3).is_err());
    }

    #[test]
    fn a_damaged_keyspace_map_is_refused() {
        let geometry = Geometry { keyspaces: 3, physical_keyspaces: 5 };
        let refused = |mappings: &[(u32, u64)], retired: &[u32]| {
            Keyspaces::new(geometry, mappings, retired.to_vec()).is_err()
        };
        assert!(refused(&[(0, 1)], &[]), "a physical keyspace of two keyspaces");
        assert!(refused(&[(3, 4)], &[]), "a keyspace that is not there");
        assert!(refused(&[(0, 5)], &[]), "a physical keyspace that does not exist");
        assert!(refused(&[(0, 1 << 32)], &[]));
        assert!(refused(&[], &[2]), "a retired physical keyspace in use");
        assert!(!refused(&[(0, 1), (1, 0)], &[3]));
        assert!(
            Keyspaces::new(Geometry { keyspaces: 5, physical_keyspaces: 5 }, &[], Vec::new())
                .is_err()
        );
    }

    #[test]
    fn a_physical_keyspace_is_retired_with_its_last_view() {
        let geometry = Geometry { keyspaces: 1, physical_keyspaces: 2 };
        let keyspaces = Keyspaces::new(geometry, &[], Vec::new()).unwrap();
        let view = keyspaces.current();
        let fresh = keyspaces.take_free().unwrap();
        let (next, _) = keyspaces.cleared(KeyspaceId(0), fresh);
        keyspaces.replace(next);
        assert_eq!(keyspaces.take_retired(), None);
        drop(view);
        assert_eq!(keyspaces.take_retired(), Some(0));
    }
}
