//! A string with a page answers as one under its key does, survives crashes whole, and leaves no
//! page behind.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ferrokit_engine::{Durability, Entry, Env, KeyspaceId, Span, WriteOptions, block_on};
use ferrokit_redis::bits::{BitOperation, BitRange, FieldProgram, RangeUnit};
use ferrokit_redis::paged_strings::INLINE_BYTES_MAX;
use ferrokit_redis::{
    ClientId, Condition, Db, End, Expiry, KeySet, ManyVisitor, RestoreOptions, Result, SetOptions,
    Store, Tally, Transaction,
};
use ferrokit_storage::sim::{CrashMode, SimMachine};
use xxhash_rust::xxh3::xxh3_64;

use super::{Case, OWNERS, PAGES};

const HYBRIDLOG: &str = "hybridlog:data?memory=4MiB&page=64KiB";
const LSM: &str = "lsm:data?memtable=4MiB";
const LONG: usize = INLINE_BYTES_MAX + 100;
const KEYS: [&[u8]; 3] = [b"a", b"b", b"c"];

fn open(url: &str, machine: SimMachine) -> Case {
    let Case { store, host, machine } = Case::open(url, machine);
    Case { store: store.with_paged_strings(), host, machine }
}

/// Runs commands in a transaction whose time stands still, as a script does.
fn transact<T>(
    case: &Case,
    commits: bool,
    commands: impl AsyncFnOnce(&mut Db<'_>) -> Result<T>,
) -> Result<T> {
    case.run(async |db| {
        let store = db.store();
        let mut transaction = Transaction::begin(store, KeySet::all()).await;
        transaction.overlay().freeze_time(store.now());
        let answer = commands(&mut db.at(KeyspaceId(0)).inside(transaction.overlay())).await?;
        if commits {
            transaction.commit(ClientId(0), db.tally()).await?;
        }
        Ok(answer)
    })
}

#[track_caller]
fn assert_no_page_is_left(case: &Case) {
    case.reclaim().unwrap();
    assert_eq!(case.entries(PAGES).len(), 0, "pages are left");
    assert!(case.entries(OWNERS).iter().all(|(key, _)| key.len() != 8), "owners are left");
}

/// The hashes of the values of several keys.
#[derive(Debug, Default)]
struct Hashes([Option<u64>; KEYS.len()]);

impl ManyVisitor for Hashes {
    fn restart(&mut self) {
        *self = Self::default();
    }

    fn visit(&mut self, index: usize, entry: Entry<'_>) {
        self.0[index] = Some(xxh3_64(entry.value) ^ entry.expire_at.map_or(0, |at| at.0));
    }
}

async fn state(db: &mut Db<'_>) -> Result<String> {
    let mut hashes = Hashes::default();
    let found = db.read_many(&KEYS, &mut hashes).await?;
    Ok(format!("{found} {hashes:?}"))
}

/// Runs the command that a number stands for, and returns all that it shows.
async fn command(db: &mut Db<'_>, number: u64) -> String {
    let pick =
        |salt: u64, limit: usize| xxh3_64(&(number << 8 | salt).to_le_bytes()) as usize % limit;
    let key = KEYS[pick(0, 3)];
    let other = KEYS[pick(1, 3)];
    let size = [0, 9, 10, 2000, INLINE_BYTES_MAX - 1, INLINE_BYTES_MAX, LONG, LONG][pick(2, 8)];
    let byte = [0, b'7', 0xFD, 0xFF][pick(3, 4)];
    let value = vec![byte; size];
    let bit = size as u64 * 8 + pick(4, 8) as u64;
    let at = db.now().plus([500, 30_000, 1 << 30][pick(5, 3)]);
    let expiry = [Expiry::Remove, Expiry::Keep, Expiry::At(at)][pick(6, 3)];
    let condition = [Condition::Always, Condition::IfAbsent, Condition::IfPresent][pick(7, 3)];
    let range = BitRange { start: size as i64 - 5, end: None, unit: RangeUnit::Byte };
    let mut seen = None;
    let see = |bytes: Option<&[u8]>| seen = bytes.map(xxh3_64);
    let answer = match pick(8, 28) {
        0..3 => format!("{:?}", db.set(key, &value, None).await),
        3..6 => {
            let options = SetOptions { condition, expiry, gets: pick(9, 2) == 0 };
            format!("{:?}", db.set_with(key, &value, &options, see).await)
        }
        6 => format!("{:?}", db.set_many(&[(key, &value), (other, &value)], false).await),
        7 => format!("{:?}", db.append(key, &value[..size.min(200)]).await),
        8 | 9 => format!("{:?}", db.set_range(key, size, &[byte; 2]).await),
        10 => format!("{:?}", db.set_bit(key, bit, byte != 0).await),
        11 => {
            let text = format!("INCRBY u8 {bit} 3 GET u8 0");
            let program = FieldProgram::parse(text.split(' ').map(str::as_bytes), 1 << 20).unwrap();
            let mut answers = Vec::new();
            format!("{:?} {answers:?}", db.bit_field(key, &program, &mut answers).await)
        }
        12..15 => format!("{:?}", db.rename(key, other, pick(9, 3) == 0).await),
        15 => format!("{:?}", db.move_to(key, KeyspaceId(1)).await),
        16 => format!("{:?}", db.at(KeyspaceId(1)).move_to(key, KeyspaceId(0)).await),
        17 if key != other => format!("{:?}", db.copy(key, (KeyspaceId(0), other), true).await),
        18 => format!("{:?}", db.delete(&[key, other][..1 + pick(9, 2)]).await),
        19 => format!("{:?}", db.get_del(key, see).await),
        20 => format!("{:?}", db.get_ex(key, expiry, see).await),
        21 => format!("{:?}", db.expire(key, at, Default::default()).await),
        22 => format!("{:?} {:?}", db.incr_by(key, 1).await, db.persist(key).await),
        23 => format!("{:?}", db.bit_op(BitOperation::Or, key, &[other]).await),
        24 => match db.dump(key).await.unwrap() {
            Some(payload) => {
                let options = RestoreOptions { replaces: pick(9, 2) == 0, ..Default::default() };
                format!("{:?}", db.restore(other, &payload, &options).await)
            }
            None => String::new(),
        },
        25 => format!("{:?}", db.pf_add(key, &[b"element"]).await),
        26 => format!("{:?}", db.list_push(key, End::Back, &[b"element"], false).await),
        _ => {
            let mut len = None;
            db.peek_parts(key, &[], &mut |parts| len = Some(parts.value_len())).await.unwrap();
            let mut end = Vec::new();
            let mut look = |parts: ferrokit_engine::Parts<'_>| {
                end = parts.span(Span::last(3)).unwrap().to_vec();
            };
            db.peek_parts(key, &[Span::last(3)], &mut look).await.unwrap();
            format!("{len:?} {end:?} {:?}", db.bit_count(key, range).await)
        }
    };
    let info = db.key_info(key).await;
    let reads = (db.strlen(key).await, db.get_bit(key, bit).await);
    format!("{answer} {seen:?} {info:?} {reads:?} {:?}", db.tally().changes)
}

