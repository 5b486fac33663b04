//! A backup of the cluster at one timestamp.
//!
//! While that timestamp is young, the leader of each range sets a view aside. The views stay on
//! their nodes whatever becomes of the ranges, until the backup ends or its node falls silent.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_cluster::NodeId;
use ferrokit_proto::v1::{BackupResponse, Reason};
use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt, TryStreamExt, try_unfold};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::context::Context;
use super::leader::View;
use super::reads::{Page, read_page};
use super::span::ALL;
use super::wire::request::Call;
use super::wire::{Failure, Outcome, Request, Scan, Span};
use crate::backend::{PAGE, Pages};
use crate::lock;
use crate::store::Store;

const EXPIRY: Duration = Duration::from_secs(30);
const OPENINGS_AT_A_TIME: usize = 32;
/// A change of leader can make the timestamp too old before all views are open.
const TRIES: usize = 3;

/// The views of this node, by backup.
#[derive(Default)]
pub(super) struct Views(Mutex<BTreeMap<u64, Kept>>);

struct Kept {
    /// By the start of their spans.
    views: BTreeMap<Bytes, Arc<Mutex<View>>>,
    prolonged: Instant,
}

struct Backup {
    context: Arc<Context>,
    id: u64,
    timestamp: u64,
    /// What is left to read, and where.
    spans: VecDeque<(Span, NodeId)>,
    nodes: Arc<Mutex<BTreeSet<NodeId>>>,
    /// Dropping it closes the views.
    _is_running: oneshot::Sender<()>,
}

impl Views {
    pub(super) fn keep(&self, backup: u64, span: Span, view: View) {
        let mut backups = lock(&self.0);
        let kept = backups
            .entry(backup)
            .or_insert_with(|| Kept { views: BTreeMap::new(), prolonged: Instant::now() });
        // A repeated request may find a range that has split, or merged.
        kept.views.retain(|start, _| !span.contains(start));
        kept.views.insert(span.start, Arc::new(Mutex::new(view)));
    }

    pub(super) fn prolong(&self, backup: u64) {
        lock(&self.0).entry(backup).and_modify(|kept| kept.prolonged = Instant::now());
    }

    pub(super) fn close(&self, backup: u64) {
        lock(&self.0).remove(&backup);
    }

    pub(super) fn expire(&self) {
        lock(&self.0).retain(|_, kept| kept.prolonged.elapsed() < EXPIRY);
    }

    pub(super) async fn scan(&self, store: &Store, scan: &Scan) -> Outcome {
        let lost = || {
            Failure::refused(Reason::Busy, "a node has lost its part of the backup: begin again")
        };
        let view = |kept: &Kept| {
            kept.views
                .range(..=scan.span().start.clone())
                .next_back()
                .map(|(_, view)| Arc::clone(view))
        };
        let view = lock(&self.0).get(&scan.backup).and_then(view).ok_or_else(lost)?;
        match read_page(store, &view, scan, scan.span().clone(), 0).await? {
            Page::Read { page, .. } => Ok(page),
            Page::Held(_) | Page::Outdated => Err(lost()),
        }
    }
}

pub(super) async fn begin(context: &Arc<Context>) -> Outcome<Pages<BackupResponse>> {
    let mut backup = Backup::open(context).await;
    for _ in 1..TRIES {
        if backup.as_ref().is_err_and(Failure::is_final) {
            backup = Backup::open(context).await;
        }
    }
    Ok(Box::pin(try_unfold(backup?, |mut backup| async move {
        Ok(backup.next_page().await?.map(|page| (page, backup)))
    })))
}

impl Backup {
    async fn open(context: &Arc<Context>) -> Outcome<Self> {
        let (_is_running, has_ended) = oneshot::channel();
        let mut backup = Self {
            context: Arc::clone(context),
            id: context.random.next_u64(),
            timestamp: context.timestamps.take(0, 0).await?,
            spans: VecDeque::new(),
            nodes: Arc::default(),
            _is_running,
        };
        context.runtime.spawn(keep_views(
            Arc::clone(context),
            backup.id,
            Arc::clone(&backup.nodes),
            has_ended,
        ));
        let ranges = lock(&context.routes).spans_over(&ALL);
        let openings =
            stream::iter(ranges).map(|span| backup.open_views(span)).buffered(OPENINGS_AT_A_TIME);
        backup.spans = openings.try_concat().await?.into();
        Ok(backup)
    }

    async fn open_views(&self, mut span: Span) -> Outcome<Vec<(Span, NodeId)>> {
        let mut opened = Vec::new();
        while !span.is_empty() {
            let answer = self
                .context
                .send(&Request::new(&span.start, Call::OpenView(self.scan(&span))))
                .await?;
            lock(&self.nodes).insert(answer.node);
            let rest = answer.rest.unwrap_or_default();
            opened.extend(
                Span::new(&span.start, &rest.start).by_keyspace().map(|span| (span, answer.node)),
            );
            span = rest;
        }
        Ok(opened)
    }

    async fn next_page(&mut self) -> Outcome<Option<BackupResponse>> {
        while let Some((span, node)) = self.spans.pop_front() {
            let page = self
                .context
                .send_to(node, &Request::new(&span.start, Call::ScanView(self.scan(&span))))
                .await?;
            page.rest.into_iter().for_each(|rest| self.spans.push_front((rest, node)));
            if !page.entries.is_empty() {
                let entries = page.entries.into_iter().map(Into::into).collect();
                return Ok(Some(BackupResponse { namespace: span.start[0].into(), entries }));
            }
        }
        Ok(None)
    }

    fn scan(&self, span: &Span) -> Scan {
        Scan {
            span: Some(span.clone()),
            timestamp: self.timestamp,
            is_reverse: false,
            entries: PAGE.entries as u64,
            bytes: PAGE.bytes as u64,
            backup: self.id,
        }
    }
}

async fn keep_views(
    context: Arc<Context>,
    backup: u64,
    nodes: Arc<Mutex<BTreeSet<NodeId>>>,
    mut has_ended: oneshot::Receiver<()>,
) {
    let tell_all = async |call| {
        let request = Request::new(&ALL.start, call);
        let nodes = lock(&nodes).clone();
        join_all(nodes.into_iter().map(|node| context.send_to(node, &request))).await;
    };
    loop {
        tokio::select! {
            _ = &mut has_ended => return tell_all(Call::CloseViews(backup)).await,
            () = sleep(EXPIRY / 6) => tell_all(Call::KeepViews(backup)).await,
        }
    }
}
