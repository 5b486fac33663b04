//! Saves the segments of a snapshot, and loads them.

mod manifest;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use manifest::{Entry, Manifest};

use crate::analysis::Schema;
use crate::error::{Error, Result};
use crate::files::{Folder, SegmentFile};
use crate::merge;
use crate::part::{Body, Deleted, Part, Segment};
use crate::snapshot::{Snapshot, State};
use crate::task::{Pacer, Task};

/// A snapshot whose files are durable.
///
/// They stay until a later save is committed, as do those of the saves before.
#[must_use = "the files of earlier saves stay until a save is committed"]
pub struct Saved {
    manifest: Vec<u8>,
    folder: Arc<Folder>,
    files: Vec<Arc<SegmentFile>>,
}

impl Saved {
    /// What [`Index::load`](crate::Index::load) needs. The caller stores it.
    pub fn manifest(&self) -> &[u8] {
        &self.manifest
    }

    /// Says that this manifest is durable, so that no earlier one will be loaded.
    pub fn commit(self) {
        self.folder.keep_only(&self.files);
    }
}

impl fmt::Debug for Saved {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Saved").finish_non_exhaustive()
    }
}

impl Snapshot {
    /// Writes and syncs what no durable file has yet.
    ///
    /// Commit or drop the outcome before the next save of the index begins.
    pub fn save(&self) -> Task<'static, Result<Saved>> {
        Task::new(save(Arc::clone(&self.0)))
    }
}

async fn save(state: Arc<State>) -> Result<Saved> {
    let folder = state.folder.clone().ok_or(Error::NoDirectory)?;
    let mut pacer = Pacer::default();
    let mut buffers = Vec::new();
    let mut segments = Vec::new();
    for part in &state.parts {
        match &part.body {
            Body::Buffer(_) => buffers.push(part.clone()),
            Body::Segment(segment) => segments.push((Arc::clone(segment), part.deleted.clone())),
        }
    }
    let of_buffers = merge::merge(&buffers, None, &mut pacer).await?;
    segments.extend(of_buffers.map(|segment| (segment, Deleted::default())));

    let mut manifest = Manifest { total_length: state.total_length, entries: Vec::new() };
    let mut files = Vec::new();
    for (segment, deleted) in segments {
        let file = segment.save(&folder, &mut pacer).await?;
        let deleted = deleted.since(&Deleted::default()).collect();
        manifest.entries.push(Entry { file: file.number(), checksum: segment.checksum, deleted });
        files.push(file);
        pacer.end_turn().await;
    }
    folder.sync()?;
    folder.keep(&files);
    Ok(Saved { manifest: manifest.encode()?, folder, files })
}

pub(crate) async fn load(schema: Schema, directory: PathBuf, manifest: &[u8]) -> Result<State> {
    let manifest = Manifest::decode(manifest)?;
    let folder = Folder::new(directory);
    let mut pacer = Pacer::default();
    let mut parts = Vec::new();
    let mut files = Vec::new();
    for entry in manifest.entries {
        let segment =
            Segment::load(folder.existing(entry.file), entry.checksum, &mut pacer).await?;
        files.extend(segment.file().cloned());
        let mut part = Part::new(Body::Segment(Arc::new(segment)));
        if entry.deleted.max().is_some_and(|doc| doc >= part.len()) {
            return Err(Error::Damaged("a deleted document is not in its segment"));
        }
        entry.deleted.iter().for_each(|doc| part.deleted.insert(doc));
        parts.push(part);
    }
    folder.keep(&files);
    folder.sweep()?;
    Ok(State {
        schema,
        folder: Some(Arc::new(folder)),
        documents: parts.iter().map(|part| u64::from(part.live())).sum(),
        total_length: manifest.total_length,
        parts,
    })
}
