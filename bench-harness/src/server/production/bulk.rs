//! The import of an RDB file, and the full sync of its data.
//!
//! The peers keep no log and sync without a disk, which is their fastest way. ferrokit writes the
//! data to its device.

use std::fs::OpenOptions;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

use ferrokit_engine::{Error, Result};

use super::Trial;
use crate::contest::{Better, Contest};
use crate::dataset::KEY_BYTES;
use crate::server::product::Product;
use crate::server::running::RunningServer;
use crate::server::testbed::{Instance, Strings};
use crate::server::usage::{anonymous_bytes, peak_resident_bytes};

const FILE_BYTES: usize = 1_000_000_000;
/// The type of an entry, and the lengths of its key and its value.
const ENTRY_OVERHEAD_BYTES: usize = 4;
/// The import runs in a directory below that of its server.
const IMPORT_ENGINE: &str = "hybridlog:../db?memory=256MiB";
/// The reads that a primary has served before a replica comes.
const WARMUP_READS: usize = 100_000;
/// Reading the memory of a large process takes milliseconds, so it is done rarely.
const MEMORY_INTERVAL_S: f64 = 0.25;

/// An RDB file of strings, in version 11, which all servers read.
pub(super) struct Dump {
    path: PathBuf,
    bytes: u64,
    strings: Strings,
}

impl Dump {
    pub(super) fn write(contest: &Contest, value_bytes: usize) -> Result<Self> {
        let keys = contest.scaled(FILE_BYTES / (ENTRY_OVERHEAD_BYTES + KEY_BYTES + value_bytes));
        let strings = Strings::new(contest, keys, value_bytes, &|_| true);
        let path = contest.scratch.directory()?.join("dump.rdb");
        let bytes = write_rdb(&path, &strings).map_err(os_error)?;
        Ok(Self { path, bytes, strings })
    }

    fn confirm(&self, contest: &Contest, server: &Instance<'_>) -> Result<()> {
        self.strings.confirm(server)?;
        let keys = self.strings.count() as u64;
        // For data beyond its memory, ferrokit's count is an estimate.
        let has_all = &mut || Ok(server.control()?.keys()?.abs_diff(keys) <= keys / 500);
        contest.wait_until("a server has all keys", 20, has_all)
    }
}

/// Returns the length of the file.
fn write_rdb(path: &Path, strings: &Strings) -> io::Result<u64> {
    let file = OpenOptions::new().write(true).create_new(true).open(path)?;
    let mut out = BufWriter::new(&file);
    // Database 0, with the sizes of its tables of keys and of expiries.
    out.write_all(b"REDIS0011\xfe\x00\xfb")?;
    write_length(&mut out, strings.count())?;
    write_length(&mut out, 0)?;
    for index in 0..strings.count() {
        out.write_all(&[0])?;
        for string in [&strings.key(index)[..], &strings.value(index)] {
            write_length(&mut out, string.len())?;
            out.write_all(string)?;
        }
    }
    // The zeros say that there is no checksum.
    out.write_all(b"\xff\0\0\0\0\0\0\0\0")?;
    out.flush()?;
    file.sync_all()?;
    Ok(file.metadata()?.len())
}

fn write_length(out: &mut dyn Write, length: usize) -> io::Result<()> {
    match length {
        0..0x40 => out.write_all(&[length as u8]),
        0x40..0x4000 => out.write_all(&(0x4000 | length as u16).to_be_bytes()),
        _ => {
            out.write_all(&[0x80])?;
            out.write_all(&(length as u32).to_be_bytes())
        }
    }
}

/// What it has cost to get the data in.
struct Import {
    seconds: f64,
    peak_bytes: u64,
}

pub(super) fn import(trial: &Trial<'_>, dump: &Dump) -> Result<()> {
    let (_, Import { seconds, peak_bytes }) = load(trial, dump)?;
    trial.turn.note("import, MB/s", Better::Higher, dump.bytes as f64 / 1e6 / seconds)?;
    trial.turn.note("import, peak resident MiB", Better::Unranked, (peak_bytes >> 20) as f64)
}