fn follows_a_store_without_pages(url: &str) {
    let cases = [open(url, SimMachine::new(1)), Case::open("memory:", SimMachine::new(1))];
    let mut paged_rounds = 0;
    for round in 0..150 {
        let commands = async |db: &mut Db<'_>| {
            let mut answers = Vec::new();
            for step in 0..4 {
                answers.push(command(db, round * 4 + step).await);
            }
            Ok(answers)
        };
        let [found, expected] = cases.each_ref().map(|case| {
            let answers = match round % 5 {
                0..3 => case.run(commands),
                kind => transact(case, kind == 3 || round % 10 == 4, commands),
            };
            case.machine.clock().advance(Duration::from_millis(200));
            case.reclaim().unwrap();
            (answers.unwrap(), case.run(state).unwrap())
        });
        assert_eq!(found, expected, "round {round}");
        paged_rounds += usize::from(cases[0].entries(OWNERS).len() > 2);
    }
    assert!(paged_rounds > 60, "{paged_rounds}");
    cases[0].run(async |db| db.flush_all().await).unwrap();
    assert_no_page_is_left(&cases[0]);
}

#[test]
fn commands_answer_as_without_pages_on_hybridlog() {
    follows_a_store_without_pages(HYBRIDLOG);
}

#[test]
fn commands_answer_as_without_pages_on_lsm() {
    follows_a_store_without_pages(LSM);
}

