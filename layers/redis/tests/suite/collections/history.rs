//! A fixed history of commands that each change several pages, and the states between them.

use std::sync::LazyLock;

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::dump::Contents;
use ferrokit_redis::sets::SetOperation;
use ferrokit_redis::sorted_sets::Interval;
use ferrokit_redis::streams::{
    AddOptions, ConsumerName, GroupPosition, GroupRead, NewId, StreamId,
};
use ferrokit_redis::{Db, End, KeySet, Result};
use ferrokit_storage::sim::SimMachine;

use super::{Case, elements, slices};

/// The first steps make one collection of each type.
pub(super) const FILLING_STEPS: usize = 5;
const KINDS_OF_STEPS: usize = 13;
pub(super) const STEPS: usize = 2 * KINDS_OF_STEPS;
const KEYS: [&[u8]; 7] = [b"list", b"hash", b"set", b"zset", b"stream", b"copy", b"other"];

pub(super) type State = Vec<Option<Contents>>;

/// The state before each step and after the last, in an engine without faults.
pub(super) static STATES: LazyLock<Vec<State>> = LazyLock::new(|| {
    let case = Case::open("memory:", SimMachine::new(0));
    let after = (0..STEPS).map(|number| case.step(number).map(|()| case.state()).unwrap());
    std::iter::once(case.state()).chain(after).collect()
});

impl Case {
    pub(super) fn step(&self, number: usize) -> Result<()> {
        self.run(async |db| step(db, number).await)
    }

    /// The contents of all keys, without what depends on hash seeds and on the time.
    pub(super) fn state(&self) -> State {
        let sorted = |mut strings: Vec<Vec<u8>>| {
            strings.sort();
            Contents::String(strings.join(&b' '))
        };
        let plain = |contents| match contents {
            Contents::Set(members) => sorted(members.iter().map(<[u8]>::to_vec).collect()),
            Contents::Hash(fields) => {
                sorted(fields.pairs().map(|(a, b)| [a, b].concat()).collect())
            }
            Contents::Stream(mut stream) => {
                for consumer in stream.groups.iter_mut().flat_map(|group| &mut group.consumers) {
                    consumer.seen_at = 0;
                    consumer.active_at = None;
                    consumer.pending.iter_mut().for_each(|delivery| delivery.delivered_at = 0);
                }
                Contents::Stream(stream)
            }
            other => other,
        };
        KEYS.iter()
            .map(|key| self.run(async |db| db.peek_contents(key).await).unwrap().map(plain))
            .collect()
    }
}

async fn step(db: &mut Db<'_>, number: usize) -> Result<()> {
    let first = number / KINDS_OF_STEPS * 100;
    let elements = elements(first..first + 150);
    let elements = slices(&elements);
    let pairs: Vec<_> = elements.iter().copied().zip(elements.iter().rev().copied()).collect();
    let scored: Vec<_> =
        (0..).zip(&elements).map(|(at, it)| (*it, f64::from(at * 37 % 100) - 9.5)).collect();
    match number % KINDS_OF_STEPS {
        0 => db.list_push(b"list", End::Front, &elements, false).await.map(drop),
        1 => db.hash_set(b"hash", &pairs).await.map(drop),
        2 => db.set_add(b"set", &elements).await.map(drop),
        3 => db.sorted_set_add(b"zset", &scored, Default::default()).await.map(drop),
        4 => add_and_deliver(db, number as u64, &pairs[..80]).await,
        5 => db.copy(b"zset", (KeyspaceId(0), b"copy"), true).await.map(drop),
        6 => db.list_trim(b"list", 40, -50).await,
        7 => db.hash_remove(b"hash", &elements[..130]).await.map(drop),
        8 => db.sorted_set_remove_range(b"zset", Interval::Ranks(10, 120)).await.map(drop),
        9 => db.rename(b"copy", b"other", false).await.map(drop),
        10 => db.set_combine_into(SetOperation::Union, &[b"set"], b"other").await.map(drop),
        11 => db.list_move((b"list", End::Back), (b"copy", End::Front)).await.map(drop),
        _ => db.delete(&[b"other"]).await.map(drop),
    }
}

async fn add_and_deliver(db: &mut Db<'_>, millis: u64, fields: &[(&[u8], &[u8])]) -> Result<()> {
    let mut scope = db.begin(KeySet::all()).await;
    let mut inside = db.within(&mut scope);
    for field in fields {
        let options = AddOptions { id: NewId::Within(millis), ..AddOptions::default() };
        inside.stream_add(b"stream", &[*field], options).await?;
    }
    let name = ConsumerName { group: &millis.to_be_bytes(), consumer: b"worker" };
    let position = GroupPosition { last_id: Some(StreamId::MIN), entries_read: None };
    inside.stream_create_group(b"stream", name.group, position, false).await?;
    let read = GroupRead { name, count: 70, skips_pending: false, is_retry: false };
    inside.stream_read_group(&[b"stream"], &[None], read, &mut |_| {}).await?;
    db.commit(scope).await
}
