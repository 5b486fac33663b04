//! Saves and loads an index; `docs/design.md` has the format. Only the job calls this: it blocks.
//!
//! A save runs in steps while the index changes. So it ends with the ids that have changed meanwhile,
//! and a load drops those. Their keys are in the journal, so they are read again.

use std::io;
use std::path::Path;
use std::sync::Arc;

use ferrokit_fulltext as fulltext;
use ferrokit_module::follow::Version;
use ferrokit_module::store::Store;
use ferrokit_module::{Db, Result};
use ferrokit_vectors as vectors;

use super::document::Document;
use super::ids::IdPool;
use super::journal::{Journal, Keys, changed_keys};
use super::stream::{Input, Output};
use super::{Contents, Index, Space};
use crate::codec::{Decoder, Encoder};
use crate::pace::of_text;
use crate::refusals::{DAMAGED, of_io};
use crate::schema::Schema;

const MAGIC: &[u8] = b"ferrokit search index";
const FORMAT: u64 = 2;
const INDEX_FILE: &str = "index";
const DOCUMENTS_PER_STEP: usize = 256;
const VECTORS_PER_STEP: usize = 64;

/// What the file of an index holds.
#[derive(Clone, Copy)]
pub(crate) struct Saved {
    checksum: u64,
    changes: u64,
}

fn header(id: u64, schema: &Schema) -> Vec<u8> {
    let mut out = Encoder::default();
    out.bytes(MAGIC);
    out.integer(FORMAT);
    out.word(id);
    out.list(schema.definition.arguments(), Encoder::bytes);
    out.0
}

impl Index {
    /// A count that rises with each change.
    pub(crate) fn changes(&self) -> u64 {
        self.read().changes
    }

    pub(crate) fn unsaved_changes(&self, saved: Option<Saved>) -> u64 {
        self.changes() - saved.map_or(0, |saved| saved.changes)
    }

    pub(crate) async fn has_all_keys(&self) -> bool {
        self.upkeep.lock().await.has_all_keys()
    }

    /// Call it before a save that gets a journal.
    pub(crate) async fn begin_noting_keys(&self, db: &mut Db<'_>) -> Result<()> {
        let mut upkeep = self.upkeep.lock().await;
        upkeep.apply_changes(self, db).await?;
        upkeep.noted_keys = upkeep.has_all_keys().then(Keys::new);
        Ok(())
    }

    pub(crate) async fn is_noting_keys(&self) -> bool {
        self.upkeep.lock().await.noted_keys.is_some()
    }

    pub(crate) async fn stop_noting_keys(&self) {
        self.upkeep.lock().await.noted_keys = None;
    }

    /// The keys that writes have changed since the last call. `None` if they are not all known.
    pub(crate) async fn take_noted_keys(&self, db: &mut Db<'_>) -> Result<Option<Keys>> {
        let mut upkeep = self.upkeep.lock().await;
        upkeep.apply_changes(self, db).await?;
        Ok(upkeep.noted_keys.as_mut().map(std::mem::take))
    }

    /// Writes the journal for a file. Each write before the version `settled` has told its follower.
    pub(crate) async fn begin_journal(
        &self,
        db: &mut Db<'_>,
        saved: Saved,
        settled: Version,
    ) -> Result<Option<Journal>> {
        let keys = self.take_noted_keys(db).await?;
        let parts = self.space.directory.as_ref().zip(db.store().version()).zip(keys);
        let Some(((directory, seen), keys)) = parts else { return Ok(None) };
        Journal::create(directory, saved.checksum, seen, (&keys, settled)).map(Some)
    }

    /// Returns `None` if there is no directory, or if the schema has changed meanwhile.
    pub(crate) fn save(&self, id: u64) -> Result<Option<Saved>> {
        let Some(directory) = &self.space.directory else { return Ok(None) };
        let out = Output::create(directory.join(INDEX_FILE)).map_err(of_io)?;
        self.write().changed_in_save = Some(Default::default());
        let saved = self.save_to(out, id);
        self.write().changed_in_save = None;
        saved
    }

    fn save_to(&self, mut out: Output, id: u64) -> Result<Option<Saved>> {
        let contents = self.read();
        let schema = Arc::clone(&contents.schema);
        let changes = contents.changes;
        let text = contents.text_snapshot();
        drop(contents);
        let text = text.map(|text| text.save().finish()).transpose().map_err(of_text)?;
        out.frame(&header(id, &schema)).map_err(of_io)?;
        self.save_documents(&mut out).map_err(of_io)?;
        out.frame(text.as_ref().map_or(&[], |text| text.manifest())).map_err(of_io)?;
        for field in 0..schema.fields().len() {
            self.save_vectors(field, &mut out).map_err(of_io)?;
        }
        let mut contents = self.write();
        let changed = contents.changed_in_save.take().unwrap_or_default();
        if !Arc::ptr_eq(&contents.schema, &schema) {
            return Ok(None);
        }
        drop(contents);
        let mut last = Encoder::default();
        last.list(Vec::from_iter(changed), |out, id| out.integer(id.into()));
        out.frame(&last.0).map_err(of_io)?;
        let checksum = out.finish().map_err(of_io)?;
        text.into_iter().for_each(fulltext::Saved::commit);
        Ok(Some(Saved { checksum, changes }))
    }