#[test]
fn commands_answer_as_without_pages_on_other_engines() {
    ["dash:?capacity=64MiB", "mvcc+memory:"].into_iter().for_each(follows_a_store_without_pages);
}

const STEPS: usize = 9;

fn step(case: &Case, number: usize) -> Result<()> {
    let value = vec![number as u8; LONG];
    let later = Some(ferrokit_engine::UnixMillis(1 << 50));
    match number {
        0 | 1 => case.run(async |db| db.set(b"a", &value, None).await),
        2 => case.run(async |db| db.set(b"a", &value, later).await),
        3 => case.run(async |db| db.rename(b"a", b"b", false).await.map(drop)),
        4 => case.run(async |db| db.set_range(b"a", LONG, b"far").await.map(drop)),
        5 => case.run(async |db| db.append(b"b", b"end").await.map(drop)),
        6 => case.run(async |db| db.set(b"c", b"short", None).await),
        7 => transact(case, true, async |db| {
            db.set_bit(b"c", 8 * LONG as u64, true).await?;
            db.rename(b"c", b"b", false).await?;
            db.set(b"c", &value, None).await
        }),
        _ => case.run(async |db| db.delete(&[b"a"]).await.map(drop)),
    }
}

#[test]
fn a_crash_at_any_io_leaves_whole_commands_and_loses_no_page() {
    let model = Case::open("memory:", SimMachine::new(1));
    let mut states = vec![model.run(state).unwrap()];
    for number in 0..STEPS {
        step(&model, number).unwrap();
        states.push(model.run(state).unwrap());
    }
    for url in [HYBRIDLOG, LSM] {
        for io in 0.. {
            let case = open(url, SimMachine::new(1));
            case.machine.crash_at(case.machine.io_count() + io);
            let succeeds = |it: &usize| case.reclaim().and_then(|()| step(&case, *it)).is_ok();
            let done = (0..STEPS).take_while(succeeds).count();
            let case = open(url, case.machine.crash(CrashMode::Random(io)));
            case.reclaim().unwrap();
            let found = case.run(state).unwrap();
            assert!(states[done..=STEPS.min(done + 1)].contains(&found), "{url}, I/O {io}");
            case.run(async |db| db.delete(&KEYS).await).unwrap();
            assert_no_page_is_left(&case);
            if done == STEPS {
                break;
            }
        }
    }
}

#[test]
fn overwrites_and_deletes_leave_nothing_to_the_reclaimer() {
    let case = open("memory:", SimMachine::new(1));
    let value = vec![1; LONG];
    let rewrite = async |db: &mut Db<'_>| {
        for round in 0..20 {
            db.set(b"a", &value, Some(db.now().plus(1000 + round / 2))).await?;
            db.set(b"b", &value, None).await?;
            db.delete(&[b"b"]).await?;
        }
        Ok(())
    };
    case.run(rewrite).unwrap();
    assert_eq!(case.entries(PAGES).len(), 1);
    transact(&case, true, async |db| {
        rewrite(db).await?;
        db.set(b"b", &value, None).await?;
        db.rename(b"b", b"a", false).await
    })
    .unwrap();
    assert_eq!(case.entries(PAGES).len(), 1);
}

