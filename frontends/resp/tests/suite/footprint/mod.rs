//! The law of footprints: a command reserves the memory that it takes, and gives way while it works.
//!
//! Each [row](Row) runs with large arguments or data on a server of its own process. The figures
//! are those of INFO: bytes, and the processor time of the worker. Nothing depends on the wall clock.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod connection;
mod row;
mod world;

use std::collections::BTreeSet;

use self::row::{Row, Section};
use self::world::World;

/// What any command may take without a reservation: a few buffers, each of which is too small for one.
const SLACK_BYTES: u64 = 512 << 10;
/// A limit of `request-max-memory` that most large commands exceed.
const SCARCE_BYTES: u64 = 1 << 20;
/// A turn may take one part in so many of its command's work.
const PARTS_OF_WORK: u64 = 5;
/// It may also take as long as two plain copies of a large collection, which this request makes.
const PLAIN_COPIES: &str = "ECHO plain@ => HGETALL plain ; HGETALL plain";
/// A note is needless if its row stays below one part in so many of the bound. Between the two, a row
/// passes with and without the note, so that noise decides nothing.
const PARTS_OF_BOUND: u64 = 4;
/// Background work, fresh pages and a busy machine only add to a figure. So a row fails only if it
/// does in so many attempts.
const ATTEMPTS: usize = 8;

/// What a row has taken.
#[derive(Debug, Clone, Copy)]
struct Footprint {
    /// The allocator's peak, above its level before.
    peak_bytes: u64,
    /// What is still allocated afterwards.
    kept_bytes: u64,
    reserved_bytes: u64,
    work_micros: u64,
    longest_turn_micros: u64,
}

impl Footprint {
    /// The peak without what the row may keep.
    fn passing_bytes(self, row: Row) -> u64 {
        self.peak_bytes.saturating_sub(if row.has_note("keeps") { self.kept_bytes } else { 0 })
    }

    fn memory_fault(self, row: Row) -> Option<&'static str> {
        let unreserved = self.passing_bytes(row).saturating_sub(self.reserved_bytes);
        match row.has_note("unreserved") {
            false => (unreserved > SLACK_BYTES).then_some("takes memory that it has not reserved"),
            true => (unreserved < SLACK_BYTES / PARTS_OF_BOUND).then_some("needs no `unreserved`"),
        }
    }

    /// For a run with scarce memory.
    fn limit_fault(self, row: Row) -> Option<&'static str> {
        let bytes = self.passing_bytes(row).saturating_sub(SLACK_BYTES);
        match row.has_note("late") {
            _ if row.has_note("unreserved") => None,
            // A buffer may have doubled before its reservation fails.
            false => (bytes > 2 * SCARCE_BYTES).then_some("takes more than the limit"),
            true => (bytes < SCARCE_BYTES).then_some("needs no `late`"),
        }
    }

    fn turn_fault(self, row: Row, copies_micros: u64) -> Option<&'static str> {
        let bound = copies_micros.max(self.work_micros / PARTS_OF_WORK);
        let longest = self.longest_turn_micros;
        match row.has_note("unpaced") {
            false => (longest > bound).then_some("works for too long without giving way"),
            // The notes describe the dev profile, which optimizes only some crates.
            true if cfg!(debug_assertions) && row.has_note_of_this_size("unpaced") => {
                (longest < bound / PARTS_OF_BOUND).then_some("needs no `unpaced`")
            }
            true => None,
        }
    }
}

/// The least of a few runs.
fn time_plain_copies(world: &mut World) -> u64 {
    let times = (0..3).map(|_| world.measure(Row::of(PLAIN_COPIES)).work_micros);
    let micros = times.min().unwrap();
    println!("the plain copies take {micros} microseconds");
    micros
}

fn faults_of(world: &mut World, row: Row, copies_micros: u64) -> Vec<&'static str> {
    let footprint = world.measure(row);
    println!("{} {footprint:?}", row.text);
    footprint
        .memory_fault(row)
        .into_iter()
        .chain(footprint.turn_fault(row, copies_micros))
        .collect()
}

#[test]
fn commands_reserve_their_memory_and_give_way() {
    let report: String = Section::all().iter().map(report_of_laws).collect();
    assert!(report.is_empty(), "\n{report}");
}

fn report_of_laws(section: &Section) -> String {
    let mut world = World::of(section);
    // A build may lack some modules.
    let known = world.command_names();
    let mut copies_micros = time_plain_copies(&mut world);
    let mut report = String::new();
    for row in section.rows.iter().copied().filter(|row| row.runs_with(&known)) {
        let mut faults = faults_of(&mut world, row, copies_micros);
        for _ in 1..ATTEMPTS {
            if faults.is_empty() {
                break;
            }
            world.forget_keys(row);
            // The machine may have become slower or faster.
            copies_micros = time_plain_copies(&mut world);
            let again = faults_of(&mut world, row, copies_micros);
            faults.retain(|fault| again.contains(fault));
        }
        report.extend(faults.iter().map(|fault| format!("{fault}: {}\n", row.text)));
    }
    report
}

/// A refusal of memory takes other paths than a grant: loops must end, and errors must arrive.
#[test]
fn short_requests_end_when_they_lack_memory() {
    let report: String = Section::all().iter().map(report_of_scarcity).collect();
    assert!(report.is_empty(), "\n{report}");
}

fn report_of_scarcity(section: &Section) -> String {
    let mut world = World::of(section);
    let known = world.command_names();
    let is_chosen = |row: &Row| row.runs_with(&known) && row.is_short() && !row.has_note("refused");
    let mut report = String::new();
    for row in section.rows.iter().copied().filter(is_chosen) {
        let mut fault = || {
            let (footprint, error) = world.run(row, SCARCE_BYTES);
            println!("{} {footprint:?} {error:?}", row.text);
            let other_error = error.filter(|error| !error.contains("request-max-memory"));
            other_error.or(footprint.limit_fault(row).map(str::to_owned))
        };
        let faults: Option<Vec<String>> = (0..ATTEMPTS).map(|_| fault()).collect();
        report.extend(faults.map(|faults| format!("{}: {}\n", faults[0], row.text)));
    }
    report
}

#[test]
fn every_command_has_a_row() {
    let sections = Section::all();
    let rows = sections.iter().flat_map(|section| section.rows.iter().copied());
    let covered: BTreeSet<String> = rows.flat_map(Row::names).collect();
    let mut missing = World::of(&sections[0]).command_names();
    missing.retain(|name| !covered.contains(name));
    assert!(missing.is_empty(), "rows.txt lacks {missing:?}");
}
