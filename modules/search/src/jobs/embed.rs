//! The job that embeds the texts of documents, and stores the vectors in them.
//!
//! Each embedded field has at most one batch at its model, so a slow model delays no other field.
//! A text at which the model fails is *postponed*. It is tried again alone, while no other is due.

use std::collections::HashMap;
use std::fmt::Display;
use std::time::Duration;

use ferrokit_embedding::{Error, ErrorKind};
use ferrokit_json::{self as json, Path};
use ferrokit_module::builtin::Condition;
use ferrokit_module::store::Tally;
use ferrokit_module::{Db, Job, Refusal, Result};

use super::{Alarm, RETRY};
use crate::catalog::{Catalog, Entry, committed};
use crate::embedding::{Running, Vectors, backoff};
use crate::index::{Index, Retry, Setback, unembedded_text};
use crate::refusals::{self, shown};
use crate::schema::{Embedded, Schema, Source, fingerprint_of};

/// An endpoint that throttles so many calls in a row may never take a batch of their size.
const THROTTLED_CALLS_MAX: u32 = 8;

/// How often the job looks after running batches. New documents gather for as long.
const POLL_TIME: Duration = Duration::from_millis(5);
/// How often it looks at a backlog that the other job may be filling.
const FILLING_TIME: Duration = Duration::from_millis(100);
/// A postponed text counts as rejected after so many attempts, which take about a minute.
const TEXT_ATTEMPTS: u32 = 8;

pub(crate) async fn embed_documents(mut job: Job<'_>) {
    let store = job.store;
    let Ok(catalog) = Catalog::of(store) else { return };
    // By the id of the index and the number of the field.
    let mut states: HashMap<(u64, usize), State> = HashMap::new();
    while !job.is_stopping() {
        let mut alarm = Alarm::default();
        let listing = catalog.listing(store, &mut Tally::default()).await;
        let listing = listing.inspect_err(|_| alarm.within(RETRY)).unwrap_or_default();
        let mut earlier = std::mem::take(&mut states);
        for Entry { record, index } in listing.entries.values() {
            for embedded in &record.schema.embedded {
                let place = (record.id, embedded.field);
                let state =
                    states.entry(place).or_insert(earlier.remove(&place).unwrap_or_default());
                let schema = &*record.schema;
                alarm.within_if(
                    Field { job: &job, catalog, index, schema, embedded }.turn(state).await,
                );
            }
        }
        if alarm.0 != Some(Duration::ZERO) {
            job.idle(alarm.0).await;
            // The writes of other indexes wake it too.
            super::rest(&mut job, if states.is_empty() { FILLING_TIME } else { POLL_TIME }).await;
        }
    }
}

#[derive(Default)]
struct State {
    batch: Option<Batch>,
    /// The backlog is gone through in rounds, so that no document waits for ever.
    next_id: u32,
    /// In a row.
    failures: u32,
    retry_at: Duration,
    /// A failure halves the next batch, since its size may be the cause. A success doubles it.
    texts_max: Option<usize>,
    /// Why the last text was postponed.
    postponement: Option<String>,
}

struct Batch {
    /// Each key with the fingerprint of its text.
    documents: Vec<(Vec<u8>, u64)>,
    vectors: Running<Vectors>,
    /// The earlier attempts for its texts.
    failures: u32,
}

struct Failure {
    refusal: Refusal,
    retry_after: Option<Duration>,
    is_throttled: bool,
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self { refusal, retry_after: None, is_throttled: false }
    }
}

struct Field<'f> {
    job: &'f Job<'f>,
    catalog: &'f Catalog,
    index: &'f Index,
    schema: &'f Schema,
    embedded: &'f Embedded,
}

