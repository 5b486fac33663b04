//! Stores for the tests of stored records.

use ferrokit_engine::{Durability, KeyspaceId, WriteOptions};
use ferrokit_redis::Store;
use ferrokit_storage::{Host, IoBackend};

/// The number is part of the format, so it is not taken from the code.
pub(super) const METADATA: KeyspaceId = KeyspaceId(19);

/// A store with one record among its metadata.
pub(super) fn store_with(key: &[u8], record: &[u8]) -> Store {
    let host = Host::system(IoBackend::Threads).unwrap();
    let engine = ferrokit_engines::open(&host, "memory:").unwrap();
    let options = WriteOptions::with_durability(Durability::Memory);
    engine.put(METADATA, key, record, None, &options).wait().unwrap();
    Store::new(engine, &host.env)
}