#[test]
fn a_reader_sees_no_edit_under_another_name_and_misses_no_page() {
    let engine = ferrokit_engines::open(&SimMachine::new(1).host(), "memory:").unwrap();
    let store = Store::new(engine, &Env::system()).with_paged_strings();
    let is_done = AtomicBool::new(false);
    let write = async |db: &mut Db<'_>| -> Result<()> {
        for round in 0..600 {
            db.set(b"a", &vec![0; LONG], Some(db.now().plus(1_000_000 + round))).await?;
            db.rename(b"a", b"b", false).await?;
            db.set_bit(b"b", 0, true).await?;
            db.set_bit(b"b", 0, false).await?;
            db.rename(b"b", b"a", false).await?;
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                let mut tally = Tally::default();
                let mut db = store.db(KeyspaceId(0), ClientId(1), &mut tally);
                while !is_done.load(Ordering::Relaxed) {
                    assert!(!block_on(db.get_bit(b"a", 0)).unwrap());
                }
            });
        }
        let written =
            block_on(write(&mut store.db(KeyspaceId(0), ClientId(0), &mut Tally::default())));
        is_done.store(true, Ordering::Relaxed);
        written.unwrap();
    });
}

/// The entries that the first release with paged strings wrote, and a long string of earlier ones.
#[test]
fn the_stored_forms_are_read_and_changed() {
    let case = open("memory:", SimMachine::new(1));
    let inline = vec![b'i'; LONG];
    let entries: [(KeyspaceId, &[u8], &[u8]); 7] = [
        (KeyspaceId(0), b"a", b"\xFD\x00\x01\x02\x03\x04\x05\x06\x07\x08"),
        (PAGES, b"\x01\x02\x03\x04\x05\x06\x07\x08\x00", b"\xFF\xFDtext"),
        (OWNERS, b"\x01\x02\x03\x04\x05\x06\x07\x08", b"a"),
        (OWNERS, b"paged", b""),
        (OWNERS, b"strings", b""),
        (KeyspaceId(0), b"inline", &inline),
        (KeyspaceId(0), b"module", b"\xFD\x01\x01\x02\x03\x04\x05\x06\x07\x08"),
    ];
    let options = WriteOptions::with_durability(Durability::Memory);
    for (keyspace, key, value) in entries {
        case.store.engine().put(keyspace, key, value, None, &options).wait().unwrap();
    }
    case.reclaim().unwrap();
    case.run(async |db| {
        db.append(b"a", b"!").await?;
        assert!(db.get(b"a", |found| assert_eq!(found, b"\xFDtext!")).await?);
        assert_eq!(db.key_info(b"module").await?.unwrap().kind, None);
        assert_eq!(db.append(b"inline", b"!").await?, LONG + 1);
        Ok(())
    })
    .unwrap();
    assert_eq!(case.entries(PAGES).len(), 1);
    case.run(async |db| db.rename(b"inline", b"b", false).await).unwrap();
    assert_eq!(case.entries(PAGES).len(), 2);
    case.run(async |db| db.delete(&KEYS).await).unwrap();
    assert_no_page_is_left(&case);
}

#[test]
fn a_store_that_logs_nothing_keeps_strings_under_their_keys() {
    let case = open(LSM, SimMachine::new(1));
    step(&case, 0).unwrap();
    case.store.set_durability(Durability::Memory).unwrap();
    case.run(async |db| db.append(b"a", b"!").await).unwrap();
    let logged = || case.store.engine().stats().get("log_bytes").unwrap();
    let before = logged();
    case.run(async |db| db.append(b"a", b"!").await).unwrap();
    step(&case, 1).unwrap();
    assert_eq!(logged(), before);
    assert_no_page_is_left(&case);
}
