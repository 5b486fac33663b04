//! The same API without futures: each call blocks its thread. Do not use it on the threads of an
//! executor.
//!
//! ```
//! let kv = ferrokit::blocking::open("memory:")?;
//! kv.set("greeting", "hello")?;
//! for entry in kv.scan(..)? {
//!     let (key, value) = entry?;
//!     println!("{key:?} {value:?}");
//! }
//! kv.close()?;
//! # Ok::<(), ferrokit::Error>(())
//! ```

mod collections;
mod feed;
#[cfg(feature = "graph")]
mod graph;
#[cfg(feature = "json")]
mod json;
mod optimistic;
#[cfg(feature = "probabilistic")]
mod probabilistic;
#[cfg(feature = "search")]
mod search;
mod table;
#[cfg(feature = "timeseries")]
mod timeseries;
#[cfg(feature = "vector-sets")]
mod vector_sets;

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::{CheckpointInfo, Durability, KeyspaceLen, block_on};
use ferrokit_redis::Type;

pub use self::collections::{Consumer, Group, Hash, List, Set, SortedSet, Stream};
pub use self::feed::Feed;
#[cfg(feature = "graph")]
pub use self::graph::Graph;
#[cfg(feature = "json")]
pub use self::json::Document;
pub use self::optimistic::OptimisticTransaction;
#[cfg(feature = "probabilistic")]
pub use self::probabilistic::{BloomFilter, CountMinSketch, CuckooFilter, TDigest, TopK};
#[cfg(feature = "search")]
pub use self::search::Index;
pub use self::table::Table;
#[cfg(feature = "timeseries")]
pub use self::timeseries::TimeSeries;
#[cfg(feature = "vector-sets")]
pub use self::vector_sets::VectorSet;
use crate::error::Result;
use crate::{Batch, Builder, IntoKeyRange};

/// Opens a store over the engine that a URL names; see [`open`](crate::open()).
///
/// # Errors
/// As [`open`](crate::open()).
pub fn open(url: impl Into<String>) -> Result<Ferrokit> {
    Ok(Ferrokit(Builder::new(url).open_blocking()?))
}

/// Opens a store in a directory; see [`open_at`](crate::open_at()).
///
/// # Errors
/// As [`open_at`](crate::open_at()).
pub fn open_at(url: impl Into<String>, directory: impl AsRef<Path>) -> Result<Ferrokit> {
    Ok(Ferrokit(Builder::new(url).directory(directory).open_blocking()?))
}

/// A handle of one database of a store: [`Ferrokit`](crate::Ferrokit), blocking.
#[derive(Debug, Clone)]
pub struct Ferrokit(crate::Ferrokit);

impl From<crate::Ferrokit> for Ferrokit {
    fn from(kv: crate::Ferrokit) -> Self {
        Self(kv)
    }
}

/// Defines blocking methods that call the async ones of the same name.
macro_rules! blocking {
    ($inner:ty: $(
        $name:ident $(<$generic:ident: $bound:path>)? ($($argument:ident: $type:ty),*) -> $answer:ty;
    )*) => {
        $(
            #[doc = concat!("See [`", stringify!($inner), "::", stringify!($name), "`](", stringify!($inner), "::", stringify!($name), ").")]
            ///
            /// # Errors
            /// Those of the linked method.
            pub fn $name $(<$generic: $bound>)? (&self, $($argument: $type),*) -> Result<$answer> {
                block_on(self.0.$name($($argument),*))
            }
        )*
    };
}
use blocking;

/// Defines blocking handles around the async ones of the same name.
macro_rules! handles {
    ($module:ident: $($handle:ident),*) => {$(
        #[doc = concat!(
            "[`crate::", stringify!($module), "::", stringify!($handle), "`], blocking."
        )]
        #[derive(Debug, Clone)]
        pub struct $handle<'a>(crate::$module::$handle<'a>);

        impl<'a> $handle<'a> {
            /// The handle with futures.
            pub fn as_async(&self) -> &crate::$module::$handle<'a> {
                &self.0
            }
        }

        impl<'a> crate::$module::$handle<'a> {
            /// The handle without futures, in the same store or transaction.
            pub fn blocking(self) -> $handle<'a> {
                $handle(self)
            }
        }
    )*};
}
use handles;

impl Ferrokit {
    /// The handle with futures.
    pub fn as_async(&self) -> &crate::Ferrokit {
        &self.0
    }

    /// A handle of database `number`; see [`db`](crate::Ferrokit::db).
    ///
    /// # Errors
    /// Those of the linked method.
    pub fn db(&self, number: u32) -> Result<Self> {
        Ok(Self(self.0.db(number)?))
    }

    /// A handle whose writes are durable at `level`; see
    /// [`with_durability`](crate::Ferrokit::with_durability).
    ///
    /// # Errors
    /// Those of the linked method.
    pub fn with_durability(&self, level: Durability) -> Result<Self> {
        Ok(Self(self.0.with_durability(level)?))
    }

