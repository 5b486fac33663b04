//! [`Suite`] and [`run`]: the `main` of a test program.
//!
//! Whether a case applies is known only after the engine has been opened. Rust's own harness fixes
//! its tests at compile time, so this one lists them at the start. It takes the same arguments.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::{Arc, Once, OnceLock};

use libtest_mimic::{Arguments, Completion, Failed, Trial};

use crate::case::{Case, Group, Outcome, check_exclusions, obstacle, panic_text, run_on_thread};
use crate::cases::GROUPS;
use crate::factory::EngineFactory;
use crate::lab::{Lab, Machine, Offers};

const LEFT_OUT_FLAG: &str = "--left-out";

/// The cases of some groups, for one engine on one kind of machine.
pub struct Suite {
    name: &'static str,
    factory: Arc<dyn EngineFactory>,
    machine: Machine,
    groups: Vec<&'static Group>,
    is_extended: bool,
    /// What the engine offers, or why the machine cannot be had.
    offers: OnceLock<Result<Offers, String>>,
    /// A refused machine is reported once for all cases.
    skip_report: Once,
}

/// The cases that the program's arguments select.
#[derive(Default)]
struct Selection {
    tests: Vec<Trial>,
    /// The cases that do not apply, as `name: reason`.
    left_out: Vec<String>,
}

/// Runs the cases that the program's arguments select, as tests like `lsm::point::put_then_get`.
///
/// A case that does not apply to its engine is not a test. With the argument `--left-out`, the
/// program runs nothing, and lists those cases with their reasons. A case that applies, but whose
/// machine this system refuses, counts as ignored, and its suite is reported as skipped.
pub fn run(suites: impl IntoIterator<Item = Suite>) -> ExitCode {
    let arguments = Arguments::from_iter(std::env::args_os().filter(|it| it != LEFT_OUT_FLAG));
    let mut selection = Selection::default();
    for suite in suites {
        suite.select(&arguments, &mut selection);
    }
    if std::env::args_os().any(|it| it == LEFT_OUT_FLAG) {
        selection.left_out.iter().for_each(|line| println!("{line}"));
        return ExitCode::SUCCESS;
    }
    if !selection.left_out.is_empty() && !arguments.list {
        let count = selection.left_out.len();
        eprintln!("{count} cases do not apply; the argument {LEFT_OUT_FLAG} lists them");
    }
    libtest_mimic::run(&arguments, selection.tests).exit_code()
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
            skip_report: Once::new(),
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

    /// Is listed and run only with `--ignored` or `--include-ignored`. It is for further
    /// combinations of options and machines, beside a suite that runs every case.
    #[must_use]
    pub fn extended(mut self) -> Self {
        self.is_extended = true;
        self
    }

    fn select(self, arguments: &Arguments, selection: &mut Selection) {
        check_exclusions(&*self.factory, GROUPS);
        let suite = Arc::new(self);
        for group in suite.groups.iter().copied() {
            for case in group.cases {
                let name = format!("{}::{}::{}", suite.name, group.name, case.name);
                let shared = Arc::clone(&suite);
                let test = Trial::ignorable_test(name, move || shared.run_case(group, case));
                let test = test.with_ignored_flag(suite.is_extended);
                if arguments.is_ignored(&test) || arguments.is_filtered_out(&test) {
                    continue;
                }
                // If the engine does not open, the case is listed, and fails as a test.
                match catch_unwind(AssertUnwindSafe(|| suite.obstacle(group, case))) {
                    Ok(Some(reason)) => {
                        selection.left_out.push(format!("{}: {reason}", test.name()))
                    }
                    Ok(None) | Err(_) => selection.tests.push(test),
                }
            }
        }
    }

    fn lab(&self, group: &Group, case: &Case) -> Lab {
        Lab::new(Arc::clone(&self.factory), self.machine, format!("{}::{}", group.name, case.name))
    }

    fn offers(&self, lab: &Lab) -> &Result<Offers, String> {
        self.offers.get_or_init(|| lab.check_machine().map(|()| lab.offers()))
    }

    fn obstacle(&self, group: &Group, case: &Case) -> Option<String> {
        let lab = self.lab(group, case);
        obstacle(&lab, group, case, self.offers(&lab).as_ref().ok()?)
    }

    fn run_case(&self, group: &Group, case: &Case) -> Result<Completion, Failed> {
        let lab = self.lab(group, case);
        let seed = lab.seed();
        let outcome = match self.offers(&lab) {
            Ok(_) => run_on_thread(lab, case.run),
            Err(reason) => {
                let name = format!("the conformance suite {}", self.name);
                self.skip_report.call_once(|| ferrokit_testing::skip_named(&name, reason));
                Ok(Outcome::Skipped(reason.clone()))
            }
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

    /// The names of the tests, and the cases that are left out.
    fn select(suite: Suite, arguments: &str) -> (Vec<String>, Vec<String>) {
        static GROUP: Group = Group {
            name: "group",
            cases: &[
                Case { name: "plain", needs: &[], run: |_| {} },
                Case { name: "durable", needs: &[Need::Durable], run: |_| {} },
            ],
        };
        let arguments = Arguments::from_iter(format!("program {arguments}").split_whitespace());
        let mut selection = Selection::default();
        Suite { groups: vec![&GROUP], ..suite }.select(&arguments, &mut selection);
        (selection.tests.iter().map(|test| test.name().to_owned()).collect(), selection.left_out)
    }

    #[test]
    fn a_case_that_does_not_apply_is_left_out_with_its_reason() {
        let (tests, left_out) = select(Suite::new("it", Volatile), "");
        assert_eq!(tests, ["it::group::plain"]);
        assert_eq!(left_out, ["it::group::durable: Durable: the engine does not have it"]);
    }

    #[test]
    fn an_extended_suite_is_listed_only_on_request() {
        for (arguments, expected) in
            [("", [1, 0]), ("--ignored", [0, 1]), ("--include-ignored", [1, 1])]
        {
            let suites = [Suite::new("it", Volatile), Suite::new("it", Volatile).extended()];
            assert_eq!(suites.map(|suite| select(suite, arguments).0.len()), expected);
        }
    }

    #[test]
    fn only_a_case_that_has_run_to_its_end_passes() {
        let suite = Suite::new("volatile", Volatile);
        let group = Group { name: "group", cases: &[] };
        let run = |run| suite.run_case(&group, &Case { name: "case", needs: &[], run });
        assert!(matches!(run(|_| {}), Ok(Completion::Completed)));
        assert!(matches!(run(|lab| lab.skip("too large")), Ok(Completion::Ignored { .. })));
        let failed = run(|_| panic!("wrong value")).err().unwrap();
        assert!(failed.message().unwrap().starts_with("wrong value\nFERROKIT_SEED="));
    }
}
