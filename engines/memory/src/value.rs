//! [`Value`]: the bytes of a record, which snapshots share.

use std::ops::Deref;
use std::sync::Arc;

use ferrokit_engine::Splices;

#[derive(Debug, Clone)]
pub(crate) enum Value {
    /// A value as a put stored it. It takes a single allocation.
    Fixed(Arc<[u8]>),
    /// A value that was edited. It has room to grow.
    Edited(Arc<Vec<u8>>),
}

impl Value {
    /// Edits the value. The first edit copies it, and so does the first one after a snapshot.
    pub(crate) fn edit(&mut self, splices: Splices<'_>) {
        if splices.as_bytes().is_empty() {
            return;
        }
        if let Self::Fixed(bytes) = self {
            *self = Self::Edited(Arc::new(bytes.to_vec()));
        }
        if let Self::Edited(bytes) = self {
            let bytes = Arc::make_mut(bytes);
            splices.apply(bytes);
            bytes.shrink_to(2 * bytes.len());
        }
    }
}

impl From<&[u8]> for Value {
    fn from(bytes: &[u8]) -> Self {
        Self::Fixed(bytes.into())
    }
}

impl Deref for Value {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Fixed(bytes) => bytes,
            Self::Edited(bytes) => bytes,
        }
    }
}