impl Field<'_> {
    /// Returns when it wants the next turn without a wake-up.
    async fn turn(&self, state: &mut State) -> Option<Duration> {
        let env = self.job.store.env();
        let now = env.clock.monotonic();
        if now < state.retry_at {
            return Some(state.retry_at - now);
        }
        let Failure { refusal, retry_after, .. } = match self.step(state).await {
            Ok(next_turn) => return next_turn,
            Err(failure) => failure,
        };
        self.index.set_embedding_error(self.embedded.field, Some(refusal.to_string()));
        state.failures += 1;
        let pause = backoff(env, state.failures, retry_after);
        state.retry_at = now + pause;
        Some(pause)
    }

    async fn step(&self, state: &mut State) -> Result<Option<Duration>, Failure> {
        let mut tally = Tally::default();
        let mut db = committed(self.job.store, &mut tally);
        if !self.job.may_write(None) {
            return Ok(Some(FILLING_TIME));
        }
        if let Some(batch) = &state.batch {
            let Some(outcome) = batch.vectors.get() else { return Ok(Some(POLL_TIME)) };
            match self.usable(outcome) {
                // If the device is full, the vectors wait in the batch.
                Ok(vectors) => {
                    self.store_batch(&mut db, batch, vectors, &mut state.postponement).await?;
                }
                Err(failure) => {
                    if !failure.is_throttled || state.failures >= THROTTLED_CALLS_MAX {
                        state.texts_max = Some(batch.documents.len().div_ceil(2));
                    }
                    state.batch = None;
                    return Err(failure);
                }
            }
            state.batch = None;
            state.failures = 0;
            state.texts_max = state.texts_max.and_then(|texts| texts.checked_mul(2));
            self.show_postponement(state);
        }
        self.index.try_catch_up(&mut db, false, Duration::ZERO).await?;
        if self.index.next_unembedded(self.embedded.field, 0).is_none() {
            self.show_postponement(state);
            let mut alarm = Alarm(self.retry_postponed(&mut db, state).await?);
            alarm.within_if(self.index.may_change_unasked().then_some(FILLING_TIME));
            return Ok(alarm.0);
        }
        state.batch = self.begin_batch(&mut db, &mut state.next_id, state.texts_max).await?;
        Ok(Some(if state.batch.is_some() || state.next_id > 0 { POLL_TIME } else { FILLING_TIME }))
    }

    /// Replaces the error of the last failure. While the model works, only a postponed text is one.
    fn show_postponement(&self, state: &mut State) {
        let field = self.embedded.field;
        state.postponement.take_if(|_| self.index.next_postponed(field).is_none());
        self.index.set_embedding_error(field, state.postponement.clone());
    }

    /// Begins a batch of one postponed text, if its time has come. Returns when to look again.
    async fn retry_postponed(
        &self,
        db: &mut Db<'_>,
        state: &mut State,
    ) -> Result<Option<Duration>> {
        let Some((retry, key)) = self.index.next_postponed(self.embedded.field) else {
            return Ok(None);
        };
        let now = self.job.store.env().clock.monotonic();
        if now < retry.at {
            return Ok(Some(retry.at - now));
        }
        let embedder = self.catalog.embedders.of(&self.embedded.embedding)?;
        let Some(text) = self.text_of(db, &key).await?.filter(|text| !text.is_empty()) else {
            return Ok(Some(FILLING_TIME));
        };
        state.batch = Some(Batch {
            documents: vec![(key, fingerprint_of(&text))],
            vectors: embedder.begin_batch(vec![embedder.cut(&text)]),
            failures: retry.failures,
        });
        Ok(Some(POLL_TIME))
    }

    /// The text of a document that lacks its vector, if the job may write that.
    async fn text_of(&self, db: &mut Db<'_>, key: &[u8]) -> Result<Option<String>> {
        if !self.job.may_write(Some(key)) {
            return Ok(None);
        }
        unembedded_text(db, (self.schema, self.embedded), key).await
    }

    /// The vectors of a batch, unless the call has failed or one of them has another length.
    fn usable<'v>(&self, outcome: &'v Result<Vectors, Error>) -> Result<&'v Vectors, Failure> {
        let vectors = outcome.as_ref().map_err(|error| {
            let refusal = refusals::not_embedded(shown(&self.embedded.embedding.model), error);
            Failure { refusal, retry_after: error.retry_after, is_throttled: error.is_throttled }
        })?;
        let wanted = self.embedded.dimensions;
        match vectors.iter().flatten().find(|vector| vector.len() != wanted) {
            Some(wrong) => Err(refusals::other_dimensions(wrong.len(), wanted).into()),
            None => Ok(vectors),
        }
    }

    /// Also removes the vectors of documents that have no text.
    async fn begin_batch(
        &self,
        db: &mut Db<'_>,
        next_id: &mut u32,
        texts_max: Option<usize>,
    ) -> Result<Option<Batch>> {
        let field = self.embedded.field;
        let embedder = self.catalog.embedders.of(&self.embedded.embedding)?;
        if self.index.next_unembedded(field, *next_id).is_none() {
            *next_id = 0;
        }
        let mut documents = Vec::new();
        let mut texts = Vec::new();
        let mut bytes = 0;
        for _ in 0..embedder.limits.batch_texts {
            if texts_max == Some(texts.len()) {
                break;
            }
            let Some((id, key)) = self.index.next_unembedded(field, *next_id) else {
                *next_id = 0;
                break;
            };
            match self.text_of(db, &key).await? {
                None => {}
                Some(text) if text.is_empty() => {
                    self.store(db, &key, fingerprint_of(""), None).await?
                }
                Some(text) => {
                    let cut = embedder.cut(&text);
                    bytes += cut.len();
                    if bytes > embedder.limits.batch_bytes && !texts.is_empty() {
                        break;
                    }
                    texts.push(cut);
                    documents.push((key, fingerprint_of(&text)));
                }
            }
            *next_id = id + 1;
        }
        if texts.is_empty() {
            return Ok(None);
        }
        Ok(Some(Batch { documents, vectors: embedder.begin_batch(texts), failures: 0 }))
    }

    /// Stores the vectors of a batch, and sets the texts aside that have none.
    async fn store_batch(
        &self,
        db: &mut Db<'_>,
        batch: &Batch,
        vectors: &Vectors,
        postponement: &mut Option<String>,
    ) -> Result<()> {
        let env = self.job.store.env();
        let failures = batch.failures + 1;
        let reason = |why: &dyn Display| format!("Could not embed the text: {why}");
        for ((key, fingerprint), vector) in batch.documents.iter().zip(vectors) {
            let setback = match vector {
                Ok(vector) => match self.store(db, key, *fingerprint, Some(vector)).await {
                    Ok(()) => continue,
                    Err(Refusal::Text(why)) if self.job.may_write(None) => {
                        Setback::Rejected(reason(&why))
                    }
                    Err(refusal) => return Err(refusal),
                },
                Err(error) if error.kind == ErrorKind::Unexplained && failures < TEXT_ATTEMPTS => {
                    *postponement = Some(reason(error));
                    let at = env.clock.monotonic() + backoff(env, failures, None);
                    Setback::Postponed(Retry { at, failures })
                }
                Err(error) => Setback::Rejected(reason(error)),
            };
            let field = (self.schema, self.embedded);
            self.index.set_aside(db, field, (key, *fingerprint), setback).await?;
        }
        Ok(())
    }

    /// Stores or removes the vector of a document, if it still has the text of this fingerprint.
    async fn store(
        &self,
        db: &mut Db<'_>,
        key: &[u8],
        fingerprint: u64,
        vector: Option<&[f32]>,
    ) -> Result<()> {
        let mut scope = db.begin(db.key_set([key])).await;
        let mut inside = db.within(&mut scope);
        let text_now = async |db: &mut Db<'_>| {
            let text = unembedded_text(db, (self.schema, self.embedded), key).await?;
            Ok::<_, Refusal>(text.as_deref().map(fingerprint_of))
        };
        if !self.job.may_write(Some(key)) || text_now(&mut inside).await? != Some(fingerprint) {
            return Ok(());
        }
        let stamp = self.embedded.embedding.stamp(fingerprint);
        let contents = vector.map(|vector| (vector, &*stamp));
        let places = [self.embedded.field, self.embedded.stamp];
        match self.schema.definition.source {
            Source::Hash => {
                let names = places.map(|input| self.schema.inputs[input].as_bytes());
                write_to_hash(&mut inside, key, names, contents).await?;
            }
            Source::Json => {
                let paths = places.map(|input| &self.schema.paths[input]);
                write_to_json(&mut inside, key, paths, contents).await?;
            }
        }
        // Otherwise the model would get this text again and again.
        if text_now(&mut inside).await?.is_some() {
            return Err(refusals::VECTOR_NOT_KEPT);
        }
        db.commit(scope).await?;
        self.index.note_embedded(vector.is_some());
        Ok(())
    }
}

