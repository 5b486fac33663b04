//! Commands on parts of strings answer as the functions of whole strings do, inside transactions
//! and outside. They log only what they change.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use std::time::Duration;

use ferrokit_engine::{KeyspaceId, UnixMillis};
use ferrokit_redis::bits::{self, BitRange, FieldProgram, RangeUnit};
use ferrokit_redis::{ClientId, Db, KeySet, Store, Tally, Transaction};
use ferrokit_storage::Host;
use ferrokit_storage::sim::SimMachine;

const KEY: &[u8] = b"k";
const LONG: usize = 2 << 20;

fn open(seed: u64) -> (Host, Store) {
    let host = SimMachine::new(seed).host();
    let engine = ferrokit_engines::open(&host, "hybridlog:data?memory=1MiB&page=4KiB").unwrap();
    let store = Store::new(engine, &host.env);
    (host, store)
}

async fn run(store: &Store, is_transaction: bool, commands: impl AsyncFnOnce(&mut Db<'_>)) {
    let client = ClientId::default();
    let mut tally = Tally::default();
    if !is_transaction {
        return commands(&mut store.db(KeyspaceId(0), client, &mut tally)).await;
    }
    let mut transaction = Transaction::begin(store, KeySet::of([(KeyspaceId(0), KEY)])).await;
    commands(&mut store.db(KeyspaceId(0), client, &mut tally).inside(transaction.overlay())).await;
    transaction.commit(client, &mut tally).await.unwrap();
}

/// Runs a random command on the key and on its model.
async fn random_command(db: &mut Db<'_>, model: &mut Vec<u8>) {
    let random = &db.store().env().random;
    let len = model.len();
    let below = |limit: usize| random.next_u64() as usize % limit;
    let at = || [below(3), below(len + 20), (len + below(4)).saturating_sub(2)][below(3)];
    let bytes = |len| (0..len).map(|_| [0, 0x61, 0xF8, 0xFF][below(4)]).collect::<Vec<u8>>();
    let (unit, scale) = [(RangeUnit::Byte, 1), (RangeUnit::Bit, 8)][below(2)];
    let index = || (at() * scale + below(scale)) as i64 * [1, -1][below(2)];
    let range = BitRange { start: index(), end: (below(4) > 0).then(index), unit };
    let offset = (at() * 8 + below(8)) as u64;
    let bit = below(2) == 1;
    let new = bytes(1 + below(9));
    match below(20) {
        0 => {
            *model = bytes([0, 30, 500, 3000, 3000][below(5)]);
            db.set(KEY, model, None).await.unwrap();
        }
        1..3 => {
            model.extend_from_slice(&new);
            assert_eq!(db.append(KEY, &new).await.unwrap(), model.len());
        }
        3..5 => {
            let at = at();
            model.resize(len.max(at + new.len()), 0);
            model[at..][..new.len()].copy_from_slice(&new);
            assert_eq!(db.set_range(KEY, at, &new).await.unwrap(), model.len());
        }
        5..8 => {
            assert_eq!(db.set_bit(KEY, offset, bit).await.unwrap(), bits::get(model, offset));
            model.resize(bits::len_with(len, offset), 0);
            bits::set(model, offset, bit);
        }
        8..11 => {
            let text =
                format!("INCRBY i13 {offset} -77 GET u30 {} SET u9 {} 511", at() * 8, at() * 8 + 3);
            let program = FieldProgram::parse(text.split(' ').map(str::as_bytes), 1 << 20).unwrap();
            let mut found = Vec::new();
            let mut expected = Vec::new();
            db.bit_field(KEY, &program, &mut found).await.unwrap();
            model.resize(program.len_after(len), 0);
            program.run(model, &mut expected);
            assert_eq!(found, expected, "{text}");
        }
        11 => assert!(db.get(KEY, |found| assert!(found == &model[..])).await.unwrap()),
        _ => {
            assert_eq!(db.strlen(KEY).await.unwrap(), len);
            assert_eq!(db.get_bit(KEY, offset).await.unwrap(), bits::get(model, offset));
            assert_eq!(
                db.bit_count(KEY, range).await.unwrap(),
                bits::count(model, range),
                "{range:?}"
            );
            let position = db.bit_position(KEY, bit, range).await.unwrap();
            assert_eq!(position, bits::position(model, bit, range), "{range:?}");
            let end = &model[len.saturating_sub(5)..];
            db.get_range(KEY, -5, -1, |found| assert_eq!(found, end)).await.unwrap();
        }
    }
}

#[test]
fn random_commands_follow_the_model() {
    for seed in 0..4 {
        println!("seed {seed}");
        let (host, store) = open(seed);
        let mut model = Vec::new();
        host.wait(run(&store, false, async |db| db.set(KEY, b"", None).await.unwrap()));
        for round in 0..100 {
            host.wait(run(&store, round % 2 == 0, async |db| {
                for _ in 0..round % 23 {
                    random_command(db, &mut model).await;
                }
            }));
        }
    }
}

#[test]
fn small_changes_of_a_long_string_log_little() {
    let (host, store) = open(1);
    host.wait(run(&store, false, async |db| db.set(KEY, &[0; 100_000], None).await.unwrap()));
    let logged = || store.engine().stats().get("log_bytes").unwrap();
    for is_transaction in [false, true] {
        let before = logged();
        host.wait(run(&store, is_transaction, async |db| {
            db.set_bit(KEY, 400_000, !is_transaction).await.unwrap();
            db.set_range(KEY, 70_000, b"range").await.unwrap();
            db.append(KEY, b"end").await.unwrap();
            assert!(db.expire(KEY, UnixMillis(1 << 50), Default::default()).await.unwrap());
        }));
        assert!((1..500).contains(&(logged() - before)), "{} bytes", logged() - before);
    }
}

/// A long value that expires within a second is copied. One with more time is not, so a transaction
/// that takes as long must fail.
#[test]
fn a_long_value_does_not_silently_expire_inside_a_transaction() {
    for (millis_left, appended) in [(500, Some(LONG + 1)), (1500, None)] {
        let machine = SimMachine::new(1);
        let mut tally = Tally::default();
        let host = machine.host();
        let store = Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &host.env);
        host.wait(async {
            let mut db = store.db(KeyspaceId(0), ClientId(0), &mut tally);
            db.set(KEY, &vec![0; LONG], Some(store.now().plus(millis_left))).await.unwrap();
            let mut transaction = Transaction::begin(&store, db.key_set([KEY])).await;
            transaction.overlay().freeze_time(store.now());
            let mut db = db.inside(transaction.overlay());
            assert_eq!(db.strlen(KEY).await.unwrap(), LONG);
            machine.clock().advance(Duration::from_secs(2));
            assert_eq!(db.append(KEY, b"x").await.ok(), appended);
        });
    }
}
