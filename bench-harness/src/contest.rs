//! [`Contest`]: the rounds and the output of a benchmark whose results are named figures.
//!
//! One subject is measured, and all others are its peers. Each figure of each round becomes a line
//! of JSON, which `report` and `diff` read.

use std::cell::{Cell, RefCell};
use std::fs::DirBuilder;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, value_parser};
use ferrokit_engine::{Env, Error, ErrorKind, Result};
use rand::SeedableRng;
use rand::rngs::SmallRng;

use crate::cli::default_directory;
use crate::ratio::{geometric_mean, median, turns};
use crate::record::{Machine, Record, write_record};
use crate::report::figures;
pub(crate) use crate::report::input::Better;
use crate::report::input::FigureRecord;
use crate::server::Stop;
use crate::server::args::remove_if_empty;
use crate::server::output::{json_file, write_line};

/// The longest wait for a subject.
pub(crate) const PATIENCE: Duration = Duration::from_secs(600);
const SEED: u64 = 42;

#[derive(Debug, Args)]
pub(crate) struct ContestArgs {
    /// Interleaved rounds. The table has the medians.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u16).range(1..=1000))]
    rounds: u16,
    /// Multiplies the sizes of data and loads. 0.1 makes a short run.
    #[arg(long, default_value_t = 1.0, value_parser = parse_scale)]
    scale: f64,
    /// The seed of data and requests [default: 42].
    #[arg(long)]
    pub(crate) seed: Option<u64>,
    /// The parent of the run's directory, which is removed afterwards.
    #[arg(long, default_value_t = default_directory())]
    directory: String,
    /// A file for the results, one JSON object per line. An existing file is replaced.
    #[arg(long)]
    json: Option<String>,
}

fn parse_scale(text: &str) -> Result<f64, &'static str> {
    let scale = text.parse().ok().filter(|scale| (0.0001..=100.0).contains(scale));
    scale.ok_or("a scale is a number from 0.0001 to 100")
}

/// Refuses an option that is given, but has no effect without `needed`.
pub(crate) fn only_with(option: &str, is_given: bool, needed: &str, is_there: bool) -> Result<()> {
    if is_given && !is_there {
        return Err(Error::invalid("bench", format!("{option} has no effect without {needed}")));
    }
    Ok(())
}

/// What a figure or a ratio should reach.
#[derive(Clone, Copy)]
pub(crate) enum Bar {
    AtLeast(f64),
    AtMost(f64),
}

pub(crate) struct Contest {
    pub(crate) env: Env,
    pub(crate) stop: Stop,
    pub(crate) rounds: usize,
    pub(crate) seed: u64,
    pub(crate) scratch: Scratch,
    pub(crate) json: RefCell<Box<dyn Write>>,
    scale: f64,
    benchmark: String,
    /// The subject that is no peer.
    measured: &'static str,
    figures: RefCell<Vec<(usize, FigureRecord)>>,
    /// The lines below the table of this part.
    verdicts: RefCell<String>,
    has_missed_a_bar: Cell<bool>,
}

impl Contest {
    /// Begins the output, and takes over the signals. `benchmark` names the command, with those of
    /// its options that affect the figures.
    pub(crate) fn begin(
        args: &ContestArgs,
        benchmark: &str,
        measured: &'static str,
    ) -> Result<Self> {
        let env = Env::system();
        let scratch = Scratch::create(&args.directory, "contest")?;
        let mut json = json_file(args.json.as_deref())?;
        write_record(&mut json, &Record::Machine(Machine::here(&env, &args.directory, false)))?;
        let benchmark = format!("{benchmark}, scale {}", args.scale);
        let seed = args.seed.unwrap_or(SEED);
        println!("{benchmark}, seed {seed}, rounds {}", args.rounds);
        Ok(Self {
            stop: Stop::on_signals(&env)?,
            env,
            rounds: args.rounds.into(),
            seed,
            scratch,
            json: RefCell::new(json),
            scale: args.scale,
            benchmark,
            measured,
            figures: RefCell::default(),
            verdicts: RefCell::default(),
            has_missed_a_bar: Cell::new(false),
        })
    }

    /// `count` at the scale of this run, and at least 1.
    pub(crate) fn scaled(&self, count: usize) -> usize {
        ((count as f64 * self.scale).round() as usize).max(1)
    }

    /// Each call returns the same sequence, so that all subjects get the same requests.
    pub(crate) fn rng(&self) -> SmallRng {
        SmallRng::seed_from_u64(self.seed)
    }

    /// The round and the subject of each turn.
    pub(crate) fn turns(&self, subjects: usize) -> impl Iterator<Item = (usize, usize)> + use<> {
        turns(self.rounds, subjects)
    }

