//! [`Model`]: the server, as the agent sees it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use ferrokit_engine::{Clock, Env, Error, ErrorKind, Result};
use tokio::sync::watch;
use tokio::time::sleep;

use super::dice::Dice;
use super::ledger::Ledger;
use super::network::REPLICATION_PORT;
use super::process::Settings;
use super::store::{Change, Key, Store, slot_of};
use crate::wire::{Holdings, Position, Profile, Progress, Publication, decode, encode};
use crate::{Arrival, Backlog, Data, Departure, Duty, Follower, Gate, NodeId, Pass, SlotSet, lock};

const CHUNK_KEYS: usize = 8;
/// What a piece of work on the store takes at most.
const WORK_MILLIS: usize = 10;

pub(super) struct Model {
    pub(super) gate: Arc<Gate>,
    pub(super) state: watch::Sender<State>,
    pub(super) duty: watch::Sender<Duty>,
    pub(super) ledger: Arc<Mutex<Ledger>>,
    pub(super) dice: Dice,
    /// The passes of the commands that run.
    pub(super) passes: Mutex<Vec<Weak<Pass>>>,
    pub(super) messages: Mutex<Vec<Bytes>>,
    pub(super) name: String,
    clock: Arc<dyn Clock>,
    timeout: Duration,
    peer_port: u16,
    unroutable: Option<&'static str>,
    is_intact: bool,
    this: Weak<Self>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) store: Store,
    /// The term in which replicas may connect. Standing by does not end it.
    pub(super) seat: Option<u64>,
    pub(super) acks: BTreeMap<NodeId, Ack>,
    /// The term in which it has last followed.
    pub(super) followed: u64,
    /// As a replica it applies nothing.
    pub(super) lags: bool,
    /// Its disk has no room for further keys.
    pub(super) is_full: bool,
    required: Vec<NodeId>,
}

pub(super) struct Ack {
    pub(super) offset: u64,
    pub(super) heard: Duration,
}

impl State {
    pub(super) fn offset(&self) -> u64 {
        self.store.log.len() as u64
    }

    pub(super) fn has_reached(&self, node: NodeId, offset: u64) -> bool {
        self.acks.get(&node).is_some_and(|ack| ack.offset >= offset)
    }

    pub(super) fn have_required_reached(&self, offset: u64) -> bool {
        self.required.iter().all(|node| self.has_reached(*node, offset))
    }
}

impl Model {
    pub(super) fn new(
        env: &Env,
        settings: &Settings,
        store: Store,
        ledger: Arc<Mutex<Ledger>>,
    ) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            gate: Arc::new(Gate::new(1)),
            is_intact: store.holdings.is_some(),
            state: watch::Sender::new(State { store, ..State::default() }),
            duty: watch::Sender::default(),
            ledger,
            dice: Dice::new(env.random.next_u64()),
            passes: Mutex::default(),
            messages: Mutex::default(),
            name: settings.name.clone(),
            clock: Arc::clone(&env.clock),
            timeout: settings.timeout,
            peer_port: settings.peer_port,
            unroutable: settings.unroutable,
            this: this.clone(),
        })
    }

    pub(super) fn now(&self) -> Duration {
        self.clock.monotonic()
    }

    pub(super) fn write(&self, change: Change) -> Result<()> {
        if !matches!(*self.duty.borrow(), Duty::Lead { .. }) {
            return Err(Error::invalid("write", "the store takes no writes"));
        }
        if self.state.borrow().is_full && !change.added.is_empty() {
            return Err(Error::new(ErrorKind::OutOfSpace, "write", "the disk is full"));
        }
        let change = Change { stamp: self.dice.seed(), ..change };
        self.state.send_modify(|state| state.store.apply(change));
        Ok(())
    }

    pub(super) fn sync(&self) {
        self.state.send_modify(|state| state.store.sync());
    }

    async fn work(&self) {
        sleep(self.dice.millis_below(WORK_MILLIS)).await;
    }

    fn hold(&self, held: &SlotSet, owned: &SlotSet) -> Result<()> {
        let holdings = Some(Holdings {
            held_bounds: held.bounds(),
            owned_bounds: owned.bounds(),
            ..Holdings::default()
        });
        if self.state.borrow().store.holdings == holdings {
            return Ok(());
        }
        self.write(Change { holdings, ..Change::default() })
    }

    fn change_held(&self, change: impl FnOnce(&SlotSet) -> SlotSet) -> Result<()> {
        let held = change(&self.state.borrow().store.held());
        let owned = self.state.borrow().store.owned();
        self.hold(&held, &owned)
    }
}

#[async_trait]
impl Data for Model {
    fn profile(&self, toward: &str) -> Profile {
        Profile {
            host: if self.unroutable == Some(toward) {
                "127.0.0.1".into()
            } else {
                self.name.clone()
            },
            port: REPLICATION_PORT.into(),
            peer_port: self.peer_port.into(),
            timeout_millis: self.timeout.as_millis() as u64,
            ..Profile::default()
        }
    }

    fn is_intact(&self) -> bool {
        self.is_intact
    }

    fn is_blank(&self) -> bool {
        !self.is_intact
    }

    async fn claim(&self) -> Result<SlotSet> {
        Ok(self.state.borrow().store.owned())
    }

