//! The state that a module keeps with a store, found by its type.

use std::any::Any;
use std::sync::Arc;

use crate::store::Store;

impl Store {
    /// Keeps a value for as long as the store exists. It hides an earlier one of its type.
    pub fn attach<T: Any + Send + Sync>(&mut self, state: T) {
        self.attached.insert(0, Arc::new(state));
    }

    /// The value of a type that was [attached](Self::attach).
    pub fn attached<T: Any>(&self) -> Option<&T> {
        self.attached.iter().find_map(|state| state.downcast_ref())
    }
}
