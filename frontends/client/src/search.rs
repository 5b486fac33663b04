//! Tries addresses in order. A silent address that was only learned holds up the next one briefly.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::sleep;

use crate::addresses::Candidate;
use crate::error::{Error, ErrorKind, Result};

/// How long a learned address is tried alone.
const HEAD_START: Duration = Duration::from_millis(200);

/// The first success of `attempt`. Otherwise one error for all, whose kind the URL's addresses decide.
pub(crate) async fn first_success<'a, T, F: Future<Output = Result<T>>>(
    candidates: &'a [Candidate],
    attempt: impl Fn(&'a Candidate) -> F,
) -> Result<T> {
    let mut waiting = candidates.iter();
    let mut running = FuturesUnordered::new();
    let mut awaits_given = false;
    let mut kinds = Vec::new();
    let mut messages = Vec::new();
    loop {
        if !awaits_given && let Some(candidate) = waiting.next() {
            awaits_given = !candidate.is_learned;
            let outcome = attempt(candidate);
            running.push(async move { (candidate, outcome.await) });
        }
        let ended = tokio::select! {
            biased;
            ended = running.next() => ended,
            () = sleep(HEAD_START), if !awaits_given && waiting.len() > 0 => continue,
        };
        let Some((candidate, outcome)) = ended else { break };
        let Err(error) = outcome else { return outcome };
        if !candidate.is_learned {
            awaits_given = false;
            kinds.push(error.kind());
        }
        messages.push(format!("{}: {error}", candidate.address));
    }
    // An address that is unavailable may come back, whatever the others say.
    let kind = kinds.into_iter().min_by_key(|it| *it != ErrorKind::Unavailable);
    Err(Error::new(kind.unwrap_or(ErrorKind::Unavailable), messages.join("; ")))
}
