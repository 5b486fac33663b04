use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};

use ferrokit_fulltext::{Field, Index, Language, Limits, Options, Query, Schema, StopWords, Task};

/// So that a few documents make many segments, in memory and in files.
pub(crate) const SMALL: Limits =
    Limits { buffer_documents: 8, buffer_bytes: 1 << 20, memory_segment_bytes: 6000 };

/// A directory that does not exist yet, and is removed at the end.
pub(crate) struct Scratch(pub(crate) PathBuf);

impl Scratch {
    pub(crate) fn new() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let name = format!("fulltext-{}-{number}", std::process::id());
        Self(PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name))
    }

    pub(crate) fn files(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(&self.0).into_iter().flatten();
        let mut files: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
        files.sort();
        files
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.files().iter().map(|path| path.metadata().unwrap().len()).sum()
    }

    pub(crate) fn index(&self) -> Index {
        let mut index = Index::new(schema(1), Some(self.0.clone()));
        index.set_limits(SMALL);
        index
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

pub(crate) fn schema(fields: usize) -> Schema {
    Schema::new(vec![Field::default(); fields], StopWords::default())
}

pub(crate) fn put(index: &mut Index, id: u32, text: &str) {
    index.insert(id, index.schema().analyze([(0, text)], Language::ENGLISH, 1.0));
}

pub(crate) fn index_of(texts: &[&str]) -> Index {
    let mut index = Index::new(schema(1), None);
    (0..).zip(texts).for_each(|(id, text)| put(&mut index, id, text));
    index
}

pub(crate) fn merge_all(index: &mut Index) {
    while let Some(merge) = index.plan_merge() {
        index.install(&merge.finish().unwrap());
    }
}

/// Saves and commits. Returns the manifest.
pub(crate) fn save(index: &Index) -> Vec<u8> {
    let saved = index.snapshot().save().finish().unwrap();
    let manifest = saved.manifest().to_vec();
    saved.commit();
    manifest
}

pub(crate) fn word(text: &str) -> Query {
    Query::Word(text.to_owned())
}

pub(crate) fn phrase(text: &str) -> Query {
    Query::Phrase(ferrokit_fulltext::words(text))
}

pub(crate) fn found(index: &Index, query: &Query) -> Vec<u32> {
    found_with(index, query, &Options::default())
}

pub(crate) fn found_with(index: &Index, query: &Query, options: &Options) -> Vec<u32> {
    index.snapshot().matches(query, options, None).finish().unwrap().iter().collect()
}

pub(crate) fn count_steps<T>(mut task: Task<'_, T>) -> usize {
    1 + std::iter::repeat_with(|| task.step()).take_while(Option::is_none).count()
}
