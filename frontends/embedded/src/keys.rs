//! Operations on keys of any type: del, exists, expire, rename and others.

use std::time::Duration;

use ferrokit_engine::UnixMillis;
use ferrokit_redis::Type;
use ferrokit_redis::keys::ExpireConditions;

use crate::call::{in_every_scope, run};
use crate::error::Result;
use crate::handle::Ferrokit;
use crate::operations;
use crate::options::Ttl;

in_every_scope! {
    /// Removes a key, and returns whether it existed.
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn del(&self, key: impl AsRef<[u8]> + Send) -> Result<bool> {
        let deleted = run!(self, &[key.as_ref()], db => db.delete(&[key.as_ref()]))?;
        Ok(deleted > 0)
    }

    /// Whether a key exists.
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn exists(&self, key: impl AsRef<[u8]> + Send) -> Result<bool> {
        let found = run!(self, &[key.as_ref()], db => db.exist(&[key.as_ref()], false))?;
        Ok(found > 0)
    }

    /// The type of a key's value. `None` if the key is absent, or has none of Redis' own types.
    /// [`type_name`](Self::type_name) knows those too.
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn key_type(&self, key: impl AsRef<[u8]> + Send) -> Result<Option<Type>> {
        run!(self, &[key.as_ref()], db => operations::key_type(&mut db, key.as_ref()))
    }

    /// The name of a key's type, as Redis' `TYPE` gives it: `string`, `hash`, `ReJSON-RL`, or
    /// `ferro-tbl` for a table. `None` if the key is absent.
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn type_name(&self, key: impl AsRef<[u8]> + Send) -> Result<Option<String>> {
        let found = run!(self, &[key.as_ref()], db => db.type_of(key.as_ref()))?;
        Ok(found.map(|key_type| key_type.name().to_owned()))
    }

    /// Makes a key expire after `ttl`, and returns whether it exists.
    ///
    /// ```
    /// # ferrokit::block_on(async {
    /// use ferrokit::Ttl;
    /// use std::time::Duration;
    ///
    /// let kv = ferrokit::open("memory:").await?;
    /// kv.set("session", "ada").await?;
    /// assert_eq!(kv.ttl("session").await?, Ttl::Forever);
    /// assert!(kv.expire("session", Duration::from_secs(60)).await?);
    /// assert!(matches!(kv.ttl("session").await?, Ttl::Left(left) if left.as_secs() >= 59));
    /// assert!(kv.persist("session").await?);
    /// # kv.close().await
    /// # }).unwrap();
    /// ```
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn expire(&self, key: impl AsRef<[u8]> + Send, ttl: Duration) -> Result<bool> {
        run!(self, &[key.as_ref()], db => operations::expire(&mut db, key.as_ref(), ttl))
    }

    /// Makes a key expire at a time, or removes it if that time has passed. Returns whether the key
    /// existed.
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn expire_at(&self, key: impl AsRef<[u8]> + Send, at: UnixMillis) -> Result<bool> {
        run!(self, &[key.as_ref()], db => db.expire(key.as_ref(), at, ExpireConditions::default()))
    }

    /// The remaining time to live of a key.
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn ttl(&self, key: impl AsRef<[u8]> + Send) -> Result<Ttl> {
        run!(self, &[key.as_ref()], db => operations::ttl(&mut db, key.as_ref()))
    }

    /// Removes the expiry of a key, and returns whether it had one.
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn persist(&self, key: impl AsRef<[u8]> + Send) -> Result<bool> {
        run!(self, &[key.as_ref()], db => db.persist(key.as_ref()))
    }
}

impl Ferrokit {
    /// Removes several keys atomically, and returns how many existed.
    ///
    /// # Errors
    /// Those of the engine; `InvalidArgument` beyond its largest batch.
    pub async fn del_many(
        &self,
        keys: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
    ) -> Result<usize> {
        let keys: Vec<_> = keys.into_iter().collect();
        let keys: Vec<&[u8]> = keys.iter().map(AsRef::as_ref).collect();
        run!(self, &keys, db => db.delete(&keys))
    }

    /// Renames a key, together with its expiry. An existing key with the new name is replaced.
    ///
    /// # Errors
    /// `NoSuchKey`; those of the engine.
    pub async fn rename(
        &self,
        from: impl AsRef<[u8]> + Send,
        to: impl AsRef<[u8]> + Send,
    ) -> Result<()> {
        run!(self, &[from.as_ref(), to.as_ref()], db => db.rename(from.as_ref(), to.as_ref(), false)).map(|_| ())
    }

    /// Renames a key if the new name is free, and returns whether it did.
    ///
    /// # Errors
    /// `NoSuchKey`; those of the engine.
    pub async fn rename_nx(
        &self,
        from: impl AsRef<[u8]> + Send,
        to: impl AsRef<[u8]> + Send,
    ) -> Result<bool> {
        run!(self, &[from.as_ref(), to.as_ref()], db => db.rename(from.as_ref(), to.as_ref(), true))
    }

    /// Copies a key with its expiry if the source exists and the destination does not. Returns
    /// whether it did.
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn copy(
        &self,
        from: impl AsRef<[u8]> + Send,
        to: impl AsRef<[u8]> + Send,
    ) -> Result<bool> {
        run!(self, &[from.as_ref(), to.as_ref()], db => db.copy(from.as_ref(), (self.keyspace, to.as_ref()), false))
    }

    /// Copies a key with its expiry, and replaces the destination. Returns whether the source
    /// exists.
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn copy_over(
        &self,
        from: impl AsRef<[u8]> + Send,
        to: impl AsRef<[u8]> + Send,
    ) -> Result<bool> {
        run!(self, &[from.as_ref(), to.as_ref()], db => db.copy(from.as_ref(), (self.keyspace, to.as_ref()), true))
    }

    /// Moves a key to another database, unless that has a key of this name. Returns whether it did.
    ///
    /// # Errors
    /// `NoSuchDatabase`; those of the engine.
    pub async fn move_to(&self, key: impl AsRef<[u8]> + Send, database: u32) -> Result<bool> {
        let keyspace = self.db(database)?.keyspace;
        if keyspace == self.keyspace {
            return Ok(false);
        }
        run!(self, db => db.move_to(key.as_ref(), keyspace))
    }
}