/// Starts a server with the data of the file.
fn load<'a>(trial: &Trial<'a>, dump: &Dump) -> Result<(Instance<'a>, Import)> {
    let contest = &trial.testbed.contest;
    let directory = contest.scratch.directory()?;
    let offline = if trial.program.product == Product::Ferrokit {
        Some(import_offline(trial, dump, &directory)?)
    } else {
        std::fs::hard_link(&dump.path, directory.join("dump.rdb")).map_err(os_error)?;
        None
    };
    let begin = contest.now();
    let server = launch(trial, &directory, &[])?;
    server.await_start()?;
    let import = offline.unwrap_or_else(|| Import {
        seconds: contest.seconds_since(begin),
        peak_bytes: peak_resident_bytes(server.process.pid()),
    });
    dump.confirm(contest, &server)?;
    Ok((server, import))
}

/// Runs `ferrokit-server import`, for a server that will run in `directory`.
fn import_offline(trial: &Trial<'_>, dump: &Dump, directory: &Path) -> Result<Import> {
    let contest = &trial.testbed.contest;
    let mut command = Command::new(&trial.program.path);
    command.arg("import").arg(&dump.path).args(["--engine", IMPORT_ENGINE]);
    let begin = contest.now();
    let process =
        RunningServer::spawn(&contest.env, "the import", command, &directory.join("import"))?;
    let mut peak_bytes = 0;
    contest.wait_until("the import has ended", 10, &mut || {
        peak_bytes = peak_resident_bytes(process.pid()).max(peak_bytes);
        process.has_ended()
    })?;
    let seconds = contest.seconds_since(begin);
    process.stop()?;
    Ok(Import { seconds, peak_bytes })
}

fn launch<'a>(trial: &Trial<'a>, directory: &Path, options: &[&str]) -> Result<Instance<'a>> {
    let mut arguments = vec!["--appendonly", "no"];
    if trial.program.product == Product::Ferrokit {
        // Without a save point, ferrokit would not make the data durable.
        arguments.extend(["--save", "3600 1"]);
    }
    arguments.extend(options);
    Instance::launch(trial.testbed, trial.program, directory, &arguments)
}

pub(super) fn full_syncs(trial: &Trial<'_>, dump: &Dump) -> Result<()> {
    let scratch = &trial.testbed.contest.scratch;
    let (primary, _) = load(trial, dump)?;
    full_sync(trial, dump, &primary, None)?;
    let running = launch(trial, &scratch.directory()?, &[])?;
    running.await_start()?;
    full_sync(trial, dump, &primary, Some(running))
}

/// A running replica gets `REPLICAOF`. Without one, a new replica starts with that option.
fn full_sync<'a>(
    trial: &Trial<'a>,
    dump: &Dump,
    primary: &Instance<'_>,
    running: Option<Instance<'a>>,
) -> Result<()> {
    let contest = &trial.testbed.contest;
    let name =
        format!("full sync of a {} replica", if running.is_some() { "running" } else { "new" });
    dump.strings.read_back(primary, contest.scaled(WARMUP_READS))?;
    primary.rest()?;
    let memory_bytes = || anonymous_bytes(primary.process.pid());
    let before = memory_bytes().max(1);
    let source = format!("127.0.0.1 {}", primary.address.port());
    let begin = contest.now();
    let replica = match running {
        Some(replica) => replica.ask(&format!("REPLICAOF {source}")).map(|_| replica)?,
        None => launch(trial, &contest.scratch.directory()?, &["--replicaof", &source])?,
    };
    let mut peak = before;
    let mut sampled = begin;
    contest.wait_until("the full sync has ended", 20, &mut || {
        primary.check_alive()?;
        if contest.seconds_since(sampled) > MEMORY_INTERVAL_S {
            peak = peak.max(memory_bytes());
            sampled = contest.now();
        }
        Ok(replica.is_linked()? && replica.shows("persistence", "loading", "0")?)
    })?;
    let seconds = contest.seconds_since(begin);
    let growth = (peak.max(memory_bytes()) - before) as f64 / before as f64;
    dump.confirm(contest, &replica)?;
    trial.turn.note(&format!("{name}, seconds"), Better::Lower, seconds)?;
    trial.turn.note(
        &format!("{name}, growth of the primary in %"),
        Better::Unranked,
        100.0 * growth,
    )
}

fn os_error(error: io::Error) -> Error {
    Error::io("bench.rdb", error)
}
