//! [`Hints`]: which node of a cluster serves a key without forwarding, and the links to those nodes.
//!
//! Calls start all the work, so an idle client does none. No call waits for it.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_proto::v1::{LocateRequest, LocateResponse, Position};
use tokio::task::JoinSet;
use tonic::Code;

use crate::link::Link;
use crate::lock;
use crate::members::Members;
use crate::opener::Opener;
use crate::pool::within;

const REFRESH_PERIOD: Duration = Duration::from_secs(2);
/// A failure suggests that leaders are changing.
const REFRESH_PERIOD_AFTER_FAILURE: Duration = Duration::from_millis(200);
/// Between attempts to open a link. It doubles with each.
const FIRST_OPENING_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_OPENING_PAUSE: Duration = Duration::from_secs(30);

/// A key in the order of all keys.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place<'a> {
    namespace: i32,
    key: &'a [u8],
}

impl<'a> Place<'a> {
    pub(crate) fn new(namespace: i32, key: &'a [u8]) -> Self {
        Self { namespace, key }
    }
}

pub(crate) struct Hints {
    opener: Arc<Opener>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    version: u64,
    members: Members,
    nodes: Vec<Node>,
    /// In the order of the keys.
    spans: Vec<Span>,
    /// The store that gave the hints. Hinted nodes must have it.
    store_id: Bytes,
    last_refresh: Option<Duration>,
    has_failed: bool,
    /// They hold the state weakly, and end with it.
    tasks: JoinSet<()>,
}

struct Span {
    start: Position,
    node: Option<usize>,
}

#[derive(Default)]
struct Node {
    address: String,
    link: Option<Arc<Link>>,
    is_opening: bool,
    next_opening: Duration,
    opening_pause: Duration,
}

impl Hints {
    pub(crate) fn new(opener: Arc<Opener>) -> Self {
        Self { opener, state: Arc::default() }
    }

    /// Each answer with hints also updates the members.
    pub(crate) fn with_members<T>(&self, visit: impl FnOnce(&mut Members) -> T) -> T {
        visit(&mut lock(&self.state).members)
    }

    /// For a store that has replaced the one that gave the hints.
    pub(crate) fn forget(&self) {
        *lock(&self.state) = State::default();
    }

    /// The link to the best node for a key, if it is open. If not, it is opened for later calls.
    pub(crate) fn link(
        &self,
        place: Place<'_>,
        now: Duration,
        ordinary: impl FnOnce() -> Option<Arc<Link>>,
    ) -> Option<Arc<Link>> {
        let mut state = lock(&self.state);
        let index = state.node_of(place)?;
        let node = state.nodes.get_mut(index)?;
        if node.link.is_some() || node.is_opening || now < node.next_opening {
            return node.link.clone();
        }
        node.link = ordinary().filter(|link| link.address == node.address);
        if node.link.is_some() {
            return node.link.clone();
        }
        node.is_opening = true;
        node.opening_pause =
            (2 * node.opening_pause).clamp(FIRST_OPENING_PAUSE, LONGEST_OPENING_PAUSE);
        node.next_opening = now + node.opening_pause;
        let opening = self.open(node.address.clone());
        state.spawn(opening);
        None
    }

    fn open(&self, address: String) -> impl Future<Output = ()> + use<> {
        let opener = Arc::clone(&self.opener);
        let state = Arc::downgrade(&self.state);
        async move {
            let opened = opener.open(&address, opener.options.request_timeout).await;
            if let Some(state) = state.upgrade() {
                lock(&state).finish_opening(&address, opened.ok().map(|(link, _)| link));
            }
        }
    }

    /// Asks `link` for new hints in the background, if it is time.
    pub(crate) fn refresh(&self, link: &Arc<Link>, now: Duration) {
        if !self.opener.options.follows_hints || !link.may_have_hints.load(Ordering::Relaxed) {
            return;
        }
        let mut state = lock(&self.state);
        let period = if state.has_failed { REFRESH_PERIOD_AFTER_FAILURE } else { REFRESH_PERIOD };
        if state.last_refresh.is_some_and(|last| now < last + period) {
            return;
        }
        state.last_refresh = Some(now);
        state.has_failed = false;
        let locating = self.locate(Arc::clone(link), state.version);
        state.spawn(locating);
    }

    fn locate(&self, link: Arc<Link>, version: u64) -> impl Future<Output = ()> + use<> {
        let state = Arc::downgrade(&self.state);
        let patience = self.opener.options.request_timeout;
        async move {
            let request = link.request(LocateRequest { version });
            let answer = within(patience, link.cluster_stub().locate(request)).await;
            let Some(state) = state.upgrade() else { return };
            match answer {
                Ok(answer) if answer.get_ref().version == version => {}
                Ok(answer) => lock(&state).replace(answer.into_inner(), &link),
                Err(status) if status.code() == Code::Unimplemented => {
                    link.may_have_hints.store(false, Ordering::Relaxed);
                }
                Err(_) => lock(&state).has_failed = true,
            }
        }
    }

    /// Keeps calls away from a link that has failed.
    pub(crate) fn note_failure(&self, link: &Arc<Link>, now: Duration) {
        let mut state = lock(&self.state);
        state.has_failed = true;
        for node in &mut state.nodes {
            if node.link.take_if(|current| Arc::ptr_eq(current, link)).is_some() {
                node.next_opening = now + FIRST_OPENING_PAUSE;
            }
        }
    }
}

impl State {
    fn node_of(&self, place: Place<'_>) -> Option<usize> {
        let has_begun = |span: &Span| Place::new(span.start.namespace, &span.start.key) <= place;
        let index = self.spans.partition_point(has_begun).checked_sub(1)?;
        self.spans[index].node
    }

    fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        while self.tasks.try_join_next().is_some() {}
        self.tasks.spawn(task);
    }

    fn finish_opening(&mut self, address: &str, link: Option<Link>) {
        let Some(node) = self.nodes.iter_mut().find(|node| node.address == address) else { return };
        node.is_opening = false;
        node.link = link.filter(|link| link.store_id == self.store_id).map(Arc::new);
        if node.link.is_some() {
            node.opening_pause = Duration::ZERO;
        }
    }

    /// Keeps the links to the nodes that are still listed.
    fn replace(&mut self, answer: LocateResponse, source: &Link) {
        self.members.update(&answer);
        let mut known = std::mem::take(&mut self.nodes);
        for address in answer.addresses {
            let node = match known.iter().position(|node| node.address == address) {
                Some(index) => known.swap_remove(index),
                None => Node { address, ..Node::default() },
            };
            self.nodes.push(node);
        }
        let spans = answer.hints.into_iter().map(|hint| Span {
            start: hint.start.unwrap_or_default(),
            node: hint.address.map(|index| index as usize),
        });
        self.spans = spans.collect();
        self.version = answer.version;
        self.store_id = source.store_id.clone();
    }
}
