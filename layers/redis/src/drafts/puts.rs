//! [`CombinedPuts`]: copies of the strings that several commands put, until one batch writes them.

use ferrokit_engine::{KeyspaceId, UnixMillis};

/// A key, its string, and their expiry.
type Put<'a> = (&'a [u8], &'a [u8], Option<UnixMillis>);

/// The puts of a [`CombinedWrite`](super::CombinedWrite), in their order.
#[derive(Default)]
pub(crate) struct CombinedPuts {
    /// `None` while there are none.
    keyspace: Option<KeyspaceId>,
    /// The lengths of each key and value in `bytes`.
    puts: Vec<(usize, usize, Option<UnixMillis>)>,
    bytes: Vec<u8>,
}

impl CombinedPuts {
    #[inline]
    pub(crate) fn keyspace(&self) -> Option<KeyspaceId> {
        self.keyspace
    }

    #[inline]
    pub(crate) fn accepts(&self, keyspace: KeyspaceId) -> bool {
        self.keyspace.is_none_or(|own| own == keyspace)
    }

    pub(crate) fn len(&self) -> usize {
        self.puts.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    #[inline]
    pub(crate) fn push(&mut self, keyspace: KeyspaceId, (key, value, expire_at): Put<'_>) {
        self.keyspace = Some(keyspace);
        self.puts.push((key.len(), value.len(), expire_at));
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Put<'_>> {
        let mut rest = &self.bytes[..];
        self.puts.iter().map(move |&(key_len, value_len, expire_at)| {
            let (key, value) = rest[..key_len + value_len].split_at(key_len);
            rest = &rest[key_len + value_len..];
            (key, value, expire_at)
        })
    }

    #[inline]
    pub(crate) fn clear(&mut self) {
        self.keyspace = None;
        self.puts.clear();
        self.bytes.clear();
    }
}
