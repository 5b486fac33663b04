//! [`Source`]: a file of nodes or edges that the user has named.

use std::fmt::Display;
use std::fs::File;
use std::path::PathBuf;

use super::csv::{Dialect, Reader};
use crate::error::{Error, Result};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Nodes,
    Edges,
}

impl Kind {
    pub(super) fn id_suffixes(self) -> &'static [&'static str] {
        match self {
            Self::Nodes => &["ID"],
            Self::Edges => &["START_ID", "END_ID"],
        }
    }

    pub(super) fn usual_id_names(self) -> &'static [&'static [&'static str]] {
        match self {
            Self::Nodes => &[&["_id"], &["id"]],
            Self::Edges => &[&["source", "target"], &["src", "dst"], &["from", "to"]],
        }
    }

    pub(super) fn counted(self, count: usize) -> String {
        let noun = if self == Self::Nodes { "node" } else { "edge" };
        format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
    }
}

pub(super) struct Source {
    pub(super) kind: Kind,
    /// The type of the edges, or the labels of the nodes with colons between them.
    pub(super) label: String,
    pub(super) path: PathBuf,
    pub(super) bytes: u64,
}

impl Source {
    /// From `FILE` or `LABEL=FILE`.
    pub(super) fn parse(kind: Kind, argument: &str) -> Result<Self> {
        let parts = argument.split_once('=').filter(|(label, _)| !label.contains('/'));
        let path = PathBuf::from(parts.map_or(argument, |(_, path)| path));
        let failure = |reason: &dyn Display| Error::Data(format!("{}: {reason}", path.display()));
        let metadata = path.metadata().map_err(|error| failure(&error))?;
        if !metadata.is_file() {
            return Err(failure(&"it must be a regular file, because it is read twice"));
        }
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        let label = parts.map_or(&*stem, |(label, _)| label).to_owned();
        if label.split(':').any(str::is_empty) {
            return Err(Error::usage(format!("'{argument}' has an empty label")));
        }
        Ok(Self { kind, label, path, bytes: metadata.len() })
    }

    /// The titles of the columns, and a reader of the rows behind them.
    #[expect(clippy::disallowed_methods, reason = "the file is the user's, and no part of a store")]
    pub(super) fn open(&self, dialect: Dialect) -> Result<(Vec<String>, Reader)> {
        let file = File::open(&self.path).map_err(|error| self.error(1, error))?;
        let mut reader = Reader::new(Box::new(file), dialect).map_err(|it| self.error(1, it))?;
        let titles = self.row(&mut reader)?.ok_or_else(|| self.error(1, "the file is empty"))?;
        Ok((titles, reader))
    }

    pub(super) fn row(&self, reader: &mut Reader) -> Result<Option<Vec<String>>> {
        reader.record().map_err(|reason| self.error(reader.line, reason))
    }

    pub(super) fn error(&self, line: u64, reason: impl Display) -> Error {
        Error::Data(format!("{}:{line}: {reason}", self.path.display()))
    }
}
