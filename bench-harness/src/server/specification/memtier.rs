//! [`Memtier`]: runs `memtier_benchmark`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use ferrokit_engine::Result;

use crate::contest::{Contest, failure};
use crate::server::running::{RunningServer, read_text};

/// The longest time for filling a server, or for a load.
const PATIENCE: Duration = Duration::from_secs(60);
const RESULT_FILE: &str = "result.json";

pub(super) struct Memtier<'a> {
    pub(super) contest: &'a Contest,
    pub(super) program: PathBuf,
}

impl Memtier<'_> {
    /// Returns how many requests were answered.
    pub(super) fn run(&self, server: SocketAddr, arguments: &[String]) -> Result<u64> {
        let contest = self.contest;
        let mut command = Command::new(&self.program);
        command.args(arguments).args(["--json-out-file", RESULT_FILE]);
        command.args(["-s", &server.ip().to_string(), "-p", &server.port().to_string()]);
        let directory = contest.scratch.directory()?;
        let process = RunningServer::spawn(&contest.env, "memtier", command, &directory)?;
        let deadline = contest.now() + PATIENCE;
        contest.wait_until("memtier has ended", 10, &mut || {
            if contest.now() > deadline {
                return Err(failure(format!("memtier has not ended within {PATIENCE:?}")));
            }
            process.has_ended()
        })?;
        let result = read_text(&directory.join(RESULT_FILE));
        process.stop()?;
        let answered = result.ok().as_deref().and_then(answered_in);
        answered.filter(|it| *it > 0).ok_or_else(|| failure("memtier reports no requests"))
    }
}

/// The file is no valid JSON: it has the bytes of commands as they are, and `nan`.
fn answered_in(result: &str) -> Option<u64> {
    let (_, all) = result.rsplit_once("\"ALL STATS\"")?;
    let (_, totals) = all.split_once("\"Totals\"")?;
    let (_, count) = totals.split_once("\"Count\":")?;
    count.trim_start().split(|it: char| !it.is_ascii_digit()).next()?.parse().ok()
}
