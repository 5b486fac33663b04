//! The side of an index that changes.

use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use crate::analysis::{Document, Schema};
use crate::error::Result;
use crate::files::Folder;
use crate::merge::{self, Merged};
use crate::part::{Body, Part};
use crate::save;
use crate::snapshot::{Snapshot, State};
use crate::task::{Pacer, Task};

/// With so many buffers waiting for a merge, searches become slow.
const MAX_WAITING_BUFFERS: usize = 4;

/// The sizes at which documents move from a buffer to a segment, and from memory to a file.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// A buffer is closed when it has this many documents.
    pub buffer_documents: u32,
    /// A buffer is closed when it has this many bytes.
    pub buffer_bytes: usize,
    /// A merge of more bytes writes a file, if the index has a directory.
    pub memory_segment_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { buffer_documents: 512, buffer_bytes: 1 << 20, memory_segment_bytes: 1 << 20 }
    }
}

/// A full-text index of documents with `u32` ids.
///
/// No method waits or does long work, so the index can be kept under a lock. Its owner runs the
/// merges: see [`plan_merge`](Self::plan_merge).
pub struct Index {
    state: Arc<State>,
    limits: Limits,
    /// The inputs of the merges under way. Those of a merge that is dropped are free again.
    merges: Vec<Weak<Vec<Part>>>,
}

impl Index {
    /// An empty index. Without a directory it stays in memory, and cannot be saved.
    ///
    /// The directory is made when it is first needed. Segments that are in it then are deleted.
    pub fn new(schema: Schema, directory: Option<PathBuf>) -> Self {
        let folder = directory.map(|path| Arc::new(Folder::new(path)));
        Self::of(State { schema, folder, parts: Vec::new(), documents: 0, total_length: 0 })
    }

    /// The index that [`Snapshot::save`] described with this manifest.
    ///
    /// It checks all its files, and then deletes the other segments in the directory.
    pub fn load(schema: Schema, directory: PathBuf, manifest: &[u8]) -> Task<'_, Result<Self>> {
        Task::new(async move { save::load(schema, directory, manifest).await.map(Self::of) })
    }

    fn of(state: State) -> Self {
        Self { state: Arc::new(state), limits: Limits::default(), merges: Vec::new() }
    }

    /// The schema that analyzes its documents.
    pub fn schema(&self) -> &Schema {
        &self.state.schema
    }

    /// Changes to a schema with further fields. Documents that have them must be inserted again.
    pub fn set_schema(&mut self, schema: Schema) {
        Arc::make_mut(&mut self.state).schema = schema;
    }

    /// Sets the limits of later buffers and merges.
    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    /// The index as it is now. It costs a reference count.
    pub fn snapshot(&self) -> Snapshot {
        Snapshot(Arc::clone(&self.state))
    }

    /// Adds a document, or replaces the one with this id.
    pub fn insert(&mut self, id: u32, document: Document) {
        self.remove(id);
        let state = Arc::make_mut(&mut self.state);
        state.documents += 1;
        state.total_length += u64::from(document.length);
        let mut shared = match state.parts.pop() {
            Some(Part { body: Body::Buffer(buffer), .. }) if !buffer.closed => buffer,
            other => {
                state.parts.extend(other);
                Arc::default()
            }
        };
        let buffer = Arc::make_mut(&mut shared);
        buffer.insert(id, document);
        buffer.closed = buffer.len() >= self.limits.buffer_documents
            || buffer.bytes() >= self.limits.buffer_bytes;
        state.parts.push(Part::new(Body::Buffer(shared)));
    }

    /// Removes the document with this id. Returns whether there was one.
    pub fn remove(&mut self, id: u32) -> bool {
        let mut parts = self.state.parts.iter().enumerate();
        let Some((index, doc)) = parts.find_map(|(index, part)| Some((index, part.find(id)?)))
        else {
            return false;
        };
        let state = Arc::make_mut(&mut self.state);
        let part = &mut state.parts[index];
        state.documents -= 1;
        state.total_length -= u64::from(part.row(doc).length);
        match &mut part.body {
            Body::Buffer(buffer) if !buffer.closed => Arc::make_mut(buffer).remove(doc),
            _ => part.deleted.insert(doc),
        }
        true
    }

    /// Whether [`plan_merge`](Self::plan_merge) has work.
    pub fn wants_merge(&self) -> bool {
        self.choose().is_some()
    }

    /// Whether writes outrun the merges. The writer should then run the next merge itself, which
    /// is one of buffers and therefore short.
    pub fn is_behind(&self) -> bool {
        let buffers = self.state.parts.iter().filter(|part| merge::is_closed_buffer(part));
        buffers.filter(|part| self.is_free(part)).count() >= MAX_WAITING_BUFFERS
    }

    /// The next merge, to be run while the index is in use and then [installed](Self::install).
    ///
    /// Several may be under way. One that fails or is dropped changes nothing.
    pub fn plan_merge(&mut self) -> Option<Task<'static, Result<Merged>>> {
        self.merges.retain(|inputs| inputs.strong_count() > 0);
        let inputs: Arc<Vec<Part>> = Arc::new(self.choose()?.into_iter().cloned().collect());
        self.merges.push(Arc::downgrade(&inputs));
        let bytes: usize = inputs.iter().map(Part::live_bytes).sum();
        let folder = self.state.folder.clone().filter(|_| bytes > self.limits.memory_segment_bytes);
        Some(Task::new(async move {
            let output = merge::merge(&inputs, folder.as_deref(), &mut Pacer::default()).await?;
            Ok(Merged { inputs, output })
        }))
    }

    /// Puts the outcome of a merge in the place of its inputs.
    ///
    /// Does nothing if it is already installed, or belongs to another index.
    pub fn install(&mut self, merged: &Merged) {
        let inputs = Arc::downgrade(&merged.inputs);
        let Some(index) = self.merges.iter().position(|merge| merge.ptr_eq(&inputs)) else {
            return;
        };
        self.merges.swap_remove(index);
        let parts = &mut Arc::make_mut(&mut self.state).parts;
        let mut output = merged.output.clone().map(|segment| Part::new(Body::Segment(segment)));
        parts.retain(|part| {
            let Some(input) = merged.inputs.iter().find(|input| input.is(part)) else {
                return true;
            };
            if let Some(output) = &mut output {
                for doc in part.deleted.since(&input.deleted) {
                    output.deleted.insert(output.first_from(part.row(doc).id));
                }
            }
            false
        });
        parts.splice(0..0, output);
    }

    fn choose(&self) -> Option<Vec<&Part>> {
        merge::choose(self.state.parts.iter().filter(|part| self.is_free(part)))
    }

    fn is_free(&self, part: &Part) -> bool {
        let mut merges = self.merges.iter().filter_map(Weak::upgrade);
        !merges.any(|inputs| inputs.iter().any(|input| input.is(part)))
    }
}

impl fmt::Debug for Index {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Index").field("documents", &self.state.documents).finish()
    }
}