    async fn has_keys(&self) -> Result<bool> {
        Ok(!self.state.borrow().store.keys.is_empty())
    }

    async fn assume(&self, duty: Duty) {
        self.work().await;
        let seat = match duty {
            Duty::Lead { term, .. } => Some(term),
            Duty::Follow { .. } => None,
            Duty::StandBy => self.state.borrow().seat,
        };
        if seat != self.state.borrow().seat {
            let mut ledger = lock(&self.ledger);
            if seat.is_some() && ledger.forced.remove(&self.name) {
                self.gate.view().shard().inspect(|shard| ledger.excuse(&shard.slots()));
            }
            self.state.send_modify(|state| {
                state.seat = seat;
                state.acks.clear();
                state.store.is_copy &= seat.is_none();
            });
        }
        self.duty.send_replace(duty);
    }

    async fn begin_term(&self, shard: u64, term: u64) -> Result<()> {
        self.write(Change {
            term: Some(Position { shard, term, offset: 0 }),
            ..Change::default()
        })?;
        self.sync();
        Ok(())
    }

    async fn progress(&self) -> Progress {
        let state = self.state.borrow();
        let position = state.store.position();
        Progress {
            has_data: position.is_some(),
            term: state.followed,
            offset: state.offset(),
            position,
            ..Progress::default()
        }
    }

    fn offset(&self) -> u64 {
        self.state.borrow().offset()
    }

    fn followers(&self) -> Vec<Follower> {
        let follower = |(node, ack): (&NodeId, &Ack)| Follower {
            node: *node,
            offset: ack.offset,
            silence: self.now() - ack.heard,
        };
        self.state.borrow().acks.iter().map(follower).collect()
    }

    fn require(&self, replicas: Vec<NodeId>) {
        self.state.send_modify(|state| state.required = replicas);
    }

    async fn replicated(&self, to: Option<NodeId>) {
        let offset = self.offset();
        let is_reached = |state: &State| match to {
            Some(node) => state.has_reached(node, offset),
            None => state.have_required_reached(offset),
        };
        _ = self.state.subscribe().wait_for(is_reached).await;
    }

    async fn note_owned(&self, slots: &SlotSet) -> Result<SlotSet> {
        let held = &self.state.borrow().store.held() | slots;
        self.hold(&held, slots)?;
        self.work().await;
        Ok(held)
    }

    async fn purge(&self, slots: &SlotSet) -> Result<()> {
        let litter = slots & &self.state.borrow().store.held();
        let keys = self.state.borrow().store.keys_in(&litter);
        for chunk in keys.chunks(CHUNK_KEYS) {
            self.work().await;
            self.write(Change { removed: chunk.to_vec(), ..Change::default() })?;
        }
        self.change_held(|held| held - slots)
    }

    async fn depart(&self, slots: &SlotSet) -> Result<Box<dyn Departure>> {
        self.change_held(|held| held | slots)?;
        let model = self.this.upgrade().unwrap();
        let state = self.state.borrow();
        let unread = state.store.keys_in(slots);
        Ok(Box::new(Departing { model, slots: slots.clone(), unread, seen: state.store.log.len() }))
    }

    async fn arrive(&self, slots: &SlotSet) -> Result<Box<dyn Arrival>> {
        self.purge(slots).await?;
        self.change_held(|held| held | slots)?;
        Ok(Box::new(Arriving(self.this.upgrade().unwrap())))
    }

    fn deliver(&self, publication: &Publication) {
        lock(&self.messages).push(publication.text.clone());
    }
}

struct Departing {
    model: Arc<Model>,
    slots: SlotSet,
    /// The rest of this round.
    unread: Vec<Key>,
    /// The changes from this offset on belong to the next round.
    seen: usize,
}

#[async_trait]
impl Departure for Departing {
    async fn next(&mut self) -> Result<(Bytes, Backlog)> {
        self.model.work().await;
        let store = &self.model.state.borrow().store;
        let keys = self.unread.split_off(self.unread.len().saturating_sub(CHUNK_KEYS));
        let (added, removed) = keys.into_iter().partition(|key| store.keys.contains(key));
        let chunk = encode(&Change { added, removed, ..Change::default() });
        if !self.unread.is_empty() {
            return Ok((chunk, Backlog::Round));
        }
        let changes = store.log.get(self.seen..);
        let changes = changes.ok_or_else(|| Error::invalid("move", "the store was replaced"))?;
        let changed = changes.iter().flat_map(|it| it.added.iter().chain(&it.removed));
        self.unread = changed.copied().filter(|key| self.slots.contains(slot_of(*key))).collect();
        self.seen = store.log.len();
        Ok((chunk, if self.unread.is_empty() { Backlog::Nothing } else { Backlog::Changes }))
    }

    /// Nothing expires here, and nothing is evicted.
    fn freeze(&mut self) {}
}

struct Arriving(Arc<Model>);

#[async_trait]
impl Arrival for Arriving {
    async fn store(&mut self, chunk: Bytes) -> Result<()> {
        self.0.write(decode(chunk)?)
    }

    async fn sync(&mut self) -> Result<()> {
        self.0.work().await;
        self.0.sync();
        Ok(())
    }
}
