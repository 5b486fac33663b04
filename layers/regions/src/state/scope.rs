//! The keys that a region shares.

use ferrokit_engine::KeyspaceId;
use ferrokit_primitives::sort;
use ferrokit_redis::shared::SharedKeys;
use ferrokit_redis::store::DATABASES;

use super::wire::wire_fields;

const ALL_DATABASES: u64 = (1 << DATABASES) - 1;

/// The keys that lie in one of some databases and begin with one of some prefixes. The default has
/// no keys.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Scope {
    /// A bit for each database.
    databases: u64,
    /// Sorted, and none begins with another.
    prefixes: Vec<Vec<u8>>,
}

wire_fields!(Scope: databases, prefixes);

impl Scope {
    /// Returns the scope of all keys.
    pub fn all() -> Self {
        Self::new(&[], &[])
    }

    /// Returns a scope as it is configured: an empty list stands for all databases, or all keys.
    pub fn new(databases: &[KeyspaceId], prefixes: &[Vec<u8>]) -> Self {
        let named = databases.iter().fold(0, |bits, database| bits | bit(*database));
        let databases = if databases.is_empty() { ALL_DATABASES } else { named };
        let prefixes = if prefixes.is_empty() { vec![Vec::new()] } else { prefixes.to_vec() };
        Self::normal(databases, prefixes)
    }

    /// Returns whether a key is in the scope.
    #[inline]
    pub fn contains(&self, database: KeyspaceId, key: &[u8]) -> bool {
        self.has_database(database) && self.has_prefix_of(key)
    }

    /// Returns whether some keys of a database are in the scope.
    #[inline]
    pub fn has_database(&self, database: KeyspaceId) -> bool {
        self.databases & bit(database) != 0
    }

    /// Returns the databases that have keys in the scope, in order.
    pub fn databases(&self) -> impl Iterator<Item = KeyspaceId> + '_ {
        (0..DATABASES).map(KeyspaceId).filter(|database| self.has_database(*database))
    }

    /// Returns whether no key is in the scope.
    pub fn is_empty(&self) -> bool {
        self.databases == 0
    }

    /// Returns whether every key is in the scope.
    pub fn is_all(&self) -> bool {
        self.databases == ALL_DATABASES && self.has_prefix_of(b"")
    }

    /// Returns whether all keys of `other` are in the scope.
    pub fn covers(&self, other: &Self) -> bool {
        let has_databases = other.databases & !self.databases == 0;
        has_databases && other.prefixes.iter().all(|prefix| self.has_prefix_of(prefix))
    }

    /// Returns the keys that are in both scopes.
    pub fn intersection(&self, other: &Self) -> Self {
        let own = self.prefixes.iter().filter(|prefix| other.has_prefix_of(prefix));
        let others = other.prefixes.iter().filter(|prefix| self.has_prefix_of(prefix));
        Self::normal(self.databases & other.databases, own.chain(others).cloned().collect())
    }

    /// Returns the scope in the terms of the store.
    pub fn shared_keys(&self) -> SharedKeys {
        SharedKeys { databases: self.databases as u16, prefixes: self.prefixes.clone() }
    }

    /// Returns the smallest scope that covers both.
    pub(crate) fn hull(&self, other: &Self) -> Self {
        Self::normal(
            self.databases | other.databases,
            [&self.prefixes[..], &other.prefixes].concat(),
        )
    }

    fn normal(databases: u64, mut prefixes: Vec<Vec<u8>>) -> Self {
        if databases == 0 || prefixes.is_empty() {
            return Self::default();
        }
        sort::ascending(&mut prefixes);
        prefixes.dedup_by(|longer, shorter| longer.starts_with(shorter));
        Self { databases, prefixes }
    }

    #[inline]
    fn has_prefix_of(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| prefix.is_empty() || key.starts_with(prefix))
    }
}

#[inline]
fn bit(database: KeyspaceId) -> u64 {
    1_u64.checked_shl(database.0).unwrap_or(0) & ALL_DATABASES
}