    /// The turn of a subject, which takes its figures.
    pub(crate) fn turn(&self, round: usize, subject: &str) -> Turn<'_> {
        Turn { contest: self, round, subject: subject.to_owned() }
    }

    pub(crate) fn now(&self) -> Duration {
        self.env.clock.monotonic()
    }

    pub(crate) fn seconds_since(&self, begin: Duration) -> f64 {
        self.now().saturating_sub(begin).as_secs_f64()
    }

    /// Sleeps, but ends early on a stop.
    pub(crate) fn sleep(&self, duration: Duration) -> Result<()> {
        let end = self.now() + duration;
        while let Some(left) = end.checked_sub(self.now()) {
            self.stop.sleep(&self.env, left.min(Duration::from_millis(100)))?;
        }
        self.stop.check()
    }

    /// Tests a condition every `pause_ms` until it holds.
    pub(crate) fn wait_until(
        &self,
        what: &str,
        pause_ms: u64,
        holds: &mut dyn FnMut() -> Result<bool>,
    ) -> Result<()> {
        wait_until(&self.env, &self.stop, what, Duration::from_millis(pause_ms), holds)
    }

    /// Runs a part of the benchmark, and prints its table if it ends well.
    pub(crate) fn part(&self, run: &dyn Fn() -> Result<()>) -> Result<()> {
        run()?;
        println!("\nA ratio above 1 is better for {}.\n", self.measured);
        print!("{}", figures::markdown(&self.figures.take()));
        let verdicts = self.verdicts.take();
        if !verdicts.is_empty() {
            print!("\n{verdicts}");
        }
        Ok(())
    }

    /// The values of a figure of this part, round by round.
    fn values(&self, figure: &str, subject: &str) -> Vec<f64> {
        let figures = self.figures.borrow();
        let found = figures.iter().filter(|(_, it)| it.figure == figure && it.subject == subject);
        found.map(|(_, it)| it.value).collect()
    }

    /// Notes the geometric mean of some rates of this part, for each round.
    pub(crate) fn note_mean(&self, name: &str, figures: &[String], subject: &str) -> Result<()> {
        let rows: Vec<_> = figures.iter().map(|figure| self.values(figure, subject)).collect();
        (0..self.rounds).try_for_each(|round| {
            let mean = geometric_mean(rows.iter().map(|row| row[round]));
            self.turn(round, subject).note(name, Better::Higher, mean)
        })
    }

    /// Compares the median of a figure with its bar. With a peer, the bar is for the quotient of
    /// the two medians.
    pub(crate) fn judge(&self, figure: &str, peer: Option<&str>, bar: Bar) {
        let middle = |subject| median(&self.values(figure, subject)).unwrap_or(f64::NAN);
        let value = middle(self.measured) / peer.map_or(1.0, middle);
        let (sign, limit, is_met) = match bar {
            Bar::AtLeast(limit) => ('≥', limit, value >= limit),
            Bar::AtMost(limit) => ('≤', limit, value <= limit),
        };
        let unit = peer.map(|peer| format!("× {peer}")).unwrap_or_default();
        let verdict = if is_met { "meets" } else { "**misses**" };
        let line = format!("- {figure}: {value:.2}{unit} {verdict} the bar {sign} {limit}\n");
        self.verdicts.borrow_mut().push_str(&line);
        if !is_met {
            self.has_missed_a_bar.set(true);
        }
    }

    /// Fails if a figure of any part has missed its bar.
    pub(crate) fn check_bars(&self) -> Result<()> {
        if self.has_missed_a_bar.get() { Err(failure("a bar is missed")) } else { Ok(()) }
    }
}

/// One subject in one round.
pub(crate) struct Turn<'a> {
    contest: &'a Contest,
    pub(crate) round: usize,
    subject: String,
}

impl Turn<'_> {
    pub(crate) fn note(&self, figure: &str, better: Better, value: f64) -> Result<()> {
        let Self { contest, round, subject } = self;
        eprintln!("{figure}, round {}: {subject} {value:.3}", round + 1);
        let record = FigureRecord {
            benchmark: contest.benchmark.clone(),
            figure: figure.to_owned(),
            better,
            subject: subject.clone(),
            is_peer: subject != contest.measured,
            round: *round,
            value,
        };
        write_line(&mut *contest.json.borrow_mut(), &record)?;
        contest.figures.borrow_mut().push((0, record));
        contest.stop.check()
    }

    /// Notes the operations for each second of CPU time.
    pub(crate) fn note_cpu_rate(&self, load: &str, rate: f64) -> Result<()> {
        self.note(&cpu_rate_of(load), Better::Higher, rate)
    }
}

/// The name of the figure that [`Turn::note_cpu_rate`] notes.
pub(crate) fn cpu_rate_of(load: &str) -> String {
    format!("{load}, ops/cpu-s")
}

/// A directory of this process. Dropping it removes all that it holds.
pub(crate) struct Scratch {
    path: PathBuf,
    children: Cell<usize>,
}

impl Scratch {
    pub(crate) fn create(parent: &str, name: &str) -> Result<Self> {
        let failed = |error| Error::io("bench.directory", error).with_file(parent);
        let mut path = std::path::absolute(parent).map_err(failed)?;
        DirBuilder::new().recursive(true).create(&path).map_err(failed)?;
        path.push(format!("{name}-{}", std::process::id()));
        DirBuilder::new().create(&path).map_err(failed)?;
        Ok(Self { path, children: Cell::new(0) })
    }

    /// Creates an empty directory in it.
    pub(crate) fn directory(&self) -> Result<PathBuf> {
        self.children.set(self.children.get() + 1);
        let path = self.path.join(self.children.get().to_string());
        DirBuilder::new().create(&path).map_err(|error| Error::io("bench.directory", error))?;
        Ok(path)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.path) {
            eprintln!("ferrokit-bench: {} stays: {error}", self.path.display());
        }
        self.path.pop();
        remove_if_empty(&self.path);
    }
}

/// Tests a condition after each `pause` until it holds, for at most [`PATIENCE`].
pub(crate) fn wait_until(
    env: &Env,
    stop: &Stop,
    what: &str,
    pause: Duration,
    holds: &mut dyn FnMut() -> Result<bool>,
) -> Result<()> {
    let deadline = env.clock.monotonic() + PATIENCE;
    while !holds()? {
        if env.clock.monotonic() > deadline {
            return Err(failure(format!("waited {PATIENCE:?} in vain until {what}")));
        }
        stop.sleep(env, pause)?;
    }
    Ok(())
}

/// A subject did not do its work, so there is no figure.
#[cold]
pub(crate) fn failure(what: impl Into<String>) -> Error {
    Error::new(ErrorKind::Io, "bench", what.into())
}

/// Waits for a thread, and passes its panic on.
pub(crate) fn joined<T>(thread: std::thread::ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
