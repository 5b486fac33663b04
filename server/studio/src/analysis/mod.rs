//! [`Analysis`]: a job that walks the keys with the commands of its user, and sums up their sizes.
//!
//! It goes on while the page is closed, and ends with its session.

mod findings;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use ferrokit_engine::Clock;
use ferrokit_protocol::{Protocol, Reply, parse_integer};
use ferrokit_redis_client::{Requests, tokens};
use hyper::StatusCode;
use tokio::task::{AbortHandle, spawn_local};

use self::findings::Findings;
use crate::connection::{Connection, scalars_of};
use crate::responses::Failure;

const KEYS_AT_ONCE: &[u8] = b"500";

/// The keys to walk.
#[derive(Clone)]
pub(crate) struct Scope {
    pub(crate) database: u32,
    pub(crate) pattern: Vec<u8>,
}

/// Dropping it stops the job.
pub(crate) struct Analysis {
    scope: Scope,
    progress: Rc<RefCell<Progress>>,
    task: AbortHandle,
}

#[derive(Default)]
struct Progress {
    state: State,
    findings: Findings,
    /// The keys that the user may not read.
    skipped: u64,
}

#[derive(Default)]
enum State {
    #[default]
    Running,
    Done,
    Cancelled,
    Failed(String),
}

impl Analysis {
    /// The connection has selected the database.
    pub(crate) fn start(connection: Connection, scope: Scope, clock: Arc<dyn Clock>) -> Self {
        let progress = Rc::<RefCell<Progress>>::default();
        let walk = Walk { connection, pattern: scope.pattern.clone(), clock };
        let shared = Rc::clone(&progress);
        let task = spawn_local(async move {
            let walked = walk.run(&shared).await;
            shared.borrow_mut().state =
                walked.map_or_else(|it| State::Failed(it.text), |()| State::Done);
        });
        Self { scope, progress, task: task.abort_handle() }
    }

    /// What it has found stays.
    pub(crate) fn cancel(&self) {
        self.task.abort();
        let state = &mut self.progress.borrow_mut().state;
        if matches!(state, State::Running) {
            *state = State::Cancelled;
        }
    }

    /// A map in RESP3.
    pub(crate) fn report(&self) -> Vec<u8> {
        let Progress { state, findings, skipped } = &*self.progress.borrow();
        let (state, error) = match state {
            State::Running => ("running", ""),
            State::Done => ("done", ""),
            State::Cancelled => ("cancelled", ""),
            State::Failed(error) => ("failed", error.as_str()),
        };
        let mut reply = Reply::new(Protocol::Resp3, usize::MAX);
        reply.map(5 + Findings::FIELDS);
        let texts = [
            ("state", state.as_bytes()),
            ("error", error.as_bytes()),
            ("pattern", &self.scope.pattern),
        ];
        for (name, text) in texts {
            reply.status(name);
            reply.bulk(text);
        }
        for (name, number) in [("database", self.scope.database.into()), ("skipped", *skipped)] {
            reply.status(name);
            reply.unsigned(number);
        }
        findings.write(&mut reply);
        reply.unsent().to_vec()
    }
}

impl Drop for Analysis {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Walk {
    connection: Connection,
    pattern: Vec<u8>,
    clock: Arc<dyn Clock>,
}

impl Walk {
    async fn run(mut self, progress: &RefCell<Progress>) -> Result<(), Failure> {
        let scan: &[u8] = if self.is_in_cluster().await? { b"CLUSTERSCAN" } else { b"SCAN" };
        let mut cursor = b"0".to_vec();
        loop {
            let began = self.clock.monotonic();
            let words = [scan, &cursor, b"MATCH", &self.pattern, b"COUNT", KEYS_AT_ONCE];
            let page = self.connection.ask(&words).await?;
            let mut strings = scalars_of(&page);
            cursor = strings.next().ok_or_else(unexpected)?.to_vec();
            self.measure(&Vec::from_iter(strings), progress).await?;
            if cursor == b"0" {
                return Ok(());
            }
            // So it takes at most half of one worker.
            tokio::time::sleep(self.clock.monotonic().saturating_sub(began)).await;
        }
    }

    async fn is_in_cluster(&mut self) -> Result<bool, Failure> {
        let hello = self.connection.ask(&[b"HELLO"]).await?;
        Ok(scalars_of(&hello).skip_while(|word| *word != b"mode").nth(1) == Some(b"cluster"))
    }

    /// Neither command counts as an access of the key.
    async fn measure(
        &mut self,
        keys: &[&[u8]],
        progress: &RefCell<Progress>,
    ) -> Result<(), Failure> {
        let mut requests = Requests::default();
        for key in keys {
            requests.add(&[b"TYPE", key]);
            requests.add(&[b"MEMORY", b"USAGE", key]);
        }
        let replies = self.connection.exchange(&requests.bytes, requests.count).await?;
        let mut replies = tokens(&replies);
        let progress = &mut *progress.borrow_mut();
        for key in keys {
            let kind = replies.next().ok_or_else(unexpected)?;
            let size = replies.next().ok_or_else(unexpected)?;
            if let Some(error) = kind.error().or(size.error()) {
                if !error.starts_with(b"NOPERM No permissions to access a key") {
                    let text = String::from_utf8_lossy(error);
                    return Err(Failure::new(StatusCode::BAD_GATEWAY, text));
                }
                progress.skipped += 1;
            } else if kind.elements.or(size.elements).is_some() {
                return Err(unexpected());
            } else if let Some(bytes) = parse_integer(size.text) {
                // A key that is gone has no size.
                progress.findings.add(key, kind.text, bytes.unsigned_abs());
            }
        }
        Ok(())
    }
}

fn unexpected() -> Failure {
    Failure::new(StatusCode::BAD_GATEWAY, "The server has sent an unexpected reply.")
}
