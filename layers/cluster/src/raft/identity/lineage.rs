//! [`Lineage`]: the chain of a directory's runs.

use ferrokit_engine::Env;

use crate::wire::{Lineage, Mark, Run, Sighting};

const RUNS_MAX: usize = 16;

impl Lineage {
    pub(super) fn current(&self) -> Run {
        self.runs.last().copied().unwrap_or_default()
    }

    /// `start` is the end of the log.
    pub(super) fn begin_run(&mut self, env: &Env, start: u64) {
        // The snapshots of a machine may draw the same random numbers.
        let id = (env.random.next_u64() ^ env.clock.now().0).max(1);
        self.runs.push(Run { id, number: self.current().number + 1, start });
        self.runs.drain(..self.runs.len().saturating_sub(RUNS_MAX));
    }

    /// The current run at a position of the log.
    pub(super) fn sighting(&self, position: u64) -> Sighting {
        let run = self.current();
        let mark = Some(Mark { run: run.id, position });
        Sighting { generation: self.generation, run_number: run.number, mark }
    }

    /// Whether the directory, whose log is durable up to `position`, has once been in the sighted
    /// state. A run that is too old to tell counts as its own, unless its log was longer.
    pub(super) fn includes(&self, sighting: &Sighting, position: u64) -> bool {
        let mark = sighting.mark.unwrap_or_default();
        let Some(index) = self.runs.iter().position(|run| run.id == mark.run) else {
            let oldest = self.runs.first().copied().unwrap_or_default();
            let is_earlier = sighting.run_number < oldest.number && mark.position <= oldest.start;
            return is_earlier && sighting.generation == self.generation;
        };
        mark.position <= self.runs.get(index + 1).map_or(position, |next| next.start)
    }
}

#[cfg(test)]
mod tests {
    use ferrokit_storage::sim::SimMachine;

    use super::*;

    #[test]
    fn a_copy_lacks_later_positions_and_later_runs_however_far_it_goes_on() {
        let env = SimMachine::new(1).host().env;
        let mut original = Lineage::default();
        original.begin_run(&env, 0);
        let mut copy = original.clone();
        let [early, late] = [100, 101].map(|position| original.sighting(position));
        original.begin_run(&env, 101);
        let restarted = original.sighting(101);
        assert!(!copy.includes(&late, 100));

        copy.begin_run(&env, 100);
        copy.begin_run(&env, 500);
        let sightings = [early, late, restarted];
        assert_eq!(sightings.map(|it| copy.includes(&it, 900)), [true, false, false]);
        for _ in 0..2 * RUNS_MAX {
            assert_eq!(sightings.map(|it| original.includes(&it, 101)), [true; 3]);
            original.begin_run(&env, 101);
        }
        assert_eq!(original.runs.len(), RUNS_MAX);
    }

    #[test]
    fn many_restarts_do_not_hide_a_copy() {
        let env = SimMachine::new(1).host().env;
        let mut copy = Lineage::default();
        copy.begin_run(&env, 0);
        let sightings = [100, 101].map(|position| copy.sighting(position));
        for _ in 0..2 * RUNS_MAX {
            copy.begin_run(&env, 100);
            assert_eq!(sightings.map(|it| copy.includes(&it, 100)), [true, false]);
        }
    }
}
