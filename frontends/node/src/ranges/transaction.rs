//! A commit at the node that has received it.
//!
//! Within one range it is one request. Across ranges it is an *attempt*: all ranges but the home
//! prepare their parts side by side, and then the home commits its own part together with the
//! record of the decision. The home resolves the others. This node need not survive any of it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use prost::Message;
use tokio::time::{Instant, sleep};

use super::context::{Context, PATIENCE};
use super::part::Keys;
use super::routes::Routes;
use super::wire::failure::Kind;
use super::wire::request::Call;
use super::wire::{Attempt, Decision, Failure, Outcome, Part, Request, Span};
use crate::lock;

/// The locks of a large attempt are left alone a millisecond longer for so many bytes.
const BYTES_PER_MS: u64 = 1000;
/// A smaller commit is not slow because of its size.
const LARGE_BYTES: usize = 64 << 10;
const FEW_WRITES: usize = 16;
const PAUSE: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// The parts of a commit by the start of their range.
struct Division<'a> {
    whole: &'a Part,
    routes: &'a Routes,
    parts: BTreeMap<Bytes, Part>,
}

impl Context {
    /// Returns the commit's timestamp.
    pub(super) async fn commit(self: &Arc<Self>, mut whole: Part) -> Outcome<u64> {
        let began = Instant::now();
        let mut deadline = began + self.cluster.patience(PATIENCE);
        let mut measured = None;
        let mut priority = None;
        let mut doubt = None;
        let mut pause = PAUSE;
        // With an old start, each of these keys could lie in any of many ranges.
        if whole.writes.len() > FEW_WRITES && whole.has_stamped_keys() {
            self.timestamps.take(0, 0).await?;
        }
        loop {
            whole.start = self.timestamps.newest();
            let priority = *priority.get_or_insert(whole.start);
            let failure = match self.attempt(&whole, priority, measured).await {
                Ok(timestamp) => return Ok(timestamp),
                Err(failure) => failure,
            };
            let may_repeat = match failure.kind() {
                Kind::Refused => false,
                Kind::Unknown => !whole.id.is_empty(),
                Kind::Elsewhere | Kind::Moved | Kind::Yielded => true,
            };
            if failure.kind() == Kind::Unknown {
                doubt = Some(failure.clone());
            }
            // On slow links the locks run out before all parts have arrived, and would do so again.
            let was_too_slow = failure.kind() == Kind::Yielded
                && began.elapsed() > self.lock_patience(&whole)
                && whole.encoded_len() >= LARGE_BYTES;
            if was_too_slow && measured.is_none() {
                measured = Some(began.elapsed());
                deadline += began.elapsed();
            }
            if !may_repeat || Instant::now() >= deadline {
                return Err(doubt.filter(|_| !failure.is_final()).unwrap_or(failure));
            }
            sleep(self.jitter(pause)).await;
            pause = (pause * 2).min(PAUSE_MAX);
            if failure.kind() == Kind::Yielded {
                // The next attempt needs a new start, which is after the home's fence.
                _ = self.timestamps.take(0, 0).await;
            }
        }
    }

    /// Learns from the home what became of an attempt, and tells the ranges of `spans`.
    pub(super) async fn finish(&self, part: &Part, spans: &[Span]) -> Outcome<u64> {
        let timestamp =
            self.send(&Request::new(&part.anchor, Call::Inquire(part.clone()))).await?.timestamp;
        self.resolve(part.attempt_id(), timestamp, spans).await.map(|()| timestamp)
    }

    /// Commits the prepared parts of an attempt at a timestamp, or aborts them for 0.
    pub(super) async fn resolve(
        &self,
        attempt: &[u8],
        timestamp: u64,
        spans: &[Span],
    ) -> Outcome<()> {
        let decision =
            Decision { attempt: Bytes::copy_from_slice(attempt), timestamp, ..Decision::default() };
        let call = Call::Resolve(decision);
        // The range of a span may have split since.
        try_join_all(spans.iter().map(|span| self.send_across(span, &call))).await.map(drop)
    }

    /// How long the locks of an attempt are left alone. It outlasts an election.
    fn lock_patience(&self, whole: &Part) -> Duration {
        let bytes = whole.encoded_len() as u64;
        self.cluster.patience(3) / 2 + Duration::from_millis(bytes / BYTES_PER_MS)
    }

    /// `measured` is the time of earlier attempts that were too slow for their locks.
    async fn attempt(
        self: &Arc<Self>,
        whole: &Part,
        priority: u64,
        measured: Option<Duration>,
    ) -> Outcome<u64> {
        let (home, others) = Division::of(whole, &lock(&self.routes));
        if others.is_empty() {
            let request = Box::new(Request::new(&whole.anchor, Call::Commit(*home)));
            return Ok(self.send(&request).await?.timestamp);
        }
        let patience = measured.map_or_else(|| self.lock_patience(whole), |time| 2 * time);
        Box::pin(self.attempt_across(*home, others, priority, patience)).await
    }

