//! A log keeps its history id exactly while no position can have meant another record.

use super::*;

fn fork_of(log: &Log) -> Option<(HistoryId, LogPosition)> {
    log.history().forks().next().map(|fork| (fork.previous, fork.position))
}

/// Returns a closed log of several segments, and its history.
fn closed() -> (SimMachine, History) {
    let machine = SimMachine::new(1);
    let (log, _) = open(&machine).unwrap();
    assert_eq!(fork_of(&log), None);
    for _ in 0..5 {
        write(&machine, &log, &[1; 2000]);
    }
    machine.host().wait(log.close()).unwrap();
    (machine.crash(CrashMode::DropUnsynced), log.history())
}

#[test]
fn the_history_is_kept_over_orderly_restarts() {
    let (machine, history) = closed();
    for appends in [false, false, true, false] {
        let (log, _) = open(&machine).unwrap();
        assert_eq!(log.history(), history);
        if appends {
            append(&log, b"more", Durability::Memory);
        }
        machine.host().wait(log.close()).unwrap();
    }
    let report = Log::inspect(&machine.host(), DIRECTORY, LogPosition(0), &mut |_, _| Ok(()));
    assert_eq!(report.unwrap().history, Some(history));
    assert_ne!(open(&SimMachine::new(2)).unwrap().0.history().id(), history.id());
}

/// The lost records leave no trace: the log ends in the closing mark again.
#[test]
fn a_tail_that_is_lost_right_after_an_orderly_restart_changes_the_history() {
    let (machine, history) = closed();
    let (log, _) = open(&machine).unwrap();
    let end = log.end();
    let (lost, _) = write(&machine, &log, b"seen by a replica");
    let (log, _) = open(&machine.crash(CrashMode::DropUnsynced)).unwrap();
    assert_eq!(fork_of(&log), Some((history.id(), end)));
    assert!(log.history().contains(history.id(), end));
    assert!(!log.history().contains(history.id(), lost.end));
    let mut stats = Stats::new();
    log.stats_into(&mut stats);
    assert_eq!(stats.label("log_history"), Some(&*log.history().id().to_string()));
    assert_eq!(stats.label("log_previous_history"), Some(&*history.id().to_string()));
    assert_eq!(stats.get("log_fork_position"), Some(end.0));
}

/// What a replica may have seen: all records up to each one, with the id at that time.
#[test]
fn no_history_claims_records_that_it_lacks_after_any_crashes() {
    for seed in 0..40 {
        let mut machine = SimMachine::new(seed);
        let mut seen: Vec<(HistoryId, Records)> = Vec::new();
        for round in 0..6 {
            let choice = random(seed << 8 | round);
            if choice.is_multiple_of(3) {
                machine.crash_at(machine.io_count() + choice / 3 % 12);
            }
            if let Ok((log, mut records)) = open(&machine) {
                for (id, earlier) in &seen {
                    for (index, record) in earlier.iter().enumerate() {
                        let is_claimed = log.history().contains(*id, record.0.end);
                        let is_kept = records.get(index) == Some(record);
                        assert!(is_kept || !is_claimed, "seed {seed}, round {round}");
                    }
                }
                if let Some((id, _)) = seen.last() {
                    assert!(log.history().contains(*id, LogPosition(0)), "seed {seed}");
                }
                work(&machine, &log, choice, choice % 5, &mut records);
                if choice % 7 < 3 {
                    let _ = machine.host().wait(log.close());
                }
                seen.push((log.history().id(), records));
            }
            machine = machine.crash(CrashMode::Random(choice));
        }
    }
}

#[test]
fn the_last_six_histories_are_remembered() {
    let mut machine = SimMachine::new(1);
    let mut ends = Vec::new();
    for _ in 0..8 {
        let (log, _) = open(&machine).unwrap();
        ends.push((log.history().id(), write(&machine, &log, b"x").0.end));
        machine = machine.crash(CrashMode::ProcessKill);
    }
    let history = open(&machine).unwrap().0.history();
    let known: Vec<bool> = ends.iter().map(|(id, end)| history.contains(*id, *end)).collect();
    assert_eq!(known, [false, false, true, true, true, true, true, true]);
}

#[test]
fn a_log_that_starts_over_leaves_its_history_where_it_ended() {
    let (machine, history) = closed();
    let end = open(&machine.crash(CrashMode::KeepAll)).unwrap().0.end();
    let (log, _) = open_from(&machine.crash(CrashMode::KeepAll), LogPosition(end.0 + 5)).unwrap();
    assert_eq!(fork_of(&log), Some((history.id(), end)));
}

#[test]
fn a_copy_of_a_closed_log_takes_its_own_history() {
    let (machine, history) = closed();
    let fs = machine.fs();
    for entry in fs.list(DIRECTORY).unwrap() {
        let path = format!("{DIRECTORY}/{}", entry.name);
        let bytes = fs.open(&path, OpenMode::Read).unwrap().read_at(0, entry.bytes as usize);
        let bytes = bytes.wait().unwrap();
        fs.remove_file(&path).unwrap();
        fs.open(&path, OpenMode::CreateNew).unwrap().write_at(0, bytes).wait().unwrap();
    }
    let (log, _) = open(&machine).unwrap();
    assert_eq!(fork_of(&log), Some((history.id(), log.end())));
}

#[test]
fn a_log_descends_from_its_origin_only_at_that_position() {
    let (machine, first) = closed();
    drop(open(&machine).unwrap());
    let (log, _) = open(&machine).unwrap();
    let end = log.end();
    for (from, is_damaged) in [(end, false), (end, true), (LogPosition(end.0 + 1), false)] {
        let backup = SimMachine::new(2);
        log.history().write_origin(&backup.fs(), DIRECTORY, end).unwrap();
        if is_damaged {
            damage(&backup, "log/origin", 20);
        }
        let history = open_from(&backup.crash(CrashMode::DropUnsynced), from).unwrap().0.history();
        let descends = from == end && !is_damaged;
        assert_ne!(history.id(), log.history().id());
        assert_eq!(history.contains(log.history().id(), end), descends);
        assert_eq!(history.contains(first.id(), end), descends);
    }
}
