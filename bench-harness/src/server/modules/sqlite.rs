//! [`Sqlite`]: SQLite's FTS5, through the binding of `python3`, so that no build compiles SQLite.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use ferrokit_engine::{Error, Result};

use crate::contest::failure;
use crate::record::json_error;
use crate::server::locate::locate_program;
use crate::server::output::{write_line, write_version};
use crate::server::testbed::Testbed;

pub(super) const NAME: &str = "sqlite";

pub(super) struct Sqlite(Child);

impl Sqlite {
    /// Indexes the texts. `None` if SQLite does not take part.
    pub(super) fn load(testbed: &Testbed, texts: &[String]) -> Result<Option<Self>> {
        if !testbed.peers.iter().any(|peer| peer == NAME) {
            return Ok(None);
        }
        let Some(python) = locate_program("python3") else {
            println!("{NAME}: absent (python3 is not installed)");
            return Ok(None);
        };
        println!("\n  {NAME}: {}", python.display());
        let mut command = Command::new(python);
        command.args(["-c", include_str!("fts5.py")]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut sqlite = Self(command.spawn().map_err(|error| Error::io("bench.sqlite", error))?);
        let version = sqlite.exchange(texts)?;
        write_version(&mut *testbed.contest.json.borrow_mut(), NAME, Some(&version))?;
        Ok(Some(sqlite))
    }

    /// The CPU-seconds of all queries, and the best texts of each.
    pub(super) fn search(&mut self, queries: &[String]) -> Result<(f64, Vec<Vec<usize>>)> {
        serde_json::from_str(&self.exchange(queries)?).map_err(json_error)
    }

    fn exchange(&mut self, strings: &[String]) -> Result<String> {
        let ended = || failure("SQLite's driver has ended");
        write_line(self.0.stdin.as_mut().ok_or_else(ended)?, &strings).map_err(|_| ended())?;
        let output = BufReader::new(self.0.stdout.as_mut().ok_or_else(ended)?);
        output.lines().next().and_then(Result::ok).ok_or_else(ended)
    }
}

impl Drop for Sqlite {
    fn drop(&mut self) {
        // Waiting closes the driver's input, which ends it.
        let _ = self.0.wait();
    }
}
