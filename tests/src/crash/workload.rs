//! [`Workload`]: writes of all kinds and durabilities, and the states that a crash may leave.

use std::collections::BTreeMap;

use ferrokit_engine::{
    Durability, Edit, EditBatch, Entry, KeyRange, KeyspaceId, Op, Parts, Update, WriteBatch,
    WriteOptions, Written,
};

use crate::lab::Offers;
use crate::parts::{edited, random_edit};
use crate::random::Rng;
use crate::world::{Contents, World, key, poll_once, value};

/// The keyspace for writes at [`Durability::Memory`], which have no order with the others.
const MEMORY: KeyspaceId = KeyspaceId(2);

/// One write of the workload.
#[derive(Debug, Clone)]
enum Write {
    Put { keyspace: u32, n: usize, len: usize },
    Delete { keyspace: u32, n: usize },
    Batch(Vec<(u32, usize, Option<usize>)>),
    Append { keyspace: u32, n: usize },
    Edit { keyspace: u32, n: usize, edit: Edit },
    EditBatch(EditBatch),
    DeleteRange { keyspace: u32, from: usize, to: usize },
    Clear { keyspace: u32 },
    Swap,
    Sync,
    Memory { n: usize },
}

/// A write with its durability. It may overlap with the next one.
#[derive(Debug, Clone)]
struct Item {
    write: Write,
    level: Durability,
    pipelined: bool,
}

type State = [Contents; 2];

/// A fixed sequence of writes, and the state after each.
pub(crate) struct Workload {
    items: Vec<Item>,
    /// `states[i]` is the state after the first `i` items.
    states: Vec<State>,
    has_memory_keyspace: bool,
}

/// The progress of a run, in numbers of items.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Acknowledged {
    /// Items that must survive a power failure.
    synced: usize,
    /// Items that must survive the end of the process.
    os: usize,
    /// Items that were started.
    started: usize,
}

/// The number of writes of a workload.
const ITEMS: usize = 170;
const KEYS: usize = 20;

impl Workload {
    pub(crate) fn new(seed: u64, offers: &Offers) -> Self {
        let facts = &offers.capabilities;
        let mut rng = Rng::new(seed);
        let keyspaces = facts.max_keyspaces.min(2);
        let has_memory_keyspace = facts.max_keyspaces > MEMORY.0;
        let mut items = Vec::<Item>::new();
        let mut states = vec![State::default()];
        for index in 0..ITEMS {
            let mut state = states[index].clone();
            let keyspace = rng.below(keyspaces as usize) as u32;
            let n = rng.below(KEYS);
            let write = match rng.below(30) {
                0..=8 => Write::Put { keyspace, n, len: rng.below(250) },
                9..=12 => Write::Delete { keyspace, n },
                13..=16 => Write::Batch(
                    (0..2 + rng.below(9))
                        .map(|_| {
                            let len = (!rng.one_in(4)).then(|| rng.below(150));
                            (rng.below(keyspaces as usize) as u32, rng.below(KEYS), len)
                        })
                        .collect(),
                ),
                19 if facts.bulk => Write::DeleteRange { keyspace, from: n, to: rng.below(KEYS) },
                17..=19 => Write::Append { keyspace, n },
                20 if rng.one_in(3) => Write::Clear { keyspace },
                21 if keyspaces == 2 => Write::Swap,
                22 => Write::Sync,
                // After an unlogged write, an engine may log whole values instead of edits.
                23 if has_memory_keyspace && index > ITEMS / 2 => Write::Memory { n },
                24 if offers.edit_batches => Write::EditBatch(edits_of(&state[0], &mut rng)),
                24.. => {
                    let len = state[keyspace as usize].get(&key(n)).map_or(200, Vec::len);
                    Write::Edit { keyspace, n, edit: random_edit(&mut rng, len, 300) }
                }
                _ => Write::Put { keyspace, n, len: rng.below(60) },
            };
            let strongest = facts.strongest_durability;
            let level = if rng.one_in(2) { strongest } else { strongest.min(Durability::Os) };
            // An edit may have to wait for a read, so an overlapping write could overtake it.
            let is_edit = matches!(write, Write::Edit { .. } | Write::EditBatch(_));
            if let Some(before) = items.last_mut() {
                before.pipelined &= !is_edit;
            }
            apply(&mut state, index, &write);
            items.push(Item { write, level, pipelined: rng.one_in(3) && !is_edit });
            states.push(state);
        }
        Self { items, states, has_memory_keyspace }
    }

