//! [`Callgrind`] counts what a server does in user space. A busy machine hardly changes these counts.

use std::fs::DirBuilder;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use ferrokit_engine::{Error, ErrorKind, Result};
use serde::Serialize;

use crate::server::product::Product;
use crate::server::running::{RunningServer, read_text};
use crate::server::subject::Subject;

const OPERATION: &str = "bench.counts";
const SLOW_CLOCK: &str = include_str!("slow_clock.c");
/// The name of the profiles in a server's directory. Each dump adds its number.
const PROFILE: &str = "profile";
/// All caches are named, so that the counts do not depend on the processor.
const OPTIONS: [&str; 9] = [
    "--tool=callgrind",
    "--instr-atstart=no",
    "--fair-sched=yes",
    "--vgdb-poll=200",
    "--collect-bus=yes",
    "--cache-sim=yes",
    "--I1=32768,8,64",
    "--D1=32768,8,64",
    "--LL=8388608,16,64",
];

/// The events of all threads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub(super) struct Counts {
    pub(super) instructions: u64,
    /// Misses of an instruction cache of 32 KiB.
    pub(super) code_misses: u64,
    /// Instructions with the prefix `lock`, or their like.
    pub(super) locked: u64,
}

impl Counts {
    /// Reads the totals of a profile.
    fn of_profile(profile: &str) -> Option<Self> {
        let words_after = |start| profile.lines().find_map(|line| line.strip_prefix(start));
        let events = words_after("events:")?;
        let totals = words_after("totals:")?;
        let count = |event| {
            let column = events.split_whitespace().position(|name| name == event)?;
            // Zeros at the end of a line are left out.
            totals.split_whitespace().nth(column).map_or(Some(0), |total| total.parse().ok())
        };
        Some(Self { instructions: count("Ir")?, code_misses: count("I1mr")?, locked: count("Ge")? })
    }

    pub(super) fn add(&mut self, other: Self) {
        self.instructions += other.instructions;
        self.code_misses += other.code_misses;
        self.locked += other.locked;
    }
}

/// The way to the simulator that runs one server.
#[derive(Default)]
pub(super) struct Callgrind {
    dumps: usize,
}

impl Callgrind {
    /// Makes a server start under callgrind.
    pub(super) fn launch(subject: &Subject, clock: &SlowClock) -> Subject {
        let mut launcher =
            vec!["env".to_owned(), format!("LD_PRELOAD={}", clock.library().display())];
        launcher.push("valgrind".to_owned());
        launcher.extend(OPTIONS.map(str::to_owned));
        launcher.push(format!("--callgrind-out-file={PROFILE}"));
        let mut subject = subject.with_launcher(launcher);
        if subject.product == Product::Ferrokit {
            // valgrind runs one thread at a time, and does not know io_uring.
            subject.preset(&[("--workers", "1"), ("--io", "threads")]);
        }
        subject
    }

    /// Forgets the events so far. Before the first call, the server runs faster and counts nothing.
    pub(super) fn begin(&self, server: &RunningServer) -> Result<()> {
        tell(server, &["instrumentation", "on"])?;
        tell(server, &["zero"])
    }

    /// Returns the events since [`begin`](Self::begin).
    pub(super) fn end(&mut self, server: &RunningServer) -> Result<Counts> {
        tell(server, &["dump"])?;
        self.dumps += 1;
        let path = server.directory().join(format!("{PROFILE}.{}", self.dumps));
        let file = path.display().to_string();
        let profile = read_text(&path).map_err(|it| Error::io(OPERATION, it).with_file(&file))?;
        let lacks_totals = || Error::new(ErrorKind::Io, OPERATION, "no totals").with_file(&file);
        Counts::of_profile(&profile).ok_or_else(lacks_totals)
    }
}

/// The library that slows a server's clocks. Its directory is removed with it.
pub(super) struct SlowClock {
    directory: PathBuf,
}

impl SlowClock {
    /// Compiles it in a new directory below `parent`.
    pub(super) fn build(parent: &Path) -> Result<Self> {
        let failed = |error| Error::io(OPERATION, error).with_file(&parent.display().to_string());
        let clock = Self { directory: std::path::absolute(parent.join("clock")).map_err(failed)? };
        DirBuilder::new().recursive(true).create(&clock.directory).map_err(failed)?;
        let mut compiler = Command::new("cc");
        compiler.args(["-O2", "-shared", "-fPIC", "-xc", "-", "-o"]).arg(clock.library());
        run(&mut compiler, SLOW_CLOCK)?;
        Ok(clock)
    }

    fn library(&self) -> PathBuf {
        self.directory.join("slow-clock.so")
    }
}

impl Drop for SlowClock {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.directory) {
            eprintln!("ferrokit-bench: {} stays: {error}", self.directory.display());
        }
    }
}

fn tell(server: &RunningServer, words: &[&str]) -> Result<()> {
    run(Command::new("vgdb").arg(format!("--pid={}", server.pid())).args(words), "")
}

fn run(command: &mut Command, input: &str) -> Result<()> {
    let program = command.get_program().to_string_lossy().into_owned();
    let failed = |error| Error::io(OPERATION, error).with_file(&program);
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(failed)?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(input.as_bytes()).map_err(failed)?;
    }
    let output = child.wait_with_output().map_err(failed)?;
    if output.status.success() {
        return Ok(());
    }
    let message = format!("{program} has failed: {}", String::from_utf8_lossy(&output.stderr));
    Err(Error::new(ErrorKind::Io, OPERATION, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_are_found_by_the_names_of_their_events() {
        let events = "version: 1\nevents: Ir Dr Dw I1mr D1mr Ge\nsummary: 1 1 1 1 1 1\n";
        let counts = Counts::of_profile(&format!("{events}\ntotals: 900 80 70 6 5 4\n"));
        assert_eq!(counts, Some(Counts { instructions: 900, code_misses: 6, locked: 4 }));
        let counts = Counts::of_profile(&format!("{events}totals: 900 80 70 6\n"));
        assert_eq!(counts.map(|it| it.locked), Some(0));
        assert_eq!(Counts::of_profile(events), None);
        assert_eq!(Counts::of_profile("events: Ir\ntotals: 9\n"), None);
    }
}
