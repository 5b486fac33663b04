//! [`Extensions`]: the types, hooks and state that modules have added to a store.

use std::any::Any;
use std::sync::Arc;

use super::Store;

/// What was registered before the store began to serve.
#[derive(Default, Clone)]
pub(super) struct Extensions {
    types: Slot,
    participants: Slot,
    attached: Vec<Arc<dyn Any + Send + Sync>>,
}

impl Extensions {
    pub(super) fn without_hooks(&self) -> Self {
        Self { participants: Slot::default(), ..self.clone() }
    }
}

/// Holds a registry for the later room that defines its type. Unlike attached state, it is found
/// without a search.
#[derive(Default, Clone)]
pub(crate) struct Slot(Option<Arc<dyn Any + Send + Sync>>);

impl Slot {
    #[inline]
    pub(crate) fn is_filled(&self) -> bool {
        self.0.is_some()
    }

    #[inline]
    pub(crate) fn get<T: Any>(&self) -> Option<&T> {
        self.0.as_deref()?.downcast_ref()
    }

    /// Changes a copy of the registry, because another store may share the original.
    pub(crate) fn change<T: Any + Send + Sync + Clone + Default, R>(
        &mut self,
        change: impl FnOnce(&mut T) -> R,
    ) -> R {
        let mut registry = self.get::<T>().cloned().unwrap_or_default();
        let outcome = change(&mut registry);
        self.0 = Some(Arc::new(registry));
        outcome
    }
}

impl Store {
    /// Keeps a value for as long as the store exists. It hides an earlier one of its type.
    pub fn attach<T: Any + Send + Sync>(&mut self, state: T) {
        self.extensions.attached.insert(0, Arc::new(state));
    }

    /// The value of a type that was [attached](Self::attach).
    pub fn attached<T: Any>(&self) -> Option<&T> {
        self.extensions.attached.iter().find_map(|state| state.downcast_ref())
    }

    #[inline]
    pub(crate) fn types_slot(&self) -> &Slot {
        &self.extensions.types
    }

    #[inline]
    pub(crate) fn participants_slot(&self) -> &Slot {
        &self.extensions.participants
    }

    pub(crate) fn types_slot_mut(&mut self) -> &mut Slot {
        &mut self.extensions.types
    }

    pub(crate) fn participants_slot_mut(&mut self) -> &mut Slot {
        &mut self.extensions.participants
    }
}