    /// Runs the items in order until one fails.
    pub(crate) fn run(&self, world: &World) -> Acknowledged {
        let mut acknowledged = Acknowledged::default();
        let mut index = 0;
        while index < self.items.len() {
            let mut end = index + 1;
            while self.items[end - 1].pipelined && end < self.items.len() && end - index < 4 {
                end += 1;
            }
            if !self.run_group(world, index, end, &mut acknowledged) {
                break;
            }
            index = end;
        }
        acknowledged
    }

    /// Starts items `from..to`, one after the other, then waits for them. Returns `false` if one
    /// fails.
    fn run_group(
        &self,
        world: &World,
        from: usize,
        to: usize,
        acknowledged: &mut Acknowledged,
    ) -> bool {
        let prepared: Vec<Prepared> =
            (from..to).map(|index| Prepared::new(index, &self.items[index])).collect();
        let mut changes: Vec<_> = prepared.iter().map(|p| append(p.index)).collect();
        let mut running: Vec<(usize, Op<'_, Written>)> = Vec::new();
        let mut results = Vec::new();
        for (prepared, change) in prepared.iter().zip(&mut changes) {
            acknowledged.started = prepared.index + 1;
            let mut op = prepared.start(world, change);
            // Some operations take effect only at their first poll.
            match poll_once(&mut op) {
                std::task::Poll::Ready(result) => results.push((prepared.index, result)),
                std::task::Poll::Pending => running.push((prepared.index, op)),
            }
        }
        for (index, op) in running {
            results.push((index, world.wait(op)));
        }
        results.sort_by_key(|(index, _)| *index);
        for (index, result) in results {
            if result.is_err() {
                return false;
            }
            self.acknowledge(index, acknowledged);
        }
        true
    }

    fn acknowledge(&self, index: usize, acknowledged: &mut Acknowledged) {
        let item = &self.items[index];
        if matches!(item.write, Write::Memory { .. }) {
            return;
        }
        // A write without an effect need not reach the log, and need not make earlier ones durable.
        let is_noop = self.states[index] == self.states[index + 1];
        if is_noop && !matches!(item.write, Write::Sync) {
            return;
        }
        let through = index + 1;
        if item.level == Durability::Synced {
            acknowledged.synced = acknowledged.synced.max(through);
        }
        if item.level >= Durability::Os {
            acknowledged.os = acknowledged.os.max(through);
        }
    }

    /// Checks that the recovered engine has one of the allowed states after a crash that writes at
    /// `level` must survive.
    pub(crate) fn check(
        &self,
        world: &World,
        acknowledged: &Acknowledged,
        level: Durability,
        what: &str,
    ) {
        let found: State = [world.contents(KeyspaceId(0)), self.second(world)];
        let least = match level {
            Durability::Synced => acknowledged.synced,
            _ => acknowledged.os.max(acknowledged.synced),
        };
        let allowed = &self.states[least..=acknowledged.started];
        if !allowed.contains(&found) {
            let of_any = self.states.iter().position(|state| *state == found);
            panic!(
                "{what}: {acknowledged:?}; the recovered state is {}; it differs from the newest \
                 allowed one in {}; the last writes were {:#?}",
                of_any.map_or("none the workload passed through".to_owned(), |index| format!(
                    "that after {index} writes"
                )),
                difference(&found, &self.states[acknowledged.started]),
                &self.items[of_any.unwrap_or(least.saturating_sub(3))..acknowledged.started],
            );
        }
        for (id, contents) in found.iter().enumerate() {
            for n in 0..KEYS {
                let by_get = world.get_in(KeyspaceId(id as u32), &key(n));
                assert_eq!(by_get.as_ref(), contents.get(&key(n)), "{what}: get and sweep differ");
            }
            self.check_scan(world, id, contents, what);
        }
        self.check_memory(world, what);
    }

    fn second(&self, world: &World) -> Contents {
        if world.capabilities().max_keyspaces > 1 {
            world.contents(KeyspaceId(1))
        } else {
            Contents::new()
        }
    }

    fn check_scan(&self, world: &World, id: usize, contents: &Contents, what: &str) {
        if world.engine().as_ordered().is_none() || id as u32 >= world.capabilities().max_keyspaces
        {
            return;
        }
        let keyspace = KeyspaceId(id as u32);
        let all = ferrokit_engine::KeyRange::ALL;
        let direction = ferrokit_engine::Direction::Backward;
        let found = crate::world::scan_all(world, world.engine(), keyspace, &all, direction, 7);
        let found: Contents = found.into_iter().collect();
        assert_eq!(&found, contents, "{what}: scan and sweep differ");
    }

    /// Checks the writes at `Memory`. Each may be lost, but no other value may appear.
    fn check_memory(&self, world: &World, what: &str) {
        if !self.has_memory_keyspace {
            return;
        }
        for (found_key, found) in world.contents(MEMORY) {
            let was_written = self.items.iter().enumerate().any(|(index, item)| match item.write {
                Write::Memory { n } => key(n) == found_key && value(index, 20) == found,
                _ => false,
            });
            assert!(was_written, "{what}: {found:?} was never written under {found_key:?}");
        }
    }
}

/// The keys in which two states differ.
fn difference(found: &State, expected: &State) -> String {
    let mut differing = Vec::new();
    for id in 0..found.len() {
        let keys: BTreeMap<_, ()> =
            found[id].keys().chain(expected[id].keys()).map(|key| (key.clone(), ())).collect();
        for (key, ()) in keys {
            let found = found[id].get(&key);
            let expected = expected[id].get(&key);
            if found != expected {
                let show = |value: Option<&Vec<u8>>| {
                    value.map(|v| v[..v.len().min(12)].escape_ascii().to_string())
                };
                differing.push(format!(
                    "{id}/{}: found {:?}, expected {:?}",
                    key.escape_ascii(),
                    show(found),
                    show(expected)
                ));
            }
        }
    }
    format!("{differing:#?}")
}

/// Edits of a few keys of the first keyspace.
fn edits_of(contents: &Contents, rng: &mut Rng) -> EditBatch {
    let mut batch = EditBatch::new();
    for (key, value) in contents.iter().step_by(4) {
        batch.edit(KeyspaceId(0), key, random_edit(rng, value.len(), 300).splices(), None);
    }
    batch
}

fn appended(old: &[u8], index: usize) -> Vec<u8> {
    let mut new = old[..old.len().min(300)].to_vec();
    new.extend_from_slice(format!("+{index}").as_bytes());
    new
}

/// The update of the [`Write::Append`] with this index.
fn append(index: usize) -> impl FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send {
    move |current, out| {
        out.extend_from_slice(&appended(current.map_or(b"", |entry| entry.value), index));
        Update::Put { expire_at: None }
    }
}

fn apply(state: &mut State, index: usize, write: &Write) {
    match write {
        Write::Put { keyspace, n, len } => {
            state[*keyspace as usize].insert(key(*n), value(index, *len));
        }
        Write::Delete { keyspace, n } => {
            state[*keyspace as usize].remove(&key(*n));
        }
        Write::Batch(changes) => {
            for (keyspace, n, len) in changes {
                match len {
                    Some(len) => state[*keyspace as usize].insert(key(*n), value(index, *len)),
                    None => state[*keyspace as usize].remove(&key(*n)),
                };
            }
        }
        Write::Append { keyspace, n } => {
            let old = state[*keyspace as usize].get(&key(*n)).cloned().unwrap_or_default();
            state[*keyspace as usize].insert(key(*n), appended(&old, index));
        }
        Write::Edit { keyspace, n, edit } => {
            let value = state[*keyspace as usize].entry(key(*n)).or_default();
            *value = edited(value, edit);
        }
        Write::EditBatch(batch) => {
            for edit in batch.edits() {
                let value = edited(&state[0][edit.key], &edit.splices.into());
                state[0].insert(edit.key.to_vec(), value);
            }
        }
        Write::DeleteRange { keyspace, from, to } => {
            let range = KeyRange::half_open(&key(*from), &key(*to));
            state[*keyspace as usize].retain(|key, _| !range.contains(key));
        }
        Write::Clear { keyspace } => state[*keyspace as usize].clear(),
        Write::Swap => state.swap(0, 1),
        Write::Sync | Write::Memory { .. } => {}
    }
}

/// An item, with the bytes that its operation borrows.
struct Prepared {
    index: usize,
    write: Write,
    options: WriteOptions,
    key: Vec<u8>,
    value: Vec<u8>,
    batch: WriteBatch,
    range: KeyRange,
}

impl Prepared {
    fn new(index: usize, item: &Item) -> Self {
        let options = WriteOptions::with_durability(item.level);
        let mut prepared = Self {
            index,
            write: item.write.clone(),
            options,
            key: Vec::new(),
            value: Vec::new(),
            batch: WriteBatch::new(),
            range: KeyRange::ALL,
        };
        match &item.write {
            Write::Put { n, len, .. } => {
                prepared.key = key(*n);
                prepared.value = value(index, *len);
            }
            Write::Delete { n, .. } | Write::Append { n, .. } | Write::Edit { n, .. } => {
                prepared.key = key(*n)
            }
            Write::Memory { n } => {
                prepared.key = key(*n);
                prepared.value = value(index, 20);
                prepared.options = WriteOptions::with_durability(Durability::Memory);
            }
            Write::Batch(changes) => {
                for (keyspace, n, len) in changes {
                    let keyspace = KeyspaceId(*keyspace);
                    match len {
                        Some(len) => {
                            prepared.batch.put(keyspace, &key(*n), &value(index, *len), None)
                        }
                        None => prepared.batch.delete(keyspace, &key(*n)),
                    };
                }
            }
            Write::DeleteRange { from, to, .. } => {
                prepared.range = KeyRange::half_open(&key(*from), &key(*to));
            }
            Write::EditBatch(_) | Write::Clear { .. } | Write::Swap | Write::Sync => {}
        }
        prepared
    }

