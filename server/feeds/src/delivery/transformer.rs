//! [`Transformer`]: runs the function of a courier in a task of its own.
//!
//! A call of Lua's library can block its thread for long. That must not be a thread of the couriers,
//! because writers wait for their turns and their locks.

use std::sync::Arc;

use ferrokit_redis::streams::StreamEntry;
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::system::pool::{Lane, Stop, Task};
use tokio::sync::{mpsc, oneshot};

use super::step::{BATCH_BYTES, bytes_of};
use crate::pipelines::definition::Definition;
use crate::pipelines::transform::{Transform, Verdict};

const FUNCTIONS: Lane = Lane::new("ferrokit-function", 32).spreading();

pub(super) type Judged = Vec<(StreamEntry, Verdict)>;
type Request = (Vec<StreamEntry>, oneshot::Sender<Result<Judged>>);

pub(super) struct Transformer {
    requests: mpsc::Sender<Request>,
    _task: Task,
}

impl Transformer {
    pub(super) fn start(
        services: &Arc<Services>,
        definition: &Definition,
        code: &[u8],
    ) -> Result<Self> {
        let (requests, received) = mpsc::channel(1);
        let function = Function {
            services: Arc::clone(services),
            code: code.to_vec(),
            passes_failures: definition.dead_letters.is_some(),
        };
        let work = async move |stop: Stop| _ = stop.cancels(function.serve(received)).await;
        Ok(Self { requests, _task: services.pool.spawn(FUNCTIONS, work)? })
    }

    /// Returns the first entries with their verdicts: all that can be in one batch.
    pub(super) async fn judge(&self, entries: Vec<StreamEntry>) -> Result<Judged> {
        let (reply, judged) = oneshot::channel();
        // A task that has ended drops the reply.
        _ = self.requests.send((entries, reply)).await;
        judged.await.map_err(|_| Refusal::text("ERR the task of the function has ended"))?
    }
}

struct Function {
    services: Arc<Services>,
    code: Vec<u8>,
    passes_failures: bool,
}

impl Function {
    async fn serve(self, mut requests: mpsc::Receiver<Request>) {
        let mut transform = None;
        while let Some((entries, reply)) = requests.recv().await {
            _ = reply.send(self.judge(&mut transform, entries).await);
        }
    }

    async fn judge(
        &self,
        transform: &mut Option<Transform>,
        entries: Vec<StreamEntry>,
    ) -> Result<Judged> {
        let settings = &self.services.settings;
        let scripts = &self.services.scripts;
        let clock = &*self.services.host.env.clock;
        let transform = match transform {
            Some(transform) => transform,
            absent => absent.insert(Transform::new(&self.code, settings, scripts)?),
        };
        let mut judged = Judged::new();
        let mut bytes = 0;
        for entry in entries {
            ferrokit_redis::pace::pause(clock).await;
            let verdict = transform.apply(&entry, settings, scripts, clock).await?;
            bytes += match &verdict {
                Verdict::Replace(fields) => bytes_of(fields),
                Verdict::Fail(error) => error.len(),
                Verdict::Keep | Verdict::Drop => 0,
            };
            let stalls = matches!(verdict, Verdict::Fail(_)) && !self.passes_failures;
            judged.push((entry, verdict));
            if stalls || bytes >= BATCH_BYTES {
                break;
            }
        }
        Ok(judged)
    }
}
