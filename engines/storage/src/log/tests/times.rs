//! The times of records, and the position of a time.

use std::time::Duration;

use ferrokit_engine::{Clock, UnixMillis};

use super::*;

type Times = Vec<(Appended, UnixMillis)>;

/// Appends records while the clock advances, by nothing up to hours.
fn append_timed(machine: &SimMachine, log: &Log, count: u64, times: &mut Times) {
    for _ in 0..count {
        let random = random(times.len() as u64);
        let step = [0, 0, 0, 1, 1, 2, 300, 1 << 24][random as usize % 8];
        machine.clock().advance(Duration::from_millis(step));
        let len = if random.is_multiple_of(199) { 40_000 } else { random as usize % 301 };
        let place = log.append(&[&vec![1; len]], Durability::Os).unwrap();
        times.push((place, machine.clock().now()));
        if random.is_multiple_of(7) {
            machine.host().wait(log.sync(Durability::Os)).unwrap();
        }
    }
    machine.host().wait(log.sync(Durability::Synced)).unwrap();
}

fn time_of(machine: &SimMachine, log: &Arc<Log>, place: Appended) -> Option<UnixMillis> {
    let mut reader = log.retain(Some(place.start)).unwrap();
    let mut found = None;
    let mut visit = |_, time, _: &[u8]| {
        found = time;
        Ok(())
    };
    machine.host().wait(reader.next_timed(0, &mut visit)).unwrap();
    found
}

#[test]
fn each_record_has_its_time_also_after_the_clock_is_set_back() {
    let machine = SimMachine::new(1);
    let mut times = Times::new();
    for round in 0..3 {
        let log = open_large(&machine);
        append_timed(&machine, &log, 150, &mut times);
        machine.clock().set_wall(UnixMillis(machine.clock().now().0 - 5000));
        append_timed(&machine, &log, 150, &mut times);
        if round == 1 {
            machine.host().wait(log.close()).unwrap();
        }
    }
    let log = open_large(&machine);
    for (place, time) in &times {
        assert_eq!(time_of(&machine, &log, *place), Some(*time), "{place:?}");
    }
    drop(log);
    let report = Log::inspect(&machine.host(), DIRECTORY, LogPosition(0), &mut |_, _| Ok(()));
    assert_eq!(report.unwrap().times, Some((times[0].1, times[times.len() - 1].1)));
}

#[test]
fn the_position_of_a_time_is_found_with_few_reads() {
    let machine = SimMachine::new(1);
    let host = machine.host();
    let log = open_large(&machine);
    let at = |time: u64| host.wait(log.position_at(UnixMillis(time)));
    assert_eq!(at(u64::MAX).unwrap(), LogPosition(0));
    let mut times = Times::new();
    append_timed(&machine, &log, 6000, &mut times);
    assert!(log.end().0 > 100 * (16 << 10), "a scan would take more than 100 reads");
    for time in times.iter().step_by(61).flat_map(|(_, time)| [time.0 - 1, time.0]) {
        let count = times.partition_point(|(_, its)| its.0 <= time);
        let expected = count.checked_sub(1).map_or(LogPosition(0), |last| times[last].0.end);
        let before = machine.read_count();
        assert_eq!(at(time).unwrap(), expected, "{time}");
        assert!(machine.read_count() - before < 30);
    }
    assert_eq!(at(u64::MAX).unwrap(), log.end());
    log.trim(times[3000].0.start).unwrap();
    assert_eq!(at(times[0].1.0).unwrap_err().kind(), ErrorKind::NotFound);
    assert!(at(times[3000].1.0).unwrap() >= times[3000].0.end);
    let mut stats = Stats::new();
    log.stats_into(&mut stats);
    assert_eq!(stats.get("log_last_record_unix_ms"), Some(times[5999].1.0));
}
