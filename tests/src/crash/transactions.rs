//! Crashes among transactions. Each survives whole or not at all, acknowledged ones survive, and
//! refused ones leave nothing. Sequence numbers go on rising after the recovery.

use ferrokit_engine::{
    Durability, ErrorKind, Result, Sequence, Transaction, TransactionOptions, UnixMillis,
    WriteOptions,
};
use ferrokit_storage::sim::CrashMode;

use super::cuts;
use crate::lab::Lab;
use crate::world::{Contents, KS, World, key, read_entry, try_read_entry, value};

const TRANSACTIONS: usize = 40;
const KEYS: usize = 12;
const CUTS: u64 = 16;

/// What a run has been promised when it ends.
#[derive(Default)]
struct Progress {
    acknowledged: Contents,
    /// The state after the last commit that was started.
    attempted: Contents,
    sequence: Option<Sequence>,
}

pub(super) fn check_cuts(lab: &Lab, modes: fn(u64) -> Vec<CrashMode>, level: Durability) {
    let options = WriteOptions::with_durability(level);
    let world = lab.open();
    let first = world.sim().io_count();
    run(lab, &world, &options, &mut Progress::default()).unwrap();
    let last = world.sim().io_count();
    drop(world);
    assert!(last > first, "a durable engine does I/O");
    // A regular sample could always hit the same I/O of a commit, so its places are shifted.
    let mut rng = lab.rng();
    for place in cuts(lab, first, last + 1, CUTS) {
        let place = if lab.is_soak() { place } else { place + rng.below(3) as u64 };
        let what = format!("seed {}, cut at I/O {place} of {first}..{last}", lab.seed());
        let mut world = lab.open();
        let mut progress = Progress::default();
        world.sim().crash_at(place);
        if let Err(error) = run(lab, &world, &options, &mut progress) {
            assert!(world.sim().is_frozen(), "{what}: before the crash: {error}");
        }
        world.sim().freeze();
        world.drop_engine();
        for mode in modes(place) {
            let mut after = world.after_crash(lab, mode);
            // The order of commits must not rest on the clock.
            after.set_clock(UnixMillis(after.now().0.saturating_sub(3_600_000)));
            after.open_again();
            check(&after, &progress, &options, &format!("{what}, {mode:?}"));
        }
    }
}

fn begin(world: &World) -> Result<Box<dyn Transaction>> {
    let isolation = world.capabilities().transactions.expect("a capability");
    let transactions = world.engine().as_transactions().expect("a capability");
    world.wait(transactions.begin(&TransactionOptions { isolation }))
}

/// Commits transactions until one fails. Each wins against another one.
fn run(lab: &Lab, world: &World, options: &WriteOptions, progress: &mut Progress) -> Result<()> {
    let mut rng = lab.rng();
    let seed = lab.seed();
    for number in 0..TRANSACTIONS {
        let mut winner = begin(world)?;
        let mut loser = begin(world)?;
        let mut state = progress.acknowledged.clone();
        let first = rng.below(KEYS);
        try_read_entry(world, &*loser, KS, &key(first))?;
        loser.put(KS, &key(rng.below(KEYS)), b"refused", None)?;
        loser.put(KS, &key(first), b"refused", None)?;
        for n in 0..2 + rng.below(5) {
            let name = key((first + n) % KEYS);
            if n > 0 && rng.one_in(4) {
                winner.delete(KS, &name)?;
                state.remove(&name);
            } else {
                let new = value(number, rng.below(250));
                winner.put(KS, &name, &new, None)?;
                state.insert(name, new);
            }
        }
        progress.attempted.clone_from(&state);
        let sequence = world.wait(winner.commit(options))?.sequence;
        let rises = !world.capabilities().sequence_numbers || sequence > progress.sequence;
        assert!(rises, "seed {seed}: {sequence:?} follows {:?}", progress.sequence);
        progress.acknowledged = state;
        progress.sequence = sequence;
        match world.wait(loser.commit(options)) {
            Ok(_) => panic!("seed {seed}: two conflicting transactions committed"),
            Err(error) if error.kind() == ErrorKind::Conflict => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn check(world: &World, progress: &Progress, options: &WriteOptions, what: &str) {
    let mut transaction = begin(world).expect(what);
    let mut found = Contents::new();
    let mut newest = progress.sequence;
    for name in (0..KEYS).map(key) {
        if let Some(entry) = read_entry(world, &*transaction, KS, &name) {
            newest = newest.max(entry.sequence);
            found.insert(name, entry.value);
        }
    }
    if found != progress.attempted {
        assert_eq!(found, progress.acknowledged, "{what}: a transaction is lost or torn");
    }
    transaction.put(KS, &key(0), b"after", None).expect(what);
    let sequence = world.wait(transaction.commit(options)).expect(what).sequence;
    if world.capabilities().sequence_numbers {
        assert!(sequence > newest, "{what}: {sequence:?} follows {newest:?}");
    }
    found.insert(key(0), b"after".to_vec());
    assert_eq!(world.contents(KS), found, "{what}: after another commit");
}
