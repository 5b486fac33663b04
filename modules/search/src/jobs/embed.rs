//! The job that embeds the texts of documents, and stores the vectors in them.
//!
//! Each embedded field has at most one batch at its model, so a slow model delays no other field.

use std::collections::HashMap;
use std::time::Duration;

use ferrokit_embedding::Error;
use ferrokit_json::{self as json, Path};
use ferrokit_module::builtin::Condition;
use ferrokit_module::store::Tally;
use ferrokit_module::{Db, Job, Refusal, Result};

use super::{Alarm, RETRY};
use crate::catalog::{Catalog, Entry, committed};
use crate::embedding::{Running, Vectors, backoff};
use crate::index::{Index, unembedded_text};
use crate::refusals::{self, shown};
use crate::schema::{Embedded, Schema, Source, fingerprint_of};

/// How often the job looks after running batches. New documents gather for as long.
const POLL_TIME: Duration = Duration::from_millis(5);
/// How often it looks at a backlog that the other job may be filling.
const FILLING_TIME: Duration = Duration::from_millis(100);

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
    /// A failure halves the next batch, since its size or one text may be the cause. A success
    /// doubles it.
    texts_max: Option<usize>,
}

struct Batch {
    /// Each key with the fingerprint of its text.
    documents: Vec<(Vec<u8>, u64)>,
    vectors: Running<Vectors>,
}

struct Failure {
    refusal: Refusal,
    retry_after: Option<Duration>,
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self { refusal, retry_after: None }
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
        let Failure { refusal, retry_after } = match self.step(state).await {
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
                Ok(vectors) => self.store_batch(&mut db, &batch.documents, vectors).await?,
                Err(failure) => {
                    state.texts_max = Some(batch.documents.len().div_ceil(2));
                    state.batch = None;
                    return Err(failure);
                }
            }
            let texts_max = state.texts_max.and_then(|texts| texts.checked_mul(2));
            *state = State { next_id: state.next_id, texts_max, ..State::default() };
            self.index.set_embedding_error(self.embedded.field, None);
        }
        self.index.try_catch_up(&mut db, false, Duration::ZERO).await?;
        if self.index.next_unembedded(self.embedded.field, 0).is_none() {
            self.index.set_embedding_error(self.embedded.field, None);
            return Ok(self.index.may_change_unasked().then_some(FILLING_TIME));
        }
        state.batch = self.begin_batch(&mut db, &mut state.next_id, state.texts_max).await?;
        Ok(Some(if state.batch.is_some() || state.next_id > 0 { POLL_TIME } else { FILLING_TIME }))
    }

    /// The vectors of a batch, unless the call has failed or one of them has another length.
    fn usable<'v>(&self, outcome: &'v Result<Vectors, Error>) -> Result<&'v Vectors, Failure> {
        let vectors = outcome.as_ref().map_err(|error| {
            let refusal = refusals::not_embedded(shown(&self.embedded.embedding.model), error);
            Failure { refusal, retry_after: error.retry_after }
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
            let text = match self.job.may_write(Some(&key)) {
                true => unembedded_text(db, (self.schema, self.embedded), &key).await?,
                false => None,
            };
            match text {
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
        Ok((!texts.is_empty()).then(|| Batch { documents, vectors: embedder.begin_batch(texts) }))
    }

    async fn store_batch(
        &self,
        db: &mut Db<'_>,
        documents: &[(Vec<u8>, u64)],
        vectors: &Vectors,
    ) -> Result<()> {
        let field = self.embedded.field;
        for ((key, fingerprint), vector) in documents.iter().zip(vectors) {
            let why = match vector {
                Ok(vector) => match self.store(db, key, *fingerprint, Some(vector)).await {
                    Err(Refusal::Text(why)) if self.job.may_write(None) => why.into_owned(),
                    stored => {
                        stored?;
                        continue;
                    }
                },
                Err(error) => error.to_string(),
            };
            let why = format!("Could not embed the text: {why}");
            self.index.reject(field, key, *fingerprint, why).await;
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
