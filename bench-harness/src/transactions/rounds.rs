//! Interleaved rounds of contenders, and their table.

use std::cell::Cell;
use std::time::Duration;

use ferrokit_engine::Result;

use super::client::Client;
use super::rig::{Rig, Step, Timed};
use crate::ratio::{TableRatio, median, turns};
use crate::table::shown;

/// A line of a table: an operation on a store, and its rounds so far.
pub(super) struct Contender<'a> {
    name: &'a str,
    /// The sum that the store's counters must have.
    increments: &'a Cell<u64>,
    step: Box<Step<'a>>,
    rounds: Vec<Timed>,
}

impl<'a> Contender<'a> {
    pub(super) fn new(
        name: &'a str,
        increments: &'a Cell<u64>,
        step: impl Fn(&mut Client<'_>) -> Result<()> + Sync + 'a,
    ) -> Self {
        Self { name, increments, step: Box::new(step), rounds: Vec::new() }
    }

    pub(super) fn run(&self, rig: &Rig<'_>, threads: u64, time: Duration) -> Result<Timed> {
        let timed = rig.timed(threads, time, &*self.step)?;
        self.increments.set(self.increments.get() + timed.sum(|tally| tally.increments));
        Ok(timed)
    }

    fn figures(&self, of: fn(&Timed) -> f64) -> Vec<f64> {
        self.rounds.iter().map(of).collect()
    }
}

/// Runs the rounds, and prints the rates against the first contender's.
pub(super) fn compare(
    rig: &Rig<'_>,
    title: &str,
    threads: u64,
    all: &mut [Contender<'_>],
) -> Result<()> {
    interleave(rig, threads, all)?;
    print(&format!("{title}, {threads} threads"), all, 1, Timed::rate);
    Ok(())
}

pub(super) fn interleave(rig: &Rig<'_>, threads: u64, all: &mut [Contender<'_>]) -> Result<()> {
    let time = rig.args.round_seconds;
    for (_, index) in turns(rig.args.rounds as usize, all.len()) {
        let contender = &mut all[index];
        rig.settle()?;
        contender.run(rig, threads, time / 5)?;
        let timed = contender.run(rig, threads, time)?;
        contender.rounds.push(timed);
    }
    Ok(())
}

/// Prints a table with a column of ratios for each of the first `baselines` contenders.
pub(super) fn print(title: &str, all: &[Contender<'_>], baselines: usize, rate: fn(&Timed) -> f64) {
    print!("\n{title}\n{:18} {:>11} {:>9} {:>9}", "", "ops/s", "cpu us/op", "refused %");
    for baseline in all.iter().take(baselines) {
        print!(" {:>24}", format!("x {}", baseline.name));
    }
    println!();
    for contender in all {
        let rates = contender.figures(rate);
        let refused = median(&contender.figures(Timed::refused_share)).unwrap_or(f64::NAN) * 100.0;
        let cpu_us = median(&contender.figures(Timed::cpu_us)).unwrap_or(f64::NAN);
        let per_s = median(&rates).unwrap_or(f64::NAN);
        print!("{:18} {per_s:>11.0} {cpu_us:>9.2} {refused:>9.2}", contender.name);
        for baseline in all.iter().take(baselines) {
            let ratio = TableRatio::of(&rates, &baseline.figures(rate));
            print!(" {:>24}", ratio.map_or_else(|| "-".to_owned(), shown));
        }
        println!();
    }
}
