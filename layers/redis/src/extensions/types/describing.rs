//! What a module tells the [record of changes](crate::changes): the change of a value, and a whole
//! value.

use ferrokit_protocol::refusal::Result;

use super::ValueType;
use super::reader::{ValueReader, VisitEntry};
use super::writer::ValueWriter;
use crate::collection::{Collection, StepSink};
use crate::dump::module::PayloadWriter;
use crate::layout::changes::{Item, Steps};
use crate::layout::type_name::TypeName;

/// This bounds a step even on an engine with large values, so that consumers need little memory.
const STEP_BYTES_MAX: usize = 1 << 20;

impl ValueReader<'_> {
    /// The key of the value.
    pub fn key(&self) -> &[u8] {
        self.collection.key()
    }

    /// How many bytes a step of this key should have at most. Twice as many are still taken. A
    /// much longer step may make the commit fail.
    pub fn step_bytes_max(&self) -> usize {
        self.collection.piece_bytes_max().min(STEP_BYTES_MAX)
    }
}

impl ValueWriter<'_> {
    /// Describes a change as the commands that repeat it on a copy of the value. They must depend
    /// neither on the clock, nor on chance, nor on other keys.
    ///
    /// `add` runs only if a feed or a follower reads the changes of the key. If a writer describes
    /// anything, it must describe all that it changes. Otherwise the commit records the
    /// [whole value](ValueType::list_steps). The removal of the key needs no step.
    #[inline]
    pub fn describe(&mut self, add: impl FnOnce(&mut Steps)) {
        self.collection.describe_with(add);
    }

    /// Declares that the changes need no step, such as those of a cache within the value.
    #[inline]
    pub fn describe_nothing(&mut self) {
        self.collection.describe_nothing();
    }

    /// Makes the commit record the whole value, whatever is described.
    pub fn describe_whole(&mut self) {
        self.collection.describe_whole();
    }

    /// Whether [`describe`](Self::describe) runs its function.
    #[inline]
    pub fn is_described(&self) -> bool {
        self.collection.is_described()
    }

    /// Whether other regions get the steps. Only then may those have an [`Item::Hidden`].
    #[inline]
    pub fn is_shared(&self) -> bool {
        self.collection.is_shared()
    }

    /// Whether a feed wants [`Item::Before`] for the elements that a step replaces or removes.
    #[inline]
    pub fn wants_old_values(&self) -> bool {
        self.collection.wants_old_values()
    }
}

/// Takes the steps of a whole value, for [`ValueType::list_steps`].
pub struct StepWriter<'a>(&'a mut dyn StepSink);

impl StepWriter<'_> {
    /// The next steps.
    pub fn steps(&mut self) -> &mut Steps {
        self.0.steps()
    }

    /// Passes the steps on, and lets other tasks run. Call it after a few hundred elements.
    ///
    /// # Errors
    /// A step is too long; a feed is full; the engine's errors.
    pub async fn flush(&mut self) -> Result<()> {
        self.0.flush().await
    }

    /// Adds a RESTORE of the value's payload. This is the default of [`ValueType::list_steps`].
    ///
    /// # Errors
    /// Those of [`ValueType::dump`].
    pub async fn add_payload<T: ValueType + ?Sized>(
        &mut self,
        value_type: &T,
        value: &mut ValueReader<'_>,
    ) -> Result<()> {
        let mut payload = PayloadWriter::new(T::NAME, T::PAYLOAD_VERSION);
        value_type.dump(value, &mut payload).await?;
        self.steps().add_alone("restore", &[Item::Argument(b"0"), Item::Value(&payload.finish())]);
        Ok(())
    }
}

/// One side of a link, for [`ValueType::describe_link`].
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct LinkedValue<'a> {
    /// Its key.
    pub key: &'a [u8],
    /// Its state.
    pub state: &'a [u8],
}

/// Adds the steps of a whole value, and returns its state.
pub(crate) async fn list_steps(
    collection: Box<Collection<'_>>,
    name: TypeName,
    out: &mut dyn StepSink,
) -> Result<Vec<u8>> {
    let registered = collection.store().types().named(name)?;
    let mut value = ValueReader::new(collection);
    registered.methods.list_steps(&mut value, &mut StepWriter(out)).await?;
    out.flush().await?;
    Ok(value.state().to_vec())
}

/// Visits the elements of a value, and returns whether its type shows them.
pub(crate) async fn visit_elements(
    collection: Box<Collection<'_>>,
    name: TypeName,
    visit: &mut VisitEntry<'_>,
) -> Result<bool> {
    let Ok(registered) = collection.store().types().named(name) else { return Ok(false) };
    registered.methods.visit_elements(&mut ValueReader::new(collection), visit).await
}
