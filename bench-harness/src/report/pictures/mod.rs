//! The command `pictures`: the README's picture, and the plot of the ratio over the value size.
//!
//! | module | subject |
//! |---|---|
//! | `results` | the ratios that `server --loads` wrote |
//! | `headlines`, `sizes` | the two pictures |
//! | `svg` | the frame, colours and strokes that they share |

mod headlines;
mod results;
mod sizes;
mod svg;

use ferrokit_engine::{Error, Result};

use super::write_file;
use headlines::Headlines;
use results::Reader;

#[derive(Debug, clap::Args)]
pub(crate) struct PictureArgs {
    /// Files that `server --loads --json` wrote. Their ratios replace results/server.jsonl.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    import: Vec<String>,
    /// Where headlines.svg and value-sizes.svg are written. They are drawn from its files
    /// results/server.jsonl and results/headlines.json.
    #[arg(long, default_value = "docs/benchmarks")]
    directory: String,
}

impl PictureArgs {
    pub(crate) fn run(&self) -> Result<()> {
        let headlines = Headlines::read(&self.path("results/headlines.json"))?;
        let stored = self.path("results/server.jsonl");
        let is_import = !self.import.is_empty();
        let sources = if is_import { &self.import[..] } else { std::slice::from_ref(&stored) };
        let mut reader = Reader::default();
        for path in sources {
            reader.read(&read_file(path)?).map_err(|error| error.with_file(path))?;
        }
        let results = reader.finish()?;
        // Both are drawn first, so that results which do not suffice replace no file.
        let mut files = vec![
            (self.path("headlines.svg"), headlines.draw(&results)?),
            (self.path("value-sizes.svg"), sizes::draw(&results)?),
        ];
        if is_import {
            files.push((stored, results.lines));
        }
        for (path, text) in files {
            write_file(&path, &text)?;
            println!("{path}");
        }
        Ok(())
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.directory)
    }
}

fn read_file(path: &str) -> Result<String> {
    std::fs::read_to_string(path)
        .map_err(|error| Error::io("bench.pictures", error).with_file(path))
}

fn invalid(message: impl Into<String>) -> Error {
    Error::invalid("bench.pictures", message.into())
}