    blocking! { crate::Ferrokit:
        get_del(key: impl AsRef<[u8]> + Send) -> Option<Bytes>;
        del_many(keys: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send) -> usize;
        rename(from: impl AsRef<[u8]> + Send, to: impl AsRef<[u8]> + Send) -> ();
        rename_nx(from: impl AsRef<[u8]> + Send, to: impl AsRef<[u8]> + Send) -> bool;
        copy(from: impl AsRef<[u8]> + Send, to: impl AsRef<[u8]> + Send) -> bool;
        copy_over(from: impl AsRef<[u8]> + Send, to: impl AsRef<[u8]> + Send) -> bool;
        move_to(key: impl AsRef<[u8]> + Send, database: u32) -> bool;
        write(batch: &Batch) -> ();
        dbsize() -> KeyspaceLen;
        delete_all_keys() -> ();
        delete_all_keys_in_all_databases() -> ();
        collect_expired(entries: usize) -> ();
        swap_databases(a: u32, b: u32) -> ();
        checkpoint(directory: impl AsRef<str> + Send) -> CheckpointInfo;
        checkpoint_to(directory: impl AsRef<Path> + Send) -> CheckpointInfo;
        sync_archive(patience: Duration) -> ();
        sync(level: Durability) -> ();
        close() -> ();
    }

    /// **Deletes all keys** of the database. To make writes durable, use [`sync`](Self::sync).
    ///
    /// # Errors
    /// As [`delete_all_keys`](Self::delete_all_keys).
    #[deprecated(note = "this DELETES all keys of the database: \
                call `delete_all_keys` for that, or `sync` to make writes durable")]
    pub fn flush(&self) -> Result<()> {
        self.delete_all_keys()
    }

    /// **Deletes all keys** of all databases. To make writes durable, use [`sync`](Self::sync).
    ///
    /// # Errors
    /// As [`delete_all_keys_in_all_databases`](Self::delete_all_keys_in_all_databases).
    #[deprecated(note = "this DELETES all keys of all databases: \
                call `delete_all_keys_in_all_databases` for that, or `sync` to make \
                writes durable")]
    pub fn flush_all(&self) -> Result<()> {
        self.delete_all_keys_in_all_databases()
    }

    /// Begins a transaction; see [`transaction`](crate::Ferrokit::transaction). Its own operations
    /// are futures, to be waited for with [`block_on`]. Its collections have blocking forms:
    /// `transaction.list("jobs").blocking()`.
    pub fn transaction(
        &self,
        keys: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
    ) -> crate::Transaction<'_> {
        block_on(self.0.transaction(keys))
    }

    /// Iterates over the strings of a range of keys, and skips collections and tables; see
    /// [`scan`](crate::Ferrokit::scan).
    ///
    /// # Errors
    /// As [`scan`](crate::Ferrokit::scan).
    pub fn scan(&self, range: impl IntoKeyRange) -> Result<Iter<crate::Scan>> {
        Ok(Iter(self.0.scan(range)?))
    }

    /// Iterates over the strings whose keys begin with `prefix`; see
    /// [`scan_prefix`](crate::Ferrokit::scan_prefix).
    ///
    /// # Errors
    /// As [`scan_prefix`](crate::Ferrokit::scan_prefix).
    pub fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<Iter<crate::Scan>> {
        Ok(Iter(self.0.scan_prefix(prefix)?))
    }

    /// Iterates over the keys of all types, unordered; see [`keys`](crate::Ferrokit::keys).
    pub fn keys(&self) -> Iter<crate::Keys> {
        Iter(self.0.keys())
    }

    /// A consistent view of the store at this moment; see [`snapshot`](crate::Ferrokit::snapshot).
    ///
    /// # Errors
    /// Those of the linked method.
    pub fn snapshot(&self) -> Result<Snapshot> {
        Ok(Snapshot(block_on(self.0.snapshot())?))
    }

    /// Watches a key; see [`watch`](crate::Ferrokit::watch).
    ///
    /// # Errors
    /// Those of the linked method.
    pub fn watch(&self, key: impl AsRef<[u8]> + Send) -> Result<Iter<crate::Watch>> {
        Ok(Iter(block_on(self.0.watch(key))?))
    }
}

/// A consistent view of the store at one moment: [`Snapshot`](crate::Snapshot), blocking.
#[derive(Debug, Clone)]
pub struct Snapshot(crate::Snapshot);

impl Snapshot {
    blocking! { crate::Snapshot:
        get(key: impl AsRef<[u8]> + Send) -> Option<Bytes>;
        mget(keys: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send) -> Vec<Option<Bytes>>;
        exists(key: impl AsRef<[u8]> + Send) -> bool;
    }

    /// The strings of a range of keys; see [`scan`](crate::Snapshot::scan).
    ///
    /// # Errors
    /// Those of the linked method.
    pub fn scan(&self, range: impl IntoKeyRange) -> Result<Iter<crate::Scan>> {
        Ok(Iter(self.0.scan(range)?))
    }
}

/// Iterates over a stream of this crate, and blocks for each item.
#[derive(Debug)]
pub struct Iter<S>(S);

impl<S> Iter<S> {
    /// Changes the stream before its first item, for example `kv.scan(..)?.with(|scan|
    /// scan.reversed())`.
    #[must_use]
    pub fn with(self, tell: impl FnOnce(S) -> S) -> Self {
        Self(tell(self.0))
    }
}

impl Iter<crate::Watch> {
    /// Waits for the next change of a key of any type; see [`changed`](crate::Watch::changed).
    pub fn changed(&mut self) -> Option<Result<Option<Type>>> {
        block_on(self.0.changed())
    }
}

impl<S: futures_core::Stream + Unpin> Iterator for Iter<S> {
    type Item = S::Item;

    fn next(&mut self) -> Option<S::Item> {
        block_on(std::future::poll_fn(|cx| std::pin::Pin::new(&mut self.0).poll_next(cx)))
    }
}
