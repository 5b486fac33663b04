//! [`PendingValue`]: a value that a transaction is going to write.

use std::ops::Deref;
use std::sync::Arc;

use ferrokit_engine::{UnixMillis, WriteBatch};

use crate::concurrency::key_name::KeyName;
use crate::drafts::UNCOPIED_BYTES_MIN;

/// A value in its stored form.
#[derive(Debug)]
pub(crate) enum PendingValue {
    Short(Vec<u8>),
    /// The batch of the commit shares it, and so may the engine's log.
    Long(Arc<Vec<u8>>),
}

impl PendingValue {
    pub(crate) fn to_mut(&mut self) -> &mut Vec<u8> {
        match self {
            Self::Short(bytes) => bytes,
            Self::Long(bytes) => Arc::make_mut(bytes),
        }
    }

    #[inline]
    pub(super) fn put_into(
        &self,
        batch: &mut WriteBatch,
        name: &KeyName,
        expire_at: Option<UnixMillis>,
    ) {
        let KeyName { keyspace, key, .. } = name;
        match self {
            Self::Short(bytes) => batch.put(*keyspace, key, bytes, expire_at),
            Self::Long(bytes) => batch.put_shared(*keyspace, key, Arc::clone(bytes), expire_at),
        };
    }
}

impl Default for PendingValue {
    fn default() -> Self {
        Self::Short(Vec::new())
    }
}

impl From<Vec<u8>> for PendingValue {
    #[inline]
    fn from(bytes: Vec<u8>) -> Self {
        match bytes.len() {
            ..UNCOPIED_BYTES_MIN => Self::Short(bytes),
            _ => Self::Long(Arc::new(bytes)),
        }
    }
}

impl Deref for PendingValue {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Short(bytes) => bytes,
            Self::Long(bytes) => bytes,
        }
    }
}