    async fn attempt_across(
        self: &Arc<Self>,
        mut home: Part,
        others: Vec<Part>,
        priority: u64,
        patience: Duration,
    ) -> Outcome<u64> {
        let id = [(); 2].map(|()| self.random.next_u64().to_be_bytes()).concat();
        let patience_ms = patience.as_millis().try_into().unwrap_or(u32::MAX);
        let attempt = Attempt { id: id.into(), priority, patience_ms, prepared: Vec::new() };
        let head = Part { attempt: Some(attempt.clone()), ..home.head() };
        let spans: Vec<_> = others.iter().map(|part| part.span().clone()).collect();

        let prepare = |part: Part| {
            let request = Request::new(
                &part.span().start.clone(),
                Call::Prepare(Part { attempt: head.attempt.clone(), ..part }),
            );
            async move { self.send(&request).await }
        };
        let failures =
            join_all(others.into_iter().map(prepare)).await.into_iter().filter_map(Result::err);
        let failure = match failures
            .min_by_key(|failure| (!failure.is_final(), failure.kind() != Kind::Refused))
        {
            // Without the home's commit, nothing has had an effect.
            Some(failure) if failure.kind() == Kind::Unknown => Failure::no_leader(),
            Some(failure) => failure,
            None => {
                home.attempt = Some(Attempt { prepared: spans.clone(), ..attempt });
                match self.send(&Request::new(&head.anchor, Call::Commit(home))).await {
                    Ok(answer) => return Ok(answer.timestamp),
                    Err(failure) if failure.kind() == Kind::Unknown => {
                        // The home also forgets the decisions that all parts know, so 0 proves nothing.
                        return self
                            .finish(&head, &spans)
                            .await
                            .ok()
                            .filter(|it| *it != 0)
                            .ok_or(failure);
                    }
                    Err(failure) => failure,
                }
            }
        };
        let context = Arc::clone(self);
        let attempt = Bytes::copy_from_slice(head.attempt_id());
        let abortion =
            self.runtime.spawn(async move { context.resolve(&attempt, 0, &spans).await });
        // The failure may be the work of another copy. Copies that only learnt it at the home would
        // take the locks one by one, and a client that keeps resending would never be answered.
        if matches!(failure.kind(), Kind::Refused | Kind::Yielded) && !head.id.is_empty() {
            let earlier =
                self.send(&Request::new(&head.anchor, Call::LookUp(head.clone()))).await?.timestamp;
            if earlier != 0 {
                return Ok(earlier);
            }
        }
        if failure.kind() != Kind::Refused {
            _ = abortion.await;
        }
        Err(failure)
    }
}

impl<'a> Division<'a> {
    /// The home's part, and the others. Each part's span is the hull of its keys.
    fn of(whole: &'a Part, routes: &'a Routes) -> (Box<Part>, Vec<Part>) {
        let hull = whole.hull();
        if routes.is_undivided(&hull) {
            return (Box::new(Part { span: Some(hull), ..whole.clone() }), Vec::new());
        }
        let mut division = Self { whole, routes, parts: BTreeMap::new() };
        division.add(Keys::One(&whole.anchor), |_| ());
        for key in &whole.read_keys {
            division.add(Keys::One(key), |part| part.read_keys.push(key.clone()));
        }
        for span in &whole.read_spans {
            division.add(Keys::Many(span.clone()), |part| part.read_spans.push(span.clone()));
        }
        for span in &whole.write_spans {
            division.add(Keys::Many(span.clone()), |part| part.write_spans.push(span.clone()));
        }
        for write in &whole.writes {
            division.add(write.access(whole.start).0, |part| part.writes.push(write.clone()));
        }
        let mut others: Vec<_> = division.parts.into_values().collect();
        let home = others.iter().position(|part| part.span().contains(&whole.anchor)).unwrap_or(0);
        (Box::new(others.swap_remove(home)), others)
    }

    fn add(&mut self, keys: Keys<'_>, add: impl Fn(&mut Part)) {
        let span = keys.into_span();
        for range in self.routes.spans_over(&span).into_iter().filter(|range| range.overlaps(&span))
        {
            let within = span.within(&range);
            let part = self.parts.entry(range.start).or_insert_with(|| self.whole.head());
            part.span = Some(part.span.take().map_or(within.clone(), |span| span.hull(&within)));
            add(part);
        }
    }
}
