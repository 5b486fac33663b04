//! [`Site`]: where modules keep files.

use std::path::{Path, PathBuf};

use ferrokit_engine::{Durability, EngineUrl, KvEngine, PartitionId};
use ferrokit_redis::Store;

/// A frontend [attaches](Store::attach) this to a store whose engine has a directory.
pub struct Site(PathBuf);

impl Site {
    /// The site of an engine that was opened by this URL, if it writes to a directory of this
    /// machine.
    pub fn of(engine: &dyn KvEngine, url: &EngineUrl) -> Option<Self> {
        let has_files = engine.capabilities().strongest_durability > Durability::Memory;
        let directory = std::path::absolute(Path::new(url.path())).ok()?;
        (has_files && directory.is_dir()).then(|| Self(directory.join("modules")))
    }

    /// The directory in which each partition of a store's engine has a site, named by its number.
    pub fn of_partitions(store: &Store) -> Option<PathBuf> {
        Self::directory(store, "partitions")
    }

    /// The site of a store on one such partition.
    pub fn of_partition(store: &Store, partition: PartitionId) -> Option<Self> {
        Some(Self(Self::of_partitions(store)?.join(partition.number().to_string())))
    }

    /// The directory for the files of a module. It may not exist yet.
    ///
    /// No checkpoint, archive or replica gets these files. So they may hold only what can be made
    /// again from the store.
    pub fn directory(store: &Store, module: &str) -> Option<PathBuf> {
        store.attached::<Self>().map(|site| site.0.join(module))
    }
}
