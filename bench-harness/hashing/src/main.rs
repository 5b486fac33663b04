//! Measures dash beside hash maps that persist nothing, and beside durable stores. Prints Markdown.
//!
//! The rounds are interleaved. A ratio is the median of the rounds' ratios, with the least and the
//! greatest.

mod child;
mod loads;
#[expect(unsafe_code, reason = "opens LMDB")]
mod raw;
mod report;
mod subjects;

use std::error::Error;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;

use loads::Load;
use report::Figures;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const USAGE: &str = "usage: ferrokit-bench-hashing (speed | synced | opening) DIRECTORY [ROUNDS]
  speed    5 million keys, 2 threads; the directory belongs in /dev/shm
  synced   32 writers; the directory belongs on a disk
  opening  after kill -9; the backend is emulated in /dev/shm, else file
DIRECTORY must not exist.";

const KEYS: u64 = 5_000_000;
const EMULATED: &str = "dash:?backend=emulated";
const FILE: &str = "dash:?backend=file";
const MAPS: [&str; 3] = ["dashmap", "papaya", "scc"];
const STORES: [&str; 3] = ["hybridlog:?memory=2GiB", "lsm:?memory=2GiB", "lmdb"];

struct Runs<'a> {
    directory: &'a str,
    rounds: usize,
}

impl Runs<'_> {
    fn start(&self, task: &str, subject: &str, keys: u64, value_bytes: usize) -> Result<Child> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["child", task, subject, self.directory]);
        command.args([keys.to_string(), value_bytes.to_string()]);
        Ok(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?)
    }

    /// Waits for a run, notes its figures, and removes its files.
    fn finish(&self, child: Child, subject: &str, figures: &mut Figures) -> Result<()> {
        let output = child.wait_with_output()?;
        if std::fs::exists(self.directory)? {
            std::fs::remove_dir_all(self.directory)?;
        }
        if !output.status.success() {
            return Err(format!("the run of {subject} has failed").into());
        }
        figures.note(subject, &String::from_utf8(output.stdout)?)
    }

    fn speed(&self, value_bytes: usize) -> Result<()> {
        let mut figures = Figures::default();
        for _ in 0..self.rounds {
            for subject in [EMULATED].into_iter().chain(MAPS).chain(STORES) {
                // A map has no batches of inserts.
                let tasks = if MAPS.contains(&subject) { 1 } else { 2 };
                for task in ["single", "batched"].into_iter().take(tasks) {
                    let child = self.start(task, subject, KEYS, value_bytes)?;
                    self.finish(child, subject, &mut figures)?;
                }
            }
        }
        println!("\nValues of {value_bytes} B\n\n{}", report::HEAD);
        for (workload, of_peers, peers) in [
            ("positive search", "positive search", MAPS),
            ("negative search", "negative search", MAPS),
            ("batched search", "batched search", MAPS),
            ("insert", "insert", MAPS),
            ("batched insert", "insert", MAPS),
            ("insert", "insert", STORES),
            ("batched insert", "batched insert", STORES),
        ] {
            println!("{}", figures.row((EMULATED, workload), &peers, of_peers));
        }
        println!();
        for name in child::STATS.map(|(name, ..)| name) {
            println!("{name}: {:.3}", figures.median(EMULATED, name));
        }
        Ok(())
    }

    fn synced(&self) -> Result<()> {
        let mut figures = Figures::default();
        for subject in [FILE, "lsm:"].repeat(self.rounds) {
            self.finish(self.start("synced", subject, KEYS, 100)?, subject, &mut figures)?;
        }
        println!("{}\n{}", report::HEAD, figures.row((FILE, "insert"), &["lsm:"], "insert"));
        Ok(())
    }

    fn opening(&self, keys: u64) -> Result<()> {
        let subject = if self.directory.starts_with("/dev/shm/") { EMULATED } else { FILE };
        let mut figures = Figures::default();
        for _ in 0..self.rounds {
            let mut filling = self.start("fill", subject, keys, 8)?;
            let output = filling.stdout.take().ok_or("the output is no pipe")?;
            BufReader::new(output).read_line(&mut String::new())?;
            filling.kill()?;
            filling.wait()?;
            self.finish(self.start("open", subject, keys, 8)?, subject, &mut figures)?;
        }
        let millis = figures.median(subject, "open");
        println!("{subject}, {keys} keys: opened and read in {millis:.1} ms");
        Ok(())
    }
}

fn run(arguments: &[&str]) -> Result<()> {
    let (part, directory, rounds) = match *arguments {
        ["child", task, subject, directory, keys, value_bytes] => {
            let keys = keys.parse()?;
            let value_bytes = value_bytes.parse()?;
            let load = Load { keys, value_bytes, threads: 2, time_max: Duration::MAX };
            return child::run(task, subject, directory, load);
        }
        [part, directory] => (part, directory, 5),
        [part, directory, rounds] => (part, directory, rounds.parse().map_err(|_| USAGE)?),
        _ => return Err(USAGE.into()),
    };
    if rounds == 0 || std::fs::exists(directory)? {
        return Err(USAGE.into());
    }
    let runs = Runs { directory, rounds };
    match part {
        "speed" => [8, 100].into_iter().try_for_each(|value_bytes| runs.speed(value_bytes)),
        "synced" => runs.synced(),
        "opening" => {
            [100_000, 1_000_000, 10_000_000].into_iter().try_for_each(|it| runs.opening(it))
        }
        _ => Err(USAGE.into()),
    }
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match run(&arguments.iter().map(String::as_str).collect::<Vec<_>>()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
