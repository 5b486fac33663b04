//! [`Suite`] and [`run`]: the `main` of a test program.
//!
//! Whether a case applies is known only after the engine has been opened. Rust's own harness cannot
//! call a test ignored at that point, so this one does. It takes the same arguments.

use std::process::ExitCode;
use std::sync::{Arc, OnceLock};

use libtest_mimic::{Arguments, Completion, Failed, Trial};

use crate::case::{Case, Group, Outcome, check_exclusions, obstacle, panic_text, run_on_thread};
use crate::cases::GROUPS;
use crate::factory::EngineFactory;
use crate::lab::{Lab, Machine, Offers};

/// The cases of some groups, for one engine on one kind of machine.
pub struct Suite {
    name: &'static str,
    factory: Arc<dyn EngineFactory>,
    machine: Machine,
    groups: Vec<&'static Group>,
    is_extended: bool,
    /// What the engine offers, or why the machine cannot be had.
    offers: OnceLock<Result<Offers, String>>,
}

/// Runs the cases that the program's arguments select, as tests like `lsm::point::put_then_get`. A
/// case that does not apply counts as ignored, with its reason.
pub fn run(suites: impl IntoIterator<Item = Suite>) -> ExitCode {
    let trials = suites.into_iter().flat_map(Suite::into_trials).collect();
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}

impl Suite {
    /// All groups, on a simulated machine.
    pub fn new(name: &'static str, factory: impl EngineFactory) -> Self {
        Self {
            name,
            factory: Arc::new(factory),
            machine: Machine::Sim,
            groups: GROUPS.to_vec(),
            is_extended: false,
            offers: OnceLock::new(),
        }
    }

    /// Runs on another kind of machine.
    #[must_use]
    pub fn on(mut self, machine: Machine) -> Self {
        self.machine = machine;
        self
    }

    /// Runs only the groups of these names.
    ///
    /// # Panics
    /// If there is no such group.
    #[must_use]
    pub fn groups(mut self, names: &[&str]) -> Self {
        let find = |name: &&str| {
            let group = GROUPS.iter().find(|group| group.name == *name);
            *group.unwrap_or_else(|| panic!("there is no group {name}"))
        };
        self.groups = names.iter().map(find).collect();
        self
    }

    /// Runs only with `--ignored` or `--include-ignored`. It is for further combinations of options
    /// and machines, beside a suite that runs every case.
    #[must_use]
    pub fn extended(mut self) -> Self {
        self.is_extended = true;
        self
    }

    fn into_trials(self) -> Vec<Trial> {
        check_exclusions(&*self.factory, GROUPS);
        let suite = Arc::new(self);
        let mut trials = Vec::new();
        for group in suite.groups.iter().copied() {
            for case in group.cases {
                let name = format!("{}::{}::{}", suite.name, group.name, case.name);
                let shared = Arc::clone(&suite);
                let trial = Trial::ignorable_test(name, move || shared.run_case(group, case));
                trials.push(trial.with_ignored_flag(suite.is_extended));
            }
        }
        trials
    }

    fn run_case(&self, group: &Group, case: &Case) -> Result<Completion, Failed> {
        let title = format!("{}::{}", group.name, case.name);
        let lab = Lab::new(Arc::clone(&self.factory), self.machine, title);
        let obstacle = match self.offers.get_or_init(|| lab.check_machine().map(|()| lab.offers()))
        {
            Ok(offers) => obstacle(&lab, group, case, offers),
            Err(reason) => Some(reason.clone()),
        };
        let seed = lab.seed();
        let outcome = match obstacle {
            Some(reason) => Ok(Outcome::Skipped(reason)),
            None => run_on_thread(lab, case.run),
        };
        match outcome {
            Ok(Outcome::Passed) => Ok(Completion::Completed),
            Ok(Outcome::Skipped(reason)) => Ok(Completion::Ignored { reason: Some(reason) }),
            Err(panic) => Err(format!("{}\nFERROKIT_SEED={seed}", panic_text(panic)).into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use ferrokit_engine::{KvEngine, Result};
    use ferrokit_memory::{MemoryConfig, MemoryEngine};
    use ferrokit_storage::Host;

    use super::*;
    use crate::case::Need;
    use crate::factory::Options;

    struct Volatile;

    impl EngineFactory for Volatile {
        fn name(&self) -> &'static str {
            "volatile"
        }

        fn open(&self, host: &Host, _: &str, _: &Options) -> Result<Arc<dyn KvEngine>> {
            Ok(MemoryEngine::open(host, MemoryConfig::default())?)
        }

        fn durable(&self) -> bool {
            false
        }
    }

    #[test]
    fn only_a_case_that_has_run_to_its_end_passes() {
        let suite = Suite::new("volatile", Volatile);
        let group = Group { name: "group", cases: &[] };
        let run = |needs, run| suite.run_case(&group, &Case { name: "case", needs, run });
        assert!(matches!(run(&[], |_| {}), Ok(Completion::Completed)));
        assert!(matches!(run(&[Need::Durable], |_| {}), Ok(Completion::Ignored { .. })));
        assert!(matches!(run(&[], |lab| lab.skip("too large")), Ok(Completion::Ignored { .. })));
        let failed = run(&[], |_| panic!("wrong value")).err().unwrap();
        assert!(failed.message().unwrap().starts_with("wrong value\nFERROKIT_SEED="));
    }
}
