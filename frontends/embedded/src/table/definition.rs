//! [`TableDefinition`]: the name and the types of a table.

use std::marker::PhantomData;

use super::{Codec, Key, Plain};
use crate::rows::Schema;

/// Names types without holding values of them, so it is `Send` and `Sync` whatever they are.
pub(super) type Types<K, V, C> = PhantomData<fn() -> (K, V, C)>;

/// The name of a table, the types of its keys and values, and the [`Codec`] of the values. It is
/// usually a constant; the [module](super) has an example.
pub struct TableDefinition<'n, K, V, C = Plain> {
    name: &'n str,
    value_type: Option<&'n str>,
    types: Types<K, V, C>,
}

impl<'n, K: Key, V, C: Codec<V>> TableDefinition<'n, K, V, C> {
    /// The definition of the table with this name.
    pub const fn new(name: &'n str) -> Self {
        Self { name, value_type: None, types: PhantomData }
    }

    /// Stores and expects this name of the value type, instead of the one that the codec gives. Use
    /// it to keep a table after you have renamed a struct, or to give your values a version.
    #[must_use]
    pub const fn with_value_type(self, name: &'n str) -> Self {
        Self { value_type: Some(name), ..self }
    }

    /// The name of the table.
    pub const fn name(&self) -> &'n str {
        self.name
    }

    pub(super) fn schema(&self) -> Schema {
        Schema::new(&K::type_name(), &self.value_type.map_or_else(C::type_name, str::to_owned))
    }
}

/// The name, so that a definition can stand wherever a key of the database can.
impl<K, V, C> AsRef<[u8]> for TableDefinition<'_, K, V, C> {
    fn as_ref(&self) -> &[u8] {
        self.name.as_bytes()
    }
}

impl<K, V, C> Clone for TableDefinition<'_, K, V, C> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<K, V, C> Copy for TableDefinition<'_, K, V, C> {}

impl<K, V, C> std::fmt::Debug for TableDefinition<'_, K, V, C> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("TableDefinition").field(&self.name).finish()
    }
}
