//! [`TypeRegistry`]: the types of modules that a store knows.

use std::any::TypeId;
use std::sync::{Arc, OnceLock};

use ferrokit_protocol::refusal::{Refusal, Result};

use super::ValueType;
use super::describing::{LinkedValue, StepWriter};
use super::elements::ElementTree;
use super::reader::{ValueReader, VisitEntry};
use super::writer::ValueWriter;
use crate::concurrency::Boxed;
use crate::dump::module::{PayloadReader, PayloadWriter};
use crate::layout::changes::Steps;
use crate::layout::type_name::TypeName;
use crate::store::Store;

/// Why a type cannot be registered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RegisterTypeError {
    /// Another type has this name. Case does not count, because it does not for SCAN TYPE.
    #[error("a value type named '{0}' is registered already")]
    NameTaken(TypeName),
    /// No payload can name the type's version.
    #[error("the payload version of the value type '{0}' is above 1023")]
    VersionTooHigh(TypeName),
}

impl Store {
    /// Makes a type known, so that commands can open its values.
    ///
    /// # Errors
    /// Any [`RegisterTypeError`].
    pub fn register_type<T: ValueType>(&mut self, value_type: T) -> Result<(), RegisterTypeError> {
        let registered = Registered {
            name: T::NAME,
            payload_version: T::PAYLOAD_VERSION,
            oldest_payload_version: T::OLDEST_PAYLOAD_VERSION,
            payload_begins_with_count: T::PAYLOAD_BEGINS_WITH_COUNT,
            element_tree: T::ELEMENT_TREE,
            rust_type: TypeId::of::<T>(),
            methods: Arc::new(value_type),
        };
        self.types_mut().add(registered)
    }

    /// This store, with the types of another one instead of its own.
    #[must_use]
    pub fn with_types_of(mut self, other: &Self) -> Self {
        *self.types_mut() = other.types().clone();
        self
    }

    /// Makes RENAME refuse a value whose type is not registered, because that may be linked to other
    /// keys. All refusals of such values then end with the advice.
    pub fn guard_unknown_types(&self, advice: &'static str) {
        _ = self.types().advice.set(advice);
    }

    /// The names of the registered types.
    pub fn type_names(&self) -> impl Iterator<Item = TypeName> {
        self.types().types.iter().map(|registered| registered.name)
    }
}

/// The registered types. They are few, and do not change while the store is shared.
#[derive(Default, Clone)]
pub(crate) struct TypeRegistry {
    types: Vec<Registered>,
    /// See [`Store::guard_unknown_types`].
    advice: OnceLock<&'static str>,
}

/// A registered type.
#[derive(Clone)]
pub(crate) struct Registered {
    pub(super) name: TypeName,
    pub(super) payload_version: u16,
    oldest_payload_version: u16,
    payload_begins_with_count: bool,
    pub(super) element_tree: Option<&'static dyn ElementTree>,
    rust_type: TypeId,
    pub(super) methods: Arc<dyn Methods>,
}

impl TypeRegistry {
    /// Returns the type of a stored value.
    pub(crate) fn named(&self, name: TypeName) -> Result<&Registered> {
        self.types.iter().find(|it| it.name == name).ok_or_else(|| self.not_registered(name))
    }

    /// Returns the type that can read a payload.
    pub(crate) fn for_payload(&self, payload: &PayloadReader<'_>) -> Result<&Registered> {
        let registered = self.named(payload.type_name())?;
        if payload.version() > registered.payload_version {
            let name = registered.name;
            let why = format!("ERR a later version of the type '{name}' has written this payload");
            return Err(Refusal::Text(why.into()));
        }
        if !self.knows(registered.name, payload.version()) {
            let name = registered.name;
            let why = format!(
                "ERR the payload has a format of the type '{name}' that this server cannot read"
            );
            return Err(Refusal::Text(why.into()));
        }
        Ok(registered)
    }

    /// Whether a type is registered, and its payloads of that version are not another program's.
    pub(crate) fn knows(&self, name: TypeName, version: u16) -> bool {
        self.types.iter().any(|it| it.name == name && version >= it.oldest_payload_version)
    }

    /// Whether a payload of this type and version is a value without elements.
    pub(crate) fn is_empty_payload(&self, name: TypeName, version: u16, payload: &[u8]) -> bool {
        let mut empty = PayloadWriter::new(name, version);
        empty.unsigned(0);
        self.named(name).is_ok_and(|it| it.payload_begins_with_count) && payload == empty.finish()
    }

    /// Fails unless `T` itself is registered. Another type of its name would misread the values.
    pub(crate) fn require<T: ValueType>(&self) -> Result<()> {
        let is_registered = self.types.iter().any(|it| it.rust_type == TypeId::of::<T>());
        if is_registered { Ok(()) } else { Err(self.not_registered(T::NAME)) }
    }

