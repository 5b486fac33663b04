//! What the parts of a value give without its type: the default payload, and the contents.
//!
//! ```text
//! items = state table_len (key value)* tree_len (key value)* deque_len element*
//! ```

use std::ops::ControlFlow;

use ferrokit_protocol::refusal::Result;

use super::reader::ValueReader;
use super::writer::ValueWriter;
use crate::collection::{ADDED_AT_ONCE, Collection, End};
use crate::db::VisitBytes;
use crate::dump::module::{PayloadReader, PayloadWriter};
use crate::dump::{Contents, DumpError, Strings};
use crate::layout::type_name::TypeName;

/// A whole value of any type in memory.
#[derive(Debug, Clone, PartialEq)]
pub enum AnyContents {
    /// A value of a built-in type.
    Builtin(Contents),
    /// A value of a module's type.
    Module(ModuleContents),
}

/// The parts of a module's value. Values with equal parts have equal contents, however they are
/// stored.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct ModuleContents {
    /// The type.
    pub name: TypeName,
    /// The state.
    pub state: Vec<u8>,
    /// The keys of the table in ascending order, each followed by its value.
    pub table: Strings,
    /// The keys of the tree in ascending order, each followed by its value.
    pub tree: Strings,
    /// The elements of the deque, from its front.
    pub deque: Strings,
}

impl ValueReader<'_> {
    /// Writes all parts to a payload. This is the default of [`dump`](super::ValueType::dump).
    pub async fn dump_parts(&mut self, payload: &mut PayloadWriter) -> Result<()> {
        payload.bytes(self.state());
        payload.unsigned(self.table_len() as u64);
        self.visit_table(&mut |bytes| payload.bytes(bytes)).await?;
        payload.unsigned(self.tree_len() as u64);
        self.visit_tree(&mut |bytes| payload.bytes(bytes)).await?;
        payload.unsigned(self.deque_len() as u64);
        self.visit_deque(&mut |bytes| payload.bytes(bytes)).await
    }

    /// Visits each key of the table, and then its value.
    async fn visit_table(&mut self, visit: &mut VisitBytes<'_>) -> Result<()> {
        let mut visit = |key: &[u8], value: &[u8]| {
            visit(key);
            visit(value);
        };
        self.table_scan(0, usize::MAX, &mut visit).await.map(drop)
    }

    /// Visits each key of the tree, and then its value.
    async fn visit_tree(&mut self, visit: &mut VisitBytes<'_>) -> Result<()> {
        let mut visit = |key: &[u8], value: &[u8]| {
            visit(key);
            visit(value);
            ControlFlow::Continue(())
        };
        self.tree_visit(0..self.tree_len(), End::Front, &mut visit).await
    }

    async fn visit_deque(&mut self, visit: &mut VisitBytes<'_>) -> Result<()> {
        let mut visit = |element: &[u8]| {
            visit(element);
            ControlFlow::Continue(())
        };
        self.deque_visit(0..self.deque_len(), End::Front, &mut visit).await
    }
}

#[derive(Clone, Copy)]
enum Part {
    Table,
    Tree,
    Deque,
}

impl ValueWriter<'_> {
    /// Adds the parts that [`dump_parts`](ValueReader::dump_parts) has written. This is the default
    /// of [`restore`](super::ValueType::restore). A repeated key is an error of the format.
    pub async fn restore_parts(&mut self, payload: &mut PayloadReader<'_>) -> Result<()> {
        self.set_state(&payload.bytes()?);
        for part in [Part::Table, Part::Tree, Part::Deque] {
            for done in 0..payload.unsigned()? {
                if !self.restore_element(part, payload).await? {
                    return Err(DumpError::Format.into());
                }
                if (done + 1).is_multiple_of(ADDED_AT_ONCE as u64) {
                    self.write_ahead().await?;
                }
            }
        }
        Ok(())
    }

    /// Returns whether the element is new.
    async fn restore_element(
        &mut self,
        part: Part,
        payload: &mut PayloadReader<'_>,
    ) -> Result<bool> {
        let first = payload.bytes()?;
        match part {
            Part::Table => self.table_put(&first, &payload.bytes()?).await,
            Part::Tree => self.tree_put(&first, &payload.bytes()?).await,
            Part::Deque => self.deque_push(End::Back, &first).await.map(|()| true),
        }
    }
}

/// Copies the parts of a value into memory.
pub(crate) async fn export(
    collection: Box<Collection<'_>>,
    name: TypeName,
) -> Result<ModuleContents> {
    let mut value = ValueReader::new(collection);
    let mut table = Strings::default();
    let mut tree = Strings::default();
    let mut deque = Strings::default();
    value.visit_table(&mut |bytes| table.push(bytes)).await?;
    value.visit_tree(&mut |bytes| tree.push(bytes)).await?;
    value.visit_deque(&mut |bytes| deque.push(bytes)).await?;
    Ok(ModuleContents { name, state: value.state().to_vec(), table: sorted(&table), tree, deque })
}

/// The order of a table depends on its history and on a random seed.
fn sorted(table: &Strings) -> Strings {
    let mut entries: Vec<_> = table.pairs().collect();
    entries.sort_unstable();
    let mut sorted = Strings::default();
    for (key, value) in entries {
        sorted.push(key);
        sorted.push(value);
    }
    sorted
}
