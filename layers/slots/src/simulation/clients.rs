//! Clients, and what a server does with their commands. Each write also reads all keys of its slot.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::ledger::{Assurance, Write};
use super::model::{Model, State};
use super::store::{Change, Key, keys_of};
use crate::{Intent, Route, SLOTS, Slot, lock};

/// Clients use the first slot of each block of this size.
pub(super) const BLOCK_SLOTS: usize = 1024;
/// A slot has about half as many keys.
const KEYS_MAX: usize = 24;
const PAUSE_MILLIS: usize = 80;
const STALL_MILLIS: usize = 400;
const STALL_RARITY: usize = 12;
const RECHECK_PERIOD: Duration = Duration::from_millis(20);
const WAIT_TIME: Duration = Duration::from_millis(300);

pub(super) fn used_slots() -> impl Iterator<Item = Slot> {
    (0..SLOTS as Slot).step_by(BLOCK_SLOTS)
}

/// A command that has run, and has not been answered.
struct Executed {
    write: Write,
    tenure: u64,
    /// That of the log after it.
    offset: u64,
    audit: Result<(), String>,
}

pub(super) async fn run(model: Arc<Model>) {
    loop {
        sleep(model.dice.millis_below(PAUSE_MILLIS)).await;
        if lock(&model.ledger).are_clients_resting {
            continue;
        }
        let Some(executed) = execute(&model).await else { continue };
        stall_at_times(&model).await;
        if !is_confirmed(&model, executed.tenure).await {
            continue;
        }
        if let Err(why) = &executed.audit {
            lock(&model.ledger).breach.get_or_insert(format!("on {}, {why}", model.name));
        }
        lock(&model.ledger).assure(executed.write, Assurance::Answered);
        if model.dice.one_in(2) && is_replicated(&model, &executed).await {
            lock(&model.ledger).assure(executed.write, Assurance::Replicated);
        }
    }
}

async fn stall_at_times(model: &Model) {
    if model.dice.one_in(STALL_RARITY) {
        sleep(model.dice.millis_below(STALL_MILLIS)).await;
    }
}

async fn execute(model: &Model) -> Option<Executed> {
    let pass = Arc::new(model.gate.pass(0));
    let is_here =
        |slot: &Slot| model.gate.route(&pass, *slot, Intent::Primary, model.now()) == Route::Here;
    let slot = model.dice.pick(&used_slots().filter(is_here).collect::<Vec<_>>())?;
    lock(&model.passes).retain(|pass| pass.strong_count() > 0);
    lock(&model.passes).push(Arc::downgrade(&pass));
    stall_at_times(model).await;

    let mut ledger = lock(&model.ledger);
    let audit = ledger.audit(slot, &model.state.borrow().store.keys);
    let keys: Vec<Key> = model.state.borrow().store.keys.range(keys_of(slot)).copied().collect();
    let write = ledger.begin(slot, keys.get(model.dice.below(KEYS_MAX)).copied());
    let change = match write.is_deletion {
        true => Change { removed: vec![write.key], ..Change::default() },
        false => Change { added: vec![write.key], ..Change::default() },
    };
    model.write(change).ok()?;
    Some(Executed { write, tenure: pass.tenure(), offset: model.state.borrow().offset(), audit })
}

async fn is_confirmed(model: &Model, tenure: u64) -> bool {
    loop {
        match model.gate.confirms(tenure, model.now()) {
            Some(is_confirmed) => return is_confirmed,
            None => sleep(RECHECK_PERIOD).await,
        }
    }
}

/// `WAIT 1`, which also syncs the primary's log.
async fn is_replicated(model: &Model, executed: &Executed) -> bool {
    model.sync();
    let is_reached = |state: &State| {
        let has_any = state.acks.values().any(|ack| ack.offset >= executed.offset);
        has_any && state.have_required_reached(executed.offset)
    };
    let is_reached = timeout(WAIT_TIME, model.state.subscribe().wait_for(is_reached)).await.is_ok();
    is_reached && model.gate.view().tenure() == executed.tenure
}
