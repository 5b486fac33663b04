//! [`Extensions`]: the types, hooks and state that modules have added to a store.

use std::any::Any;
use std::sync::{Arc, Mutex};

use ferrokit_primitives::lock;

use super::Store;
use crate::callbacks::{Participant, TypeRegistry};

/// What was registered before the store began to serve.
#[derive(Default, Clone)]
pub(super) struct Extensions {
    types: TypeRegistry,
    participants: Vec<Arc<dyn Participant>>,
    attached: Vec<Arc<dyn Any + Send + Sync>>,
    pub(super) common: Arc<Mutex<Vec<Arc<dyn Any + Send + Sync>>>>,
}

impl Extensions {
    pub(super) fn without_hooks(&self) -> Self {
        Self { participants: Vec::new(), ..self.clone() }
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

    /// The one value of a type that the stores of all tenants have in common. It is for accounts of
    /// what they use together, and must hold nothing of their data.
    pub fn common<T: Any + Send + Sync + Default>(&self) -> Arc<T> {
        let mut common = lock(&self.extensions.common);
        let known = common.iter().find_map(|value| Arc::clone(value).downcast().ok());
        known.unwrap_or_else(|| {
            let value = Arc::new(T::default());
            common.push(Arc::<T>::clone(&value));
            value
        })
    }

    #[inline]
    pub(crate) fn types(&self) -> &TypeRegistry {
        &self.extensions.types
    }

    #[inline]
    pub(crate) fn participants(&self) -> &[Arc<dyn Participant>] {
        &self.extensions.participants
    }

    pub(crate) fn types_mut(&mut self) -> &mut TypeRegistry {
        &mut self.extensions.types
    }

    pub(crate) fn add_participant(&mut self, participant: Arc<dyn Participant>) {
        self.extensions.participants.push(participant);
    }
}
