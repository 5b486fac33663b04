//! The report of one or more result files: an HTML page that stands alone, and Markdown.
//!
//! | module | subject |
//! |---|---|
//! | `input` | the lines of result files |
//! | `data` | the results by workload and engine, with medians and spreads |
//! | `words` | figures with their units, and parameters in words |
//! | `markup` | builds HTML and SVG text, and escapes everything that comes from files |
//! | `axis`, `bars`, `lines` | plots as inline SVG |
//! | `overview`, `section`, `trends`, `servers`, `figures` | the parts of the page |
//! | `tables` | tables for both formats |
//! | `page`, `markdown` | the complete documents |
//! | `pictures` | the pictures of the README and the manual |
//!
//! The page is self-contained, without network, scripts or fonts, and follows the reader's colour
//! scheme. The same input gives the same bytes.

mod axis;
mod bars;
mod data;
pub(crate) mod figures;
pub mod input;
mod lines;
mod markdown;
mod markup;
mod overview;
mod page;
pub(crate) mod pictures;
mod section;
mod servers;
mod tables;
mod trends;
mod words;

use std::fs::OpenOptions;
use std::io::Write;

use ferrokit_engine::{Error, Result};

use data::Report;
use input::Input;

const TITLE: &str = "Storage engines compared";

/// The options of `report`.
#[derive(Debug, Clone, clap::Args)]
pub struct ReportOptions {
    /// The results that `--json` wrote. Runs with equal parameters are combined, also from
    /// different files.
    #[arg(required = true)]
    files: Vec<String>,
    /// A file for the HTML page.
    #[arg(long)]
    html: Option<String>,
    /// A file for the Markdown. Without both options, Markdown goes to standard output.
    #[arg(long)]
    markdown: Option<String>,
    /// The title.
    #[arg(long, default_value = TITLE)]
    title: String,
    /// The engine that the others are compared with [default: the baseline of the results].
    #[arg(long)]
    baseline: Option<String>,
}

/// Writes the report.
///
/// # Errors
/// `Io`; `InvalidArgument` for files without measurements, or with lines that are no records.
pub fn write(options: &ReportOptions) -> Result<()> {
    let input = Input::read(&options.files)?;
    let report = Report::of(&input, &options.title, options.baseline.as_deref())?;
    write_pages(&report, &options.html, &options.markdown)?;
    if options.html.is_none() && options.markdown.is_none() {
        let mut out = std::io::stdout().lock();
        let written = out.write_all(markdown::render(&report).as_bytes());
        written.map_err(|error| Error::io("bench.report", error))?;
    }
    Ok(())
}

/// Writes the report of a comparison that has just ended, complete or not.
///
/// # Errors
/// As [`write()`]. Without any measurement it writes nothing.
pub fn write_of(
    mut lines: &[u8],
    baseline: Option<&str>,
    html: &Option<String>,
    markdown: &Option<String>,
) -> Result<()> {
    let mut input = Input::default();
    input.read_lines(&mut lines, "the results")?;
    if input.runs.is_empty() {
        return Ok(());
    }
    write_pages(&Report::of(&input, TITLE, baseline)?, html, markdown)
}

fn write_pages(report: &Report, html: &Option<String>, markdown: &Option<String>) -> Result<()> {
    if let Some(path) = html {
        write_file(path, &page::render(report))?;
    }
    if let Some(path) = markdown {
        write_file(path, &markdown::render(report))?;
    }
    Ok(())
}

fn write_file(path: &str, text: &str) -> Result<()> {
    let failed = |error| Error::io("bench.report", error).with_file(path);
    let mut file =
        OpenOptions::new().write(true).create(true).truncate(true).open(path).map_err(failed)?;
    file.write_all(text.as_bytes()).map_err(failed)
}
