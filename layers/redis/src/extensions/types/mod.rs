//! [`ValueType`]: a type of value that a module defines.
//!
//! Every such value has the same four parts, and its type uses those that it needs:
//!
//! | part | holds | finds by |
//! |---|---|---|
//! | state | a few bytes, which every command on the value reads | |
//! | table | keys and values | key, in one page |
//! | tree | keys and values, in the order of the keys | key or rank |
//! | deque | a sequence | index, and its ends usually without a page |
//!
//! These are the structures of the built-in collections (`docs/collections.md`). So a large value
//! lies in pages, a command is atomic over a crash and logs about what it changes, and all of it
//! works inside a transaction. A value exists while any of its parts is not empty.
//!
//! A command opens a value with [`Db::read_value`](crate::Db::read_value) or
//! [`Db::write_value`](crate::Db::write_value):
//!
//! ```
//! use ferrokit_redis::types::{TypeName, ValueType};
//! use ferrokit_redis::{Db, End, Result};
//!
//! struct Ring;
//!
//! impl ValueType for Ring {
//!     const NAME: TypeName = TypeName::new("acme-ring");
//! }
//!
//! async fn push(db: &mut Db<'_>, key: &[u8], element: &[u8]) -> Result<()> {
//!     let mut ring = db.write_value::<Ring>(key).await?;
//!     ring.deque_push(End::Back, element).await?;
//!     ring.deque_remove_range(0..ring.deque_len().saturating_sub(100)).await?;
//!     ring.commit("ring.push").await
//! }
//! ```
//!
//! A value owns nothing but its parts. So the store reclaims it without its type, after DEL, SET,
//! expiry, eviction or a flush, even if that type is not registered.

mod commands;
mod describing;
mod elements;
mod links;
mod prefetch;
mod reader;
mod registry;
mod small;
mod state_edit;
mod structure;
mod writer;

use ferrokit_protocol::refusal::Result;

pub(crate) use self::commands::{dump, restore, size};
pub use self::describing::{LinkedValue, StepWriter};
pub(crate) use self::describing::{list_steps, visit_elements};
pub use self::elements::{BRANCH, ElementEdit, ElementFuture, ElementTree, VisitElement};
pub(crate) use self::links::LinkSteps;
pub use self::reader::{ValueReader, VisitEntry};
pub use self::registry::RegisterTypeError;
pub(crate) use self::registry::TypeRegistry;
pub use self::small::SmallValue;
pub use self::state_edit::StateEdit;
pub(crate) use self::structure::export;
pub use self::structure::{AnyContents, ModuleContents};
pub use self::writer::ValueWriter;
pub use crate::dump::DumpError;
pub use crate::dump::module::{PayloadItem, PayloadReader, PayloadWriter};
use crate::layout::changes::Steps;
pub use crate::layout::type_name::{KeyType, TypeName};

/// A type of value. [Register](crate::Store::register_type) it before the store serves.
///
/// The defaults treat the parts of a value as plain bytes, so only the name is required. An
/// implementation may write the methods as `async fn`.
pub trait ValueType: Send + Sync + 'static {
    /// What TYPE answers. Stored values and payloads name their type by it, so it must not change.
    const NAME: TypeName;

    /// Whether [followers](crate::follow) learn of an [`edit_state`](crate::Db::edit_state). A type
    /// whose indexes do not depend on its state can spare them that.
    const IS_STATE_FOLLOWED: bool = true;

    /// The version of the payloads that [`dump`](Self::dump) writes, up to 1023. RESTORE refuses a
    /// later one. Stored values have no version, unless the type keeps one in their state.
    const PAYLOAD_VERSION: u16 = 0;

    /// RESTORE refuses an earlier version, and the import of a file treats it as an unknown type.
    const OLDEST_PAYLOAD_VERSION: u16 = 0;

    /// Whether a payload whose only item is 0 is a value without elements. The import of a file
    /// leaves such a key out, as it does an empty list.
    const PAYLOAD_BEGINS_WITH_COUNT: bool = false;

    /// Regions: shows a value as the elements that they merge.
    const ELEMENT_TREE: Option<&'static dyn ElementTree> = None;

    /// DUMP: writes a value as the items of a payload.
    fn dump(
        &self,
        value: &mut ValueReader<'_>,
        payload: &mut PayloadWriter,
    ) -> impl Future<Output = Result<()>> + Send {
        value.dump_parts(payload)
    }

    /// RESTORE: fills an empty value from all items of a payload. After an error the key is
    /// unchanged.
    ///
    /// A client can send any payload. If the type's commands rely on what the parts hold, call
    /// [`ValueWriter::restore_parts`], check the result, and fail with [`DumpError::Format`].
    fn restore(
        &self,
        payload: &mut PayloadReader<'_>,
        value: &mut ValueWriter<'_>,
    ) -> impl Future<Output = Result<()>> + Send {
        value.restore_parts(payload)
    }

    /// COPY: adjusts the new value, which has all parts of the original. An error fails the whole
    /// transaction that the command is in.
    fn copy(&self, _copy: &mut ValueWriter<'_>) -> impl Future<Output = Result<()>> + Send {
        async { Ok(()) }
    }

    /// RENAME: the keys of the other values of this type whose states name the key of this one.
    fn linked_keys(&self, _state: &[u8]) -> Vec<Vec<u8>> {
        Vec::new()
    }

    /// RENAME: the new state of a [linked](Self::linked_keys) value, which commits with the new
    /// name. `None` keeps the state.
    fn relink(&self, _state: &[u8], _from: &[u8], _to: &[u8]) -> Option<Vec<u8>> {
        None
    }

    /// Feeds of changes: lists the commands that build a value under an absent key. They are needed
    /// for a snapshot, and for a write that is not [described](ValueWriter::describe).
    ///
    /// The default is one RESTORE, whose payload must fit into an entry of a feed.
    fn list_steps(
        &self,
        value: &mut ValueReader<'_>,
        out: &mut StepWriter<'_>,
    ) -> impl Future<Output = Result<()>> + Send {
        out.add_payload(self, value)
    }

    /// Feeds of changes: adds the commands on `from` that make its link to `to`, if
    /// [`list_steps`](Self::list_steps) leaves links out. After the steps of a value, it is called in
    /// both directions for each [linked](Self::linked_keys) value, which a copy may not have yet.
    fn describe_link(&self, _from: LinkedValue<'_>, _to: LinkedValue<'_>, _steps: &mut Steps) {}

    /// Feeds of changes: visits the names and values that show a small value as the old one, when
    /// its key is removed or replaced. Returns `false` if the type has no such form.
    fn visit_elements(
        &self,
        _value: &mut ValueReader<'_>,
        _visit: &mut VisitEntry<'_>,
    ) -> impl Future<Output = Result<bool>> + Send {
        async { Ok(false) }
    }

    /// Visits the keys of the table that commands probably read, if each has one of these items behind
    /// its key. The server prefetches their pages for pipelined commands with `Flags::COMBINES`. A
    /// wrong guess costs only time.
    fn likely_entries(&self, _state: &[u8], _items: &[&[u8]], _visit: &mut dyn FnMut(&[u8])) {}

    /// MEMORY USAGE: the bytes that a value takes.
    fn size(&self, value: &mut ValueReader<'_>) -> impl Future<Output = Result<usize>> + Send {
        std::future::ready(Ok(value.stored_bytes()))
    }
}
