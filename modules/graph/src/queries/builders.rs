//! [`Builders`]: the keys on which a statement is building indexes.
//!
//! This is not stored. So the unfinished indexes of any other key are known to be abandoned, whether
//! a crash, a failover, a dropped future or a copy has left them.

use std::sync::Mutex;

use ferrokit_module::store::KeyspaceId;
use ferrokit_primitives::lock;
use foldhash::HashSet;

type Place = (KeyspaceId, Box<[u8]>);

#[derive(Default)]
pub(super) struct Builders(Mutex<HashSet<Place>>);

/// The right to build indexes on a key. Dropping it abandons those that are unfinished.
pub(super) struct Permit<'b> {
    builders: &'b Builders,
    place: Place,
}

impl Builders {
    /// `None` while another statement has it.
    pub(super) fn permit(&self, database: KeyspaceId, key: &[u8]) -> Option<Permit<'_>> {
        let place: Place = (database, key.into());
        let is_first = lock(&self.0).insert(place.clone());
        is_first.then(|| Permit { builders: self, place })
    }

    pub(super) fn has(&self, database: KeyspaceId, key: &[u8]) -> bool {
        lock(&self.0).contains(&(database, key.into()))
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        lock(&self.builders.0).remove(&self.place);
    }
}
