//! [`Embedder`]: calls a model on threads of its own, since a call blocks for long.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_lock::{OnceCell, Semaphore};
use ferrokit_embedding::{Error, ErrorKind, Limits, Model};
use ferrokit_module::env::Env;
use ferrokit_module::pace::before;

/// The attempts for the text of a query.
const QUERY_ATTEMPTS: u32 = 3;
const BACKOFF_MIN: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// A model that fails at this too has a fault of its own.
const HARMLESS_TEXT: &str = "test";

/// For each text its vector, or why the model has made none.
pub(crate) type Vectors = Vec<Result<Vec<f32>, Error>>;

/// Gets its outcome from another thread. Dropping it does not end the call.
pub(crate) type Running<T> = Arc<OnceCell<Result<T, Error>>>;

pub(crate) struct Embedder {
    pub(super) model: Box<dyn Model>,
    pub(crate) limits: Limits,
    pub(super) failures: AtomicU64,
    queries: Arc<Semaphore>,
    env: Env,
}

/// The wait after so many failures in a row. It is random, so that callers spread out.
pub(crate) fn backoff(env: &Env, failures: u32, asked_for: Option<Duration>) -> Duration {
    let longest = BACKOFF_MAX.min(BACKOFF_MIN * (1 << failures.saturating_sub(1).min(10)));
    let thousandths = 750 + (env.random.next_u64() % 250) as u32;
    asked_for.unwrap_or_default().max(longest * thousandths / 1000)
}

impl Embedder {
    pub(super) fn new(model: Box<dyn Model>, limits: Limits, env: Env) -> Self {
        let queries = Arc::new(Semaphore::new(limits.concurrency));
        Self { model, limits, failures: AtomicU64::new(0), queries, env }
    }

    /// The part of a text that the model gets.
    pub(crate) fn cut(&self, text: &str) -> String {
        let mut ends = (0..=self.limits.text_bytes.min(text.len())).rev();
        text[..ends.find(|end| text.is_char_boundary(*end)).unwrap_or(0)].to_owned()
    }

    /// Begins to embed the texts of documents.
    pub(crate) fn begin_batch(self: &Arc<Self>, texts: Vec<String>) -> Running<Vectors> {
        self.begin(move |model| embed_each(model, &Vec::from_iter(texts.iter().map(|it| &**it))))
    }

    /// Embeds the text of a query. The time limit covers the wait for a turn, and all attempts.
    pub(super) async fn embed_query(self: &Arc<Self>, text: &str) -> Result<Vec<f32>, Error> {
        let deadline = self.env.clock.monotonic() + self.limits.timeout;
        let attempts = self.attempt_until(self.cut(text), deadline);
        let mut timeout = self.env.timer.sleep(self.limits.timeout);
        let too_late = || Err(Error::new(ErrorKind::Passing, "no answer within timeout_ms"));
        before(timeout.as_mut(), attempts).await.unwrap_or_else(too_late)
    }

    async fn attempt_until(
        self: &Arc<Self>,
        text: String,
        deadline: Duration,
    ) -> Result<Vec<f32>, Error> {
        let mut failures = 0;
        loop {
            let turn = self.queries.acquire_arc().await;
            let text = text.clone();
            let running = self.begin(move |model| {
                let _turn = turn;
                Ok(model.embed(&[&text])?.pop().unwrap_or_default())
            });
            let error = match running.wait().await {
                Ok(vector) => return Ok(vector.clone()),
                Err(error) => error.clone(),
            };
            failures += 1;
            let pause = backoff(&self.env, failures, error.retry_after);
            let has_time = self.env.clock.monotonic() + pause < deadline;
            let may_pass = matches!(error.kind, ErrorKind::Passing | ErrorKind::Unexplained);
            if !may_pass || failures == QUERY_ATTEMPTS || !has_time {
                return Err(error);
            }
            self.env.timer.sleep(pause).await;
        }
    }

    fn begin<T: Send + Sync + 'static>(
        self: &Arc<Self>,
        call: impl FnOnce(&dyn Model) -> Result<T, Error> + Send + 'static,
    ) -> Running<T> {
        let running = Running::default();
        let place = Arc::clone(&running);
        let embedder = Arc::clone(self);
        let run = move || {
            let outcome = catch_unwind(AssertUnwindSafe(|| call(&*embedder.model)));
            let panicked = |_| Err(Error::new(ErrorKind::Lasting, "the model has panicked"));
            let outcome = outcome.unwrap_or_else(panicked);
            embedder.failures.fetch_add(outcome.is_err().into(), Ordering::Relaxed);
            _ = place.set_blocking(outcome);
        };
        match self.env.spawner.spawn("search-embedder", Box::new(run)) {
            Ok(_detached) => running,
            Err(error) => Arc::new(Err(Error::new(ErrorKind::Passing, error)).into()),
        }
    }
}

/// An endpoint fails a whole request for one text, or for its size. Halving it finds out which.
fn embed_each(model: &dyn Model, texts: &[&str]) -> Result<Vectors, Error> {
    let error = match model.embed(texts) {
        Err(error) if matches!(error.kind, ErrorKind::Rejected | ErrorKind::Unexplained) => error,
        vectors => return Ok(vectors?.into_iter().map(Ok).collect()),
    };
    model.embed(&[HARMLESS_TEXT])?;
    if texts.len() == 1 {
        return Ok(vec![Err(error)]);
    }
    let (first, second) = texts.split_at(texts.len() / 2);
    Ok([embed_each(model, first)?, embed_each(model, second)?].concat())
}