    fn save_documents(&self, out: &mut Output) -> io::Result<()> {
        let mut next_id = 0;
        let end = self.read().ids.end();
        loop {
            let mut frame = Encoder::default();
            let contents = self.read();
            for id in contents.known.range(next_id..end).take(DOCUMENTS_PER_STEP) {
                frame.integer(id.into());
                frame.bytes(contents.key_of(id).unwrap_or_default());
                contents.export(id, &mut frame);
                next_id = id + 1;
            }
            drop(contents);
            out.frame(&frame.0)?;
            if frame.0.is_empty() {
                return Ok(());
            }
        }
    }

    fn save_vectors(&self, field: usize, out: &mut Output) -> io::Result<()> {
        let mut saving = None;
        let mut is_done = false;
        while !is_done {
            let mut bytes = Vec::new();
            let contents = self.read();
            let Some(index) = contents.attributes[field].vectors() else { return Ok(()) };
            match &mut saving {
                None => saving = Some(vectors::Saving::begin(index, &mut bytes)?),
                Some(saving) => is_done = saving.advance(index, &mut bytes, VECTORS_PER_STEP)?,
            }
            drop(contents);
            out.raw(&bytes)?;
        }
        Ok(())
    }

    /// Saves the index at a stop, with a journal that spares the next start the scan.
    pub(crate) async fn close(&self, db: &mut Db<'_>, id: u64, saved: Option<Saved>) -> Result<()> {
        let version = db.store().version();
        if self.upkeep.lock().await.is_loading() {
            return Ok(());
        }
        self.begin_noting_keys(db).await?;
        let saved = if self.unsaved_changes(saved) > 0 { self.save(id)? } else { saved };
        let Some((saved, version)) = saved.zip(version) else { return Ok(()) };
        self.begin_journal(db, saved, version).await.map(drop)
    }

    /// Takes over the file, if the index waits for one. A file that is missing, damaged or of
    /// another definition leaves the index empty.
    pub(crate) async fn load(&self, id: u64, store: &Store) -> Option<Saved> {
        let directory = self.space.directory.as_ref()?;
        if !self.upkeep.lock().await.is_loading() {
            return None;
        }
        let schema = Arc::clone(&self.read().schema);
        let loaded = load(directory, id, &schema, &self.space).ok();
        let changed = match &loaded {
            Some((_, saved)) => changed_keys(directory, saved.checksum, &schema, store).await,
            None => None,
        };
        let mut upkeep = self.upkeep.lock().await;
        let mut contents = self.write();
        let saved = loaded.and_then(|(mut loaded, saved)| {
            if !Arc::ptr_eq(&contents.schema, &schema) {
                loaded.extend(&contents.schema, &self.space).ok()?;
            }
            *contents = loaded;
            Some(saved)
        });
        drop(contents);
        if saved.is_none() {
            // A new text index needs its directory for itself.
            _ = std::fs::remove_dir_all(directory);
        }
        upkeep.finish_loading(self, saved.and(changed));
        saved
    }
}

fn load(
    directory: &Path,
    id: u64,
    schema: &Arc<Schema>,
    space: &Space,
) -> Result<(Contents, Saved)> {
    let mut input = Input::open(&directory.join(INDEX_FILE)).map_err(of_io)?;
    if input.frame().map_err(of_io)? != header(id, schema) {
        return Err(DAMAGED);
    }
    let mut contents = Contents::new(schema, space)?;
    load_documents(&mut input, &mut contents)?;
    let manifest = input.frame().map_err(of_io)?;
    if let Some(directory) = space.text_directory().filter(|_| schema.has_text_index()) {
        let text = fulltext::Index::load(schema.text.clone(), directory, &manifest).finish();
        contents.text = Some(text.map_err(of_text)?);
        contents.charge_text();
    }
    for index in contents.attributes.iter_mut().filter_map(|it| it.vectors_mut()) {
        let codec = *index.codec();
        let loaded =
            vectors::Index::load(&mut input.raw, codec, index.algorithm(), u32::MAX, &space.budget);
        *index = loaded.map_err(of_io)?;
    }
    let saved = Saved { checksum: input.checksum, changes: contents.changes };
    let changed: Vec<u32> = Decoder(&input.frame().map_err(of_io)?).list(Decoder::count)?;
    changed.into_iter().try_for_each(|id| forget(&mut contents, id)).map_err(of_io)?;
    contents.ids = IdPool::without(&contents.known);
    Ok((contents, saved))
}

fn load_documents(input: &mut Input, contents: &mut Contents) -> Result<()> {
    let mut document = Document::default();
    loop {
        let frame = input.frame().map_err(of_io)?;
        if frame.is_empty() {
            return Ok(());
        }
        let mut frame = Decoder(&frame);
        while !frame.is_empty() {
            let id = frame.count()?;
            let key = frame.bytes()?;
            document.import(&contents.schema, &mut frame)?;
            // A key may have got a higher id during the save. Then both ids have changed.
            if contents.id_of(key).is_none() {
                contents.restore_key(id, key).map_err(of_io)?;
                contents.update(id, &document, None).map_err(of_io)?;
            }
        }
    }
}

/// Removes an id from all parts, which may have it in different states.
fn forget(contents: &mut Contents, id: u32) -> io::Result<()> {
    if let Some(text) = &mut contents.text {
        text.remove(id);
    }
    for index in contents.attributes.iter_mut().filter_map(|it| it.vectors_mut()) {
        index.remove(id);
    }
    contents.changes += 1;
    let mut absent = Document::default();
    absent.clear(&contents.schema);
    if contents.known.contains(id) { contents.update(id, &absent, None) } else { Ok(()) }
}