async fn write_to_hash(
    db: &mut Db<'_>,
    key: &[u8],
    names: [&[u8]; 2],
    contents: Option<(&[f32], &str)>,
) -> Result<()> {
    let Some((vector, stamp)) = contents else {
        return db.hash_remove(key, &names).await.map(drop);
    };
    let bytes: Vec<u8> = vector.iter().flat_map(|number| number.to_le_bytes()).collect();
    db.hash_set(key, &[(names[0], &bytes), (names[1], stamp.as_bytes())]).await.map(drop)
}

async fn write_to_json(
    db: &mut Db<'_>,
    key: &[u8],
    paths: [&Path; 2],
    contents: Option<(&[f32], &str)>,
) -> Result<()> {
    let Some((vector, stamp)) = contents else {
        json::delete(db, key, paths[0]).await?;
        return json::delete(db, key, paths[1]).await.map(drop);
    };
    // The shortest digits of each `f32` are also valid JSON.
    let vector = json::Value::parse(format!("{vector:?}"))?;
    let stamp =
        json::Value::parse(format!("\"{}\"", stamp.replace('\\', r"\\").replace('"', "\\\"")))?;
    json::set(db, key, paths[0], &vector, Condition::Always).await?;
    json::set(db, key, paths[1], &stamp, Condition::Always).await.map(drop)
}
