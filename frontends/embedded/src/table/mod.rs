//! [`Table`]: a named map with typed keys and values, in the order of its keys, on every engine.
//!
//! ```
//! use ferrokit::TableDefinition;
//!
//! const SCORES: TableDefinition<(String, u32), i64> = TableDefinition::new("scores");
//!
//! # ferrokit::block_on(async {
//! let kv = ferrokit::open("memory:").await?;
//! let scores = kv.open_table(SCORES).await?;
//! scores.insert(("ada", 1), -5).await?;
//!
//! kv.transact(|txn| async move {
//!     let scores = txn.table(SCORES);
//!     let first = scores.get(("ada", 1)).await?.unwrap_or(0);
//!     scores.insert(("ada", 2), first + 30).await
//! })
//! .await?;
//!
//! let latest = scores.prefix(("ada",)).rev().limit(1).to_vec().await?;
//! assert_eq!(latest, [(("ada".to_owned(), 2), 25)]);
//! # kv.close().await
//! # }).unwrap();
//! ```
//!
//! A [`TableDefinition`] names a table, the type of its [keys](Key), the type of its values and
//! their [`Codec`]. An absent table reads as an empty one, and the first insert creates it. It then
//! exists until it is [dropped](crate::Ferrokit::drop_table), even without rows.
//!
//! The name of a table is a key of the database, like that of a [collection](crate::collections).
//! So [`rename`](crate::Ferrokit::rename), [`copy`](crate::Ferrokit::copy) and
//! [`delete_all_keys`](crate::Ferrokit::delete_all_keys) apply to tables too.
//!
//! # Transactions
//! An [optimistic transaction](crate::optimistic) conflicts only if a row, a range or a length that
//! it has read is different at its commit. Its changes reach the table's key at that commit. So its
//! own operations on keys, such as `exists`, do not see them, and it is refused if it both uses a
//! table and writes that key, as with `del` or `expire`. If it has created the table, these three
//! are refused at once.
//!
//! A locking [`Transaction`](crate::Transaction) must have the table's name among its keys.
//!
//! # Errors
//! Beside the engine's errors, every operation can fail with these [kinds](crate::ErrorKind):
//! - `TableTypeMismatch`: the table was created with other types, or with another codec.
//! - `WrongType`: the name is the key of a string or a collection.
//! - `Codec`: a key or a value cannot be encoded or decoded. Nothing is written then.
//! - `NotInTransaction`: a locking transaction has not locked the name.

mod arguments;
mod catalog;
mod codec;
mod definition;
mod handle;
mod iteration;
mod key;
mod raw;
#[cfg(feature = "serde")]
mod serde_name;

pub use self::arguments::{AsKey, AsValue, KeyBounds, Prefix};
pub use self::catalog::TableInfo;
#[cfg(feature = "serde")]
pub use self::codec::Json;
#[cfg(feature = "postcard")]
pub use self::codec::Postcard;
pub use self::codec::{Codec, Plain};
pub use self::definition::TableDefinition;
pub use self::handle::Table;
pub use self::iteration::Rows;
pub use self::key::Key;

/// Why a [`Key`] or a [`Codec`] has failed. `?` and `into` make one of any error or text.
pub type CodecError = Box<dyn std::error::Error + Send + Sync>;