    fn start<'a>(
        &'a self,
        world: &'a World,
        change: &'a mut (dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + 'a),
    ) -> Op<'a, Written> {
        let engine = world.engine();
        let options = &self.options;
        match &self.write {
            Write::Put { keyspace, .. } => {
                engine.put(KeyspaceId(*keyspace), &self.key, &self.value, None, options)
            }
            Write::Memory { .. } => engine.put(MEMORY, &self.key, &self.value, None, options),
            Write::Delete { keyspace, .. } => {
                engine.delete(KeyspaceId(*keyspace), &self.key, options)
            }
            Write::Append { keyspace, .. } => {
                engine.update(KeyspaceId(*keyspace), &self.key, options, change)
            }
            Write::Edit { keyspace, edit, .. } => Op::start(async move {
                let mut change = |_: Option<Parts<'_>>, out: &mut Edit| {
                    out.extend(edit.splices());
                    Update::Put { expire_at: None }
                };
                engine.edit(KeyspaceId(*keyspace), &self.key, &[], options, &mut change).await
            }),
            Write::EditBatch(batch) => {
                engine.as_edit_batches().expect("it is offered").write_edits(batch, options)
            }
            Write::Batch(_) => engine.write(&self.batch, options),
            Write::DeleteRange { keyspace, .. } => {
                let bulk = engine.as_bulk().expect("a capability");
                bulk.delete_range(KeyspaceId(*keyspace), &self.range, options)
            }
            Write::Clear { keyspace } => engine.clear_keyspace(KeyspaceId(*keyspace), options),
            Write::Swap => engine.swap_keyspaces(KeyspaceId(0), KeyspaceId(1), options),
            Write::Sync => engine.sync(options.durability).map(|()| Written::default()),
        }
    }
}
