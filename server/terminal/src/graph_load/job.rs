//! [`Job`]: what the arguments ask for.

use std::num::NonZeroUsize;
use std::os::unix::ffi::OsStringExt;

use super::csv::Dialect;
use super::literal::Type;
use super::source::{Kind, Source};
use crate::arguments::Arguments;
use crate::client::Options;
use crate::error::{Error, Result};

pub(super) const HELP: &str = "\
Loads CSV files of nodes and edges into a graph.

Usage: ferrokit-server graph-load GRAPH --nodes FILE [--edges FILE] [OPTION...]

The first row of a file names its columns. A node's ID is in the column 'id', or
in the first. An edge's ends are in 'source' and 'target', or in the first two.
Titles such as :ID, :START_ID, :END_ID and age:INT say so explicitly.
All files are checked before anything is written.

Options:
  --nodes [LABEL=]FILE may be repeated; the default label is the file's name
  --edges [TYPE=]FILE  the same for edges
  --check              only checks the files, and needs no server
  --append             adds to a graph that exists
  --separator CHAR     a character, or 'tab' (default: found from the header)
  --encoding NAME      utf-8 or latin-1, for files without a byte order mark
  --id-type TYPE       how a column name:ID is stored: string (default) or integer
  --batch ROWS         the most rows in one query (default: 5000)
  -c                   follows the redirects of a cluster, as it does by default
  --help               shows this text
";

pub(super) struct Job {
    pub(super) graph: Vec<u8>,
    /// Nodes come before edges.
    pub(super) sources: Vec<Source>,
    pub(super) dialect: Dialect,
    pub(super) id_type: Type,
    pub(super) batch_rows: usize,
    pub(super) only_checks: bool,
    pub(super) appends: bool,
}

impl Job {
    /// `None` if the user asks for help.
    pub(super) fn parse(mut arguments: Arguments, options: &mut Options) -> Result<Option<Self>> {
        let mut job = Self {
            graph: Vec::new(),
            sources: Vec::new(),
            dialect: Dialect::default(),
            id_type: Type::Text,
            batch_rows: 5000,
            only_checks: false,
            appends: false,
        };
        let mut words = Vec::new();
        loop {
            while let Some(option) = arguments.next_option() {
                if option == "--help" {
                    return Ok(None);
                }
                job.take(&option, &mut arguments, options)?;
            }
            let Some(word) = arguments.next_word() else { break };
            words.push(word.into_vec());
        }
        job.graph = words.pop().filter(|_| words.is_empty()).ok_or_else(|| {
            Error::usage("name one graph, and put --nodes or --edges before each file")
        })?;
        if job.sources.iter().all(|source| source.kind != Kind::Nodes) {
            return Err(Error::usage("name at least one file with --nodes"));
        }
        job.sources.sort_by_key(|source| source.kind);
        Ok(Some(job))
    }

    fn take(
        &mut self,
        option: &str,
        arguments: &mut Arguments,
        options: &mut Options,
    ) -> Result<()> {
        let mut text = || arguments.parsed::<String>("text in UTF-8");
        match option {
            "--nodes" => self.sources.push(Source::parse(Kind::Nodes, &text()?)?),
            "--edges" => self.sources.push(Source::parse(Kind::Edges, &text()?)?),
            "--check" => self.only_checks = true,
            "--append" => self.appends = true,
            "--separator" => self.dialect.separator = Some(separator(&text()?)?),
            "--encoding" => self.dialect.encoding = Some(arguments.parsed("utf-8 or latin-1")?),
            "--id-type" => {
                let named =
                    Type::named(&text()?).filter(|it| matches!(it, Type::Text | Type::Integer));
                self.id_type =
                    named.ok_or_else(|| Error::usage("--id-type needs string or integer"))?;
            }
            "--batch" => {
                self.batch_rows = arguments.parsed::<NonZeroUsize>("a number from 1")?.get()
            }
            "-c" => {}
            other => options.take(other, arguments)?,
        }
        Ok(())
    }
}

fn separator(text: &str) -> Result<u8> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if !b"\" \r\n".contains(byte) => Ok(*byte),
        _ => Err(Error::usage(
            "--separator needs 'tab' or an ASCII character, but no quote or space",
        )),
    }
}
