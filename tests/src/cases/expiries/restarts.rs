//! Reports across restarts and crashes.

use ferrokit_engine::{Durability, WriteOptions};

use super::*;
use crate::crash::cuts;

pub(super) fn reopening_neither_loses_nor_repeats_reports(lab: &Lab) {
    let mut world = lab.open();
    for n in 0..300 {
        put_all(&world, KS, [n], after(&world, (1 + n as u64 % 3) * SECOND));
    }
    for round in 0..3 {
        world.reopen();
        let reports = Reports::of(world.engine());
        world.pass_millis(SECOND);
        remove_due(&world);
        reports.expect(KS, (round..300).step_by(3));
    }
}

pub(super) fn a_power_cut_loses_no_report(lab: &Lab) {
    let prepare = || {
        let world = lab.open();
        let reports = Reports::of(world.engine());
        put_all(&world, KS, 0..150, after(&world, SECOND));
        world.settle();
        world.pass_millis(SECOND);
        (world, reports)
    };
    let remove = |world: &World| {
        while world.wait(expiries(world).remove_due(16))? {
            world.wait(world.engine().put(KS, b"k", &[7; 500], None, &world.write_options()))?;
        }
        world.wait(world.engine().close())
    };
    let (world, _reports) = prepare();
    let first = world.sim().io_count();
    remove(&world).unwrap();
    for cut in cuts(lab, 0, world.sim().io_count() - first, lab.cuts / 2) {
        let (mut world, before) = prepare();
        world.sim().crash_at(world.sim().io_count() + cut);
        let _may_fail = remove(&world);
        world.crash(CrashMode::Random(cut));
        let reports = Reports::of(world.engine());
        remove_due(&world);
        let all: BTreeSet<_> = before.take().into_iter().chain(reports.take()).collect();
        assert_eq!(all.len(), 150, "cut at I/O {cut}");
        world.contents(KS);
        assert_eq!(reports.take(), [], "the index has lost entries, cut at I/O {cut}");
    }
}

/// The removal is logged, although the swap and the clear before it need not be durable.
pub(super) fn a_replayed_removal_takes_no_other_entry(lab: &Lab) {
    let options = WriteOptions::with_durability(Durability::Memory);
    for (is_cleared, is_read) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut world = lab.open();
        world.put(&key(0), b"kept");
        put_all(&world, OTHER, [0], after(&world, SECOND));
        world.wait(world.engine().swap_keyspaces(KS, OTHER, &options)).unwrap();
        if is_cleared {
            world.wait(world.engine().clear_keyspace(KS, &options)).unwrap();
            world
                .wait(world.engine().put(KS, &key(0), b"v", after(&world, SECOND), &options))
                .unwrap();
        }
        world.pass_millis(SECOND);
        if is_read {
            assert_eq!(world.get(&key(0)), None);
        }
        remove_due(&world);
        world.put_in(KeyspaceId(2), b"durable", b"v");
        world.crash(CrashMode::DropUnsynced);
        let found = [KS, OTHER].map(|keyspace| world.get_in(keyspace, &key(0)));
        let values: Vec<_> = found.into_iter().flatten().collect();
        assert_eq!(values, [b"kept"], "cleared: {is_cleared}, read: {is_read}");
    }
}

pub(super) fn random_writes_match_a_model(lab: &Lab) {
    let mut world = lab.open();
    let mut reports = Reports::of(world.engine());
    let mut rng = lab.rng();
    let mut model = BTreeMap::<Report, Option<UnixMillis>>::new();
    for round in 0..crate::effort(60, 400) {
        let context = format!("seed {}, round {round}", lab.seed());
        world.pass_millis(rng.below(400) as u64);
        let has_expired = |at: &Option<UnixMillis>| Entry::is_expired_at(*at, world.now());
        let expired: Vec<_> =
            model.iter().filter(|(_, at)| has_expired(at)).map(|(name, _)| name.clone()).collect();
        model.retain(|_, at| !has_expired(at));
        for _ in 0..40 {
            let keyspace = KeyspaceId(rng.below(2) as u32);
            let n = rng.below(150);
            let expire_at = after(&world, 1 + rng.below(3000) as u64).filter(|_| rng.below(4) > 0);
            put_all(&world, keyspace, [n], expire_at);
            model.insert((keyspace, key(n)), expire_at);
        }
        remove_due(&world);
        assert_eq!(reports.take(), expired, "{context}");
        for ((keyspace, _), _) in model.iter().filter(|(_, at)| at.is_some()) {
            assert!(expiries(&world).summary(*keyspace).is_some(), "{context}");
        }
        match rng.below(10) {
            0 => world.reopen_if_durable(),
            1 if world.is_stepped() && lab.factory().durable() => {
                world.put(b"durable", b"v");
                world.crash(CrashMode::ProcessKill);
            }
            2 => world.settle(),
            _ => {}
        }
        reports = Reports::of(world.engine());
        // A crash may repeat reports.
        remove_due(&world);
        reports.take();
    }
}
