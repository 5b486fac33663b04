//! `graph-load`: loads CSV files of nodes and edges into a graph.
//!
//! The files are read twice: [`check`] writes nothing, and [`load`] sends the queries. Only the IDs
//! of the nodes stay in memory.

mod check;
mod csv;
mod encoding;
mod header;
mod job;
mod link;
mod literal;
mod load;
mod source;
#[cfg(test)]
mod tests;

use std::io::{self, Write};
use std::process::ExitCode;

use indicatif::{ProgressBar, ProgressStyle};

use self::check::Checked;
use self::job::Job;
use self::link::Link;
use self::load::Loader;
use crate::arguments::Arguments;
use crate::client::Options;
use crate::error::{Error, Result};
use crate::escape;

pub(crate) fn run(arguments: Arguments) -> Result<ExitCode> {
    let mut options = Options::default();
    let Some(job) = Job::parse(arguments, &mut options)? else {
        return crate::show_help(job::HELP);
    };
    if job.only_checks {
        return check_and_describe(&job).map(|_| ExitCode::SUCCESS);
    }
    let target = options.into_target()?;
    // A wrong address shows before the long check. The server might close an idle connection.
    drop(Link::open(target.clone())?);
    let checked = check_and_describe(&job)?;
    let mut link = Link::open(target)?;
    let name = escape::word(&job.graph);
    if !job.appends && link.ask(&[b"EXISTS", &job.graph])?.count() > 0 {
        return Err(Error::Data(format!("the key {name} exists; delete it, or pass --append")));
    }
    let mut query = |text: &str| link.ask(&[b"GRAPH.QUERY", &job.graph, text.as_bytes()]);
    let mut loader = Loader::new(&job, &mut query);
    let outcome = loader.load(&checked, &progress_bar("Loading", &job));
    let loaded = loader.loaded();
    outcome.map_err(|error| Error::Data(format!("{error} ({loaded} stay loaded)")))?;
    say(&format!("Loaded {loaded} into {name}."))?;
    Ok(ExitCode::SUCCESS)
}

fn check_and_describe(job: &Job) -> Result<Checked<'_>> {
    let checked = check::check(job, &progress_bar("Checking", job))?;
    checked.tables.iter().try_for_each(|table| say(&table.describe()))?;
    Ok(checked)
}

/// It shows only on a terminal, and vanishes when it is dropped.
fn progress_bar(verb: &'static str, job: &Job) -> ProgressBar {
    let style = ProgressStyle::with_template("{msg} {wide_bar} {percent} %, {eta} left");
    ProgressBar::new(job.sources.iter().map(|source| source.bytes).sum())
        .with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
        .with_message(verb)
}

fn say(line: &str) -> Result<()> {
    writeln!(io::stdout(), "{}", escape::text(line.as_bytes())).map_err(Error::Terminal)
}