    pub(crate) fn check_rename(&self, name: TypeName) -> Result<()> {
        if self.advice.get().is_some() { self.named(name).map(drop) } else { Ok(()) }
    }

    #[cold]
    fn not_registered(&self, name: TypeName) -> Refusal {
        let mut text = format!("ERR the module of the value type '{name}' is not loaded");
        text.extend(self.advice.get().map(|advice| format!(": {advice}")));
        Refusal::Text(text.into())
    }

    fn add(&mut self, new: Registered) -> Result<(), RegisterTypeError> {
        if self.types.iter().any(|it| it.name.as_bytes().eq_ignore_ascii_case(new.name.as_bytes()))
        {
            return Err(RegisterTypeError::NameTaken(new.name));
        }
        if new.payload_version > PayloadWriter::VERSION_MAX {
            return Err(RegisterTypeError::VersionTooHigh(new.name));
        }
        self.types.push(new);
        Ok(())
    }
}

/// The methods of a [`ValueType`], for a trait object.
pub(super) trait Methods: Send + Sync {
    fn dump<'a>(
        &'a self,
        value: &'a mut ValueReader<'_>,
        payload: &'a mut PayloadWriter,
    ) -> Boxed<'a, ()>;

    fn restore<'a>(
        &'a self,
        payload: &'a mut PayloadReader<'_>,
        value: &'a mut ValueWriter<'_>,
    ) -> Boxed<'a, ()>;

    fn copy<'a>(&'a self, copy: &'a mut ValueWriter<'_>) -> Boxed<'a, ()>;

    fn linked_keys(&self, state: &[u8]) -> Vec<Vec<u8>>;

    fn relink(&self, state: &[u8], from: &[u8], to: &[u8]) -> Option<Vec<u8>>;

    fn likely_entries(&self, state: &[u8], items: &[&[u8]], visit: &mut dyn FnMut(&[u8]));

    fn list_steps<'a>(
        &'a self,
        value: &'a mut ValueReader<'_>,
        out: &'a mut StepWriter<'_>,
    ) -> Boxed<'a, ()>;

    fn describe_link(&self, from: LinkedValue<'_>, to: LinkedValue<'_>, steps: &mut Steps);

    fn visit_elements<'a>(
        &'a self,
        value: &'a mut ValueReader<'_>,
        visit: &'a mut VisitEntry<'_>,
    ) -> Boxed<'a, bool>;

    fn size<'a>(&'a self, value: &'a mut ValueReader<'_>) -> Boxed<'a, usize>;
}

impl<T: ValueType> Methods for T {
    fn dump<'a>(
        &'a self,
        value: &'a mut ValueReader<'_>,
        payload: &'a mut PayloadWriter,
    ) -> Boxed<'a, ()> {
        Box::pin(ValueType::dump(self, value, payload))
    }

    fn restore<'a>(
        &'a self,
        payload: &'a mut PayloadReader<'_>,
        value: &'a mut ValueWriter<'_>,
    ) -> Boxed<'a, ()> {
        Box::pin(ValueType::restore(self, payload, value))
    }

    fn copy<'a>(&'a self, copy: &'a mut ValueWriter<'_>) -> Boxed<'a, ()> {
        Box::pin(ValueType::copy(self, copy))
    }

    fn linked_keys(&self, state: &[u8]) -> Vec<Vec<u8>> {
        ValueType::linked_keys(self, state)
    }

    fn relink(&self, state: &[u8], from: &[u8], to: &[u8]) -> Option<Vec<u8>> {
        ValueType::relink(self, state, from, to)
    }

    fn likely_entries(&self, state: &[u8], items: &[&[u8]], visit: &mut dyn FnMut(&[u8])) {
        ValueType::likely_entries(self, state, items, visit);
    }

    fn list_steps<'a>(
        &'a self,
        value: &'a mut ValueReader<'_>,
        out: &'a mut StepWriter<'_>,
    ) -> Boxed<'a, ()> {
        Box::pin(ValueType::list_steps(self, value, out))
    }

    fn describe_link(&self, from: LinkedValue<'_>, to: LinkedValue<'_>, steps: &mut Steps) {
        ValueType::describe_link(self, from, to, steps);
    }

    fn visit_elements<'a>(
        &'a self,
        value: &'a mut ValueReader<'_>,
        visit: &'a mut VisitEntry<'_>,
    ) -> Boxed<'a, bool> {
        Box::pin(ValueType::visit_elements(self, value, visit))
    }

    fn size<'a>(&'a self, value: &'a mut ValueReader<'_>) -> Boxed<'a, usize> {
        Box::pin(ValueType::size(self, value))
    }
}
